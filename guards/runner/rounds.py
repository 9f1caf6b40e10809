"""The subcommand `round`, whose pod waits until hooks are due or the next round begins.

A *round* is the part of the Workflow that shows one machine's replacement and runs its hooks. The step that supervises
the rollout decides when hooks are due, but a pod cannot call an Argo template. So that step writes the round's stage to
the Lease, which this pod only reads. This pod then ends with output parameters, from which Argo starts the hooks. The
nodes in the Workflow's status tell whether the supervising step has ended.

The last pod of one round also waits for the next round.

The stages are ordered by `Stage.rank`. Hooks run in two of them: PREPARE, before the removal, and FINISH, after it. For
example, the pods follow a machine with an `afterMachine` hook like this:

1. A pod without `parameters.stage` waits for the first round, and outputs its details (`_wait_for_next_round`).
2. The next pod waits until the round reaches FINISH (`_follow_round`). It outputs the *call*, a string with the names
   and inputs of the hooks, and Argo runs them.
3. The last pod waits until the round has finished, and outputs the next round, or `NO_ROUND` if the step ends first.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import chain

from guards.core.rounds import Round
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.nodes import nodes_by_id
from guards.kube.argo.rounds import find_supervisor_node, latest_round_number
from guards.kube.argo.run_status import finished_reason
from guards.kube.argo.step_results import has_failed_permanently, read_retried_step, wake_argo
from guards.kube.errors import KubeError, Malformed, NotFound, Unreachable
from guards.kube.fields import get_str
from guards.kube.lease.annotations import parse_lease_state
from guards.kube.lease.holder import FINISHED_PHASES
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.shared.argo.stages import (
    MACHINE_TEMPLATE,
    NO_ROUND,
    NUMBER_INPUT,
    POOL_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUND_SEPARATOR,
    STAGES_INPUT,
    Stage,
    display_name,
)
from guards.shared.naming import lease_name
from guards.subcommand_parameters import RoundParameters

_MIN_POLL_INTERVAL = timedelta(seconds=1)
MAX_POLL_INTERVAL = timedelta(seconds=5)
MAX_LEASE_SILENCE = timedelta(seconds=45)
"""How long the Lease may go without renewal before this pod checks whether the supervising step has died."""


def run_round(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    """Follow the round `parameters.round` from `parameters.stage` on or, without a stage, wait for the next round."""
    observations = _observe_rounds(cluster, clock, journal, parameters)
    try:
        if parameters.stage:
            result = _follow_round(observations, clock, journal, parameters)
        else:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
            last_number = latest_round_number(nodes_by_id(workflow))
            result = _wait_for_next_round(observations, last_number, journal, parameters)
    except KubeError as error:
        result = Result(error.exit, str(error))
    return journal.finish(clock.now(), result)


@dataclass(frozen=True, slots=True)
class _RoundsObservation:
    """The result of one poll by this pod."""

    rounds: tuple[Round, ...]
    final_step_phase: str  # of the supervising step, such as Succeeded; empty while it runs

    @property
    def has_step_ended(self) -> bool:
        return bool(self.final_step_phase)

    def find_round(self, number: int) -> Round | None:
        return next((round_ for round_ in self.rounds if round_.number == number), None)


def _wait_for_next_round(
    observations: Iterator[_RoundsObservation], last_number: int, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until a round after the number `last_number` begins, then write its details as Argo output parameters."""
    for observation in observations:
        for round_ in observation.rounds:
            if round_.number > last_number and not _ended_before_removal(round_, observation):
                _write_round_outputs(round_, journal, parameters)
                return Result(Exit.DONE, f"{round_.machine_name} is next")
        if observation.has_step_ended:
            break

    journal.write_outputs({ROUND: NO_ROUND})
    if observation.final_step_phase == "Succeeded":
        return Result(Exit.DONE, "no further machine")
    return Result(Exit.REFUSED, f"the step {parameters.scope} has failed")


def _write_round_outputs(round_: Round, journal: Journal, parameters: RoundParameters) -> None:
    """Write the output parameters from which Argo starts the round."""
    round_details = {
        MACHINE_TEMPLATE: display_name(round_.machine_name),
        NUMBER_INPUT: str(round_.number),
        POOL_INPUT: round_.pool_key,
        STAGES_INPUT: " ".join(round_.optional_stages),
        **_hook_call_outputs(round_),
    }
    fields = [round_details.get(name, "") for name in ROUND_FIELDS]
    journal.write_outputs({ROUND: ROUND_SEPARATOR.join(fields)})
    if not parameters.stage:  # a pod that only waited for the round also outputs each detail separately
        journal.write_outputs(round_details)


def _ended_before_removal(round_: Round, observation: _RoundsObservation) -> bool:
    """Return whether the round ended in its PREPARE stage. Starting it would run hooks for a machine that stays."""
    has_ended = bool(round_.abandoned_reason) or observation.has_step_ended
    return has_ended and round_.stage.rank <= Stage.PREPARE.rank


def _follow_round(
    observations: Iterator[_RoundsObservation], clock: Clock, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until the round has left this pod's stage. Fail if it is abandoned, or if the supervising step ends."""
    for observation in observations:
        round_ = observation.find_round(parameters.round)
        if round_ is None:
            if observation.rounds:  # the Lease lists rounds, but no longer this one
                return _not_complete("the step has started again")
        elif round_.abandoned_reason:
            return _not_complete(round_.abandoned_reason)
        elif round_.is_finished:
            journal.log_new_lines(clock.now(), f"{round_.machine_name}: complete; waiting for the next machine")
            remaining = chain([observation], observations)  # this observation may already show the next round
            next_result = _wait_for_next_round(remaining, round_.number, journal, parameters)
            # The pod succeeds whether or not another round follows.
            return Result(Exit.DONE, f"{round_.machine_name}: complete; {next_result.sentence}")
        elif _must_pod_end(round_, parameters):
            journal.write_outputs(_hook_call_outputs(round_))
            return Result(Exit.DONE, f"{round_.machine_name}: {parameters.stage} has ended")

        if observation.has_step_ended:
            break
        if round_ is not None:
            journal.log_new_lines(clock.now(), f"{round_.machine_name}: {round_.stage}")
    return _not_complete(f"the step {parameters.scope} has ended")


def _not_complete(reason: str) -> Result:
    return Result(Exit.REFUSED, f"not complete: {reason}")


def _must_pod_end(round_: Round, parameters: RoundParameters) -> bool:
    """Return whether the round has moved to a stage for which this pod must end.

    A pod ends early only so that Argo can start hooks.
    """
    if not round_.stage.runs_hooks:
        return False
    pod_stage = parameters.stage or Stage.DONE
    return round_.stage.rank > pod_stage.rank


def _hook_call_outputs(round_: Round) -> dict[str, str]:
    """Return the encoded hook arguments of each phase of the round, by the name of their output parameter."""
    return {phase.template: call for phase, call in round_.hook_calls.items()}


def _observe_rounds(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters
) -> Iterator[_RoundsObservation]:
    """Poll the Lease forever, and yield the rounds that it records. A watch event of the Lease ends a pause early."""
    began_at = clock.now()
    observer = _Observer(cluster, clock, parameters, renewal_seen_at=began_at)
    while True:
        try:
            observation = observer.observe()
        except (Unreachable, Malformed) as error:
            journal.log_new_lines(clock.now(), f"poll failed: {error}; retrying")
        else:
            yield observation
        # A tenth of the time waited so far, so that a long wait causes fewer requests.
        interval = max((clock.now() - began_at) / 10, _MIN_POLL_INTERVAL)
        clock.wait(min(interval, MAX_POLL_INTERVAL).total_seconds())


@dataclass
class _Observer:
    """Reads the rounds from the Lease, and the phase of the supervising step from the Workflow.

    The Workflow object can be large, so it is read only when that step may have ended. That includes the first poll,
    or each pod that follows the step's end would wait for `MAX_LEASE_SILENCE` again.
    """

    cluster: ManagementCluster
    clock: Clock
    parameters: RoundParameters
    renewal_seen_at: datetime
    last_renew_time: str = ""
    is_first_poll: bool = True

    def observe(self) -> _RoundsObservation:
        lease = _read_lease(self.cluster, self.parameters)
        run_state = _read_run_state(lease, self.parameters)
        silence = self._track_silence(lease)

        phase = ""
        if self.is_first_poll or run_state is None or run_state.hooks.have_rounds_ended or silence >= MAX_LEASE_SILENCE:
            phase = _check_on_step(self.cluster, self.parameters)
        if phase:  # the step may have written its last rounds since the Lease was read
            run_state = _read_run_state(_read_lease(self.cluster, self.parameters), self.parameters)

        self.is_first_poll = False
        return _RoundsObservation(run_state.hooks.rounds if run_state else (), final_step_phase=phase)

    def _track_silence(self, lease: Object) -> timedelta:
        """Note whether the Lease has been renewed, and return the time since this pod last saw that happen."""
        now = self.clock.now()
        renew_time = get_str(lease, "spec", "renewTime")
        if renew_time != self.last_renew_time:
            self.last_renew_time = renew_time
            self.renewal_seen_at = now
        return now - self.renewal_seen_at


def _read_lease(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    with suppress(NotFound):
        return cluster.get(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
    return {}


def _read_run_state(lease: Object, parameters: RoundParameters) -> RunState | None:
    """Return this run's state from the Lease, or None if the Lease is malformed or has another run's state."""
    with suppress(Malformed):  # the supervising step reports a malformed Lease
        lease_state = parse_lease_state(lease)
        if lease_state.saved_by_run_uid == parameters.workflow_uid:
            return lease_state.run_state
    return None


def _check_on_step(cluster: ManagementCluster, parameters: RoundParameters) -> str:
    """Return the final Argo phase of the supervising step, or "" if it is running or will be retried."""
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    if finished_reason(workflow, parameters.workflow_uid):
        return get_str(workflow, "status", "phase")  # its nodes may show the step as running forever
    nodes = nodes_by_id(workflow)
    supervisor = find_supervisor_node(nodes, parameters.sequence, parameters.scope)
    if not supervisor:
        return ""
    step = read_retried_step(supervisor, nodes)
    if step.phase in FINISHED_PHASES:
        return step.phase
    # If the step's pod was lost, make Argo notice that now, so that it retries the step soon.
    wake_argo(cluster, parameters.workflow_namespace, step)
    return "Failed" if has_failed_permanently(step) else ""
