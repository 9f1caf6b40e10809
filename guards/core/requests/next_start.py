"""Predict whether a run will start without a command, so that advice to start one can say so.

The prediction has no rule of its own. It plays the backstop's next pass with the two functions that the pass calls,
`decide_missed_run` and `choose_run`. It assumes only that the operator removes the hold annotation, and that no further
commit comes.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.advice.remedies.other_runs import simulate_next_run
from guards.core.lease_state import LeaseState
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll
from guards.core.request_record import Ending, Origin, RequestRecord, Submission, control_plane_of
from guards.core.requests.admission import decline_unrequested_run
from guards.core.requests.baseline import with_baseline
from guards.core.requests.continuation import choose_run, record_backstop_pass
from guards.core.requests.health_checks import HealthCheckRun, choose_health_check_run
from guards.core.requests.lost_events import ControlPlaneGeneration, RunNeed, TriggeredRun, decide_missed_run
from guards.core.requests.rotations import ROTATION_SUFFIX
from guards.core.requests.workers import WorkerClaim, find_worker_claim, needs_claim
from guards.core.rollout.advance import build_first_poll
from guards.core.rollout.rules.outlook import scopes_with_work
from guards.parameters import AutomaticRuns, Scope
from guards.shared.messages.remedies import Start
from guards.shared.naming import HOLD_ANNOTATION
from guards.shared.runs import RunKind
from guards.subcommand_parameters import BackstopStarts

_EVENT_DELAY = timedelta(minutes=1)
"""How long after a change the Sensor may still create its run."""


@dataclass(frozen=True, slots=True)
class StartFacts:
    """What Argo's objects say about the next run."""

    triggered_run: TriggeredRun
    """The Workflow of the control plane's present generation."""
    backstop_created_at: datetime | None
    """None if there is no CronWorkflow of the backstop's name."""
    is_backstop_suspended: bool = False


def predict_start(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, facts: StartFacts | None, ending: Ending | None = None
) -> Start:
    """Return whether a run starts without a command.

    `facts` is None if they could not be read. `ending` is that of the active run, if there is one.
    """
    automatic_runs = poll.parameters.automatic_runs
    if ending and record.run_ending is None:
        record = replace(record, run_ending=ending)
    if automatic_runs is AutomaticRuns.UNKNOWN or (record.request and record.run_ending is None):
        return Start.UNKNOWN
    if automatic_runs is AutomaticRuns.NONE:
        return Start.MANUAL
    if facts is None:
        return Start.UNKNOWN

    has_passes = automatic_runs is not AutomaticRuns.TRIGGER and not facts.is_backstop_suspended
    starts = BackstopStarts(automatic_runs) if has_passes else BackstopStarts.NOTHING
    next_poll = simulate_next_run(poll)
    start = _predict_triggered_run(next_poll, record, lease_state, facts, starts)
    if start is Start.MANUAL:
        start = _predict_chosen_run(next_poll, record, lease_state, facts, starts)

    needs_a_pass = facts.triggered_run is not TriggeredRun.UNFINISHED
    if start is Start.AUTOMATIC and needs_a_pass and facts.backstop_created_at is None:
        return Start.UNKNOWN  # the CronWorkflow is gone, or has another name
    return start


def predict_health_check_run(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, facts: StartFacts | None
) -> HealthCheckRun | None:
    """Return the run that the backstop's next pass starts for a MachineHealthCheck, if that is certain."""
    automatic_runs = poll.parameters.automatic_runs
    if automatic_runs in (AutomaticRuns.UNKNOWN, AutomaticRuns.NONE, AutomaticRuns.TRIGGER):
        return None
    if facts is None or facts.backstop_created_at is None or facts.is_backstop_suspended:
        return None
    return choose_health_check_run(simulate_next_run(poll), record, lease_state, BackstopStarts(automatic_runs))


def _predict_triggered_run(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, facts: StartFacts, starts: BackstopStarts
) -> Start:
    """Return whether the latest change of the control plane is yet to get a run that would do all the work."""
    snapshot = poll.snapshot
    control_plane = control_plane_of(snapshot)
    if control_plane is None or not poll.has_trigger:
        return Start.MANUAL
    if snapshot.cluster.hold_annotation is not None and starts not in (BackstopStarts.CONTINUE, BackstopStarts.ALL):
        return Start.MANUAL  # the annotation would refuse that run, and nothing would continue it

    generation, now = _generation_of(snapshot, control_plane), snapshot.server_time
    run = Submission(name=generation.workflow_name, uid=generation.workflow_name, origin=Origin.TRIGGER, created_at=now)
    parameters = poll.parameters.model_copy(update={"tcp_generation": str(control_plane.generation)})
    run_poll = replace(poll, parameters=parameters)
    if decline_unrequested_run(run_poll, record, run, lease_state.last_run, facts.backstop_created_at):
        return Start.MANUAL
    must_claim = Scope.WORKERS in scopes_with_work(poll) and needs_claim(parameters)
    if must_claim and find_worker_claim(poll, record, now) is WorkerClaim.NONE:
        return Start.MANUAL

    if facts.triggered_run is TriggeredRun.UNFINISHED:
        return Start.AUTOMATIC
    if decide_missed_run(generation, record, facts.triggered_run, facts.backstop_created_at, now).need is RunNeed.START:
        if starts is not BackstopStarts.NOTHING:
            return Start.AUTOMATIC
        if generation.spec_changed_at and now - generation.spec_changed_at < _EVENT_DELAY:
            return Start.UNKNOWN
    return Start.MANUAL


def _generation_of(snapshot: Snapshot, control_plane: Pool) -> ControlPlaneGeneration:
    return ControlPlaneGeneration(
        namespace=snapshot.cluster.namespace,
        name=control_plane.name,
        uid=control_plane.uid,
        generation=control_plane.generation,
        cluster_name=snapshot.cluster.name,
        is_deleting=control_plane.deleting,
        spec_changed_at=control_plane.spec_changed_at,
        kind=control_plane.kind,
        rolling_out_since=control_plane.rolling_out_since,
    )


def _predict_chosen_run(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, facts: StartFacts, starts: BackstopStarts
) -> Start:
    """Return whether the backstop starts a run of its own, once the hold is gone and the last commit has rested."""
    record = with_baseline(record, poll.snapshot, facts.backstop_created_at)
    cluster = poll.snapshot.cluster
    annotations = {key: value for key, value in cluster.rollout_annotations.items() if key != HOLD_ANNOTATION}
    snapshot = replace(
        poll.snapshot,
        cluster=replace(cluster, rollout_annotations=annotations),
        pools=tuple(replace(pool, spec_changed_at=None) for pool in poll.snapshot.pools),
    )
    of_no_run = {"workflow_name": "", "workflow_uid": "", "tcp_generation": ""}
    parameters = poll.parameters.for_run(RunKind.ORDINARY).model_copy(update=of_no_run)
    pass_poll = build_first_poll(snapshot, lease_state, parameters, record)
    run = choose_run(pass_poll, record_backstop_pass(pass_poll, record), lease_state, starts)
    if run is None:
        return Start.MANUAL
    if run.is_refused:
        return Start.UNKNOWN  # it starts only if the cause passes
    leaves_a_commit = run.name.endswith(ROTATION_SUFFIX) and Scope.WORKERS in scopes_with_work(pass_poll)
    return Start.UNKNOWN if leaves_a_commit else Start.AUTOMATIC
