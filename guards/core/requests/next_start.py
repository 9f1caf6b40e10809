"""Predict whether a run will start without a command, so that advice to start one can say so.

The prediction asks the rules by which the trigger's runs are admitted and the backstop creates its own, so it follows
any change to those. It assumes that the operator removes what would refuse the run, such as the hold annotation.
"""

from dataclasses import replace

from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.request_record import Ending, Origin, RequestRecord, Submission, control_plane_of
from guards.core.requests.admission import decline_unrequested_run
from guards.core.requests.continuation import arguments_of_next_run
from guards.core.requests.workers import WorkerClaim, find_worker_claim, needs_claim
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scopes_with_work
from guards.core.wording.remedies.other_runs import simulate_next_run
from guards.parameters import AutomaticRuns, Scope
from guards.shared.messages.remedies import Start
from guards.shared.naming import triggered_workflow_name
from guards.subcommand_parameters import BackstopStarts


def predict_start(poll: Poll, record: RequestRecord, lease_state: LeaseState, ending: Ending | None = None) -> Start:
    """Return whether a run starts without a command. `ending` is that of the active run, if there is one."""
    automatic_runs = poll.parameters.automatic_runs
    if ending and record.run_ending is None:
        record = replace(record, run_ending=ending)
    if automatic_runs is AutomaticRuns.UNKNOWN or (record.request and record.run_ending is None):
        return Start.UNKNOWN
    if automatic_runs is AutomaticRuns.NONE:
        return Start.MANUAL

    next_poll = simulate_next_run(poll)
    may_continue = automatic_runs in (AutomaticRuns.CONTINUE, AutomaticRuns.ALL)
    if _awaits_triggered_run(next_poll, record, lease_state, has_active_run=ending is not None):
        # The hold annotation would refuse that run, and only the backstop can continue it afterwards.
        will_start = may_continue or poll.snapshot.cluster.hold_annotation is None
    elif may_continue and not any(check_last_run(next_poll, lease_state)):
        # The backstop may have to let a commit rest first, which only delays the run.
        rested_pools = tuple(replace(pool, spec_changed_at=None) for pool in poll.snapshot.pools)
        rested_poll = replace(next_poll, snapshot=replace(poll.snapshot, pools=rested_pools))
        will_start = arguments_of_next_run(rested_poll, record, lease_state, BackstopStarts(automatic_runs)) is not None
    else:
        will_start = False
    return Start.AUTOMATIC if will_start else Start.MANUAL


def _awaits_triggered_run(poll: Poll, record: RequestRecord, lease_state: LeaseState, *, has_active_run: bool) -> bool:
    """Return whether the latest change of the control plane is yet to get a run that would do all the work."""
    control_plane = control_plane_of(poll.snapshot)
    if control_plane is None or control_plane.spec_changed_at is None or not poll.has_trigger:
        return False
    if poll.parameters.automatic_runs is AutomaticRuns.TRIGGER:
        # Nothing makes up for a lost event, so the run must be queued behind the active one.
        started_at = record.request.started_at.replace(microsecond=0) if record.request else None
        if not has_active_run or started_at is None or control_plane.spec_changed_at < started_at:
            return False

    name = triggered_workflow_name(control_plane.name, control_plane.uid, control_plane.generation)
    run = Submission(name=name, uid=name, origin=Origin.TRIGGER, created_at=poll.snapshot.server_time)
    parameters = poll.parameters.model_copy(update={"tcp_generation": str(control_plane.generation)})
    if decline_unrequested_run(replace(poll, parameters=parameters), record, run, lease_state.last_run):
        return False
    if Scope.WORKERS in scopes_with_work(poll) and needs_claim(parameters):
        return find_worker_claim(poll, record, run.created_at) is not WorkerClaim.NONE
    return True
