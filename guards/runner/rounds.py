"""The subcommand `round`, whose pod waits until hooks are due or the next round begins.

A *round* is the part of the Workflow that shows one machine's replacement and runs its hooks. The step that supervises
the rollout decides when hooks are due, but a pod cannot call an Argo template. So that step writes the round's stage to
the Lease. This pod then ends with output parameters, from which Argo starts the hooks.

With `parameters.chained`, the last pod of one round also waits for the next round. The WorkflowTemplates of earlier
releases have a loop instead, with one pod for each stage.

The pod learns how far the replacement has come by reading the Cluster's Lease. It never writes to the Lease.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from itertools import chain

from guards.core.rounds import Round
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.attempts import has_failed_permanently, wake_argo
from guards.kube.argo.nodes import nodes_by_id, read_retried_step
from guards.kube.argo.rounds import find_supervisor_node, latest_round_number
from guards.kube.errors import KubeError, Malformed, NotFound, Unreachable
from guards.kube.fields import get_str
from guards.kube.lease.annotations import parse_lease_state
from guards.kube.lease.holder import FINISHED_PHASES
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import RoundParameters
from guards.shared.naming import lease_name
from guards.shared.stages import (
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

MIN_POLL_INTERVAL = timedelta(seconds=1)
MAX_POLL_INTERVAL = timedelta(seconds=5)
"""The minimum and maximum interval at which a round's pod polls the Lease.

Within these limits, the interval is a tenth of the time that the pod has been waiting.
"""
MAX_LEASE_SILENCE = timedelta(seconds=45)
"""How long the Lease may go without renewal before the supervising step is suspected to have died.

A round's pod then checks whether that step is still running.
"""


@dataclass(frozen=True, slots=True)
class Observation:
    """The result of one poll by this pod.

    It shows how far each machine's replacement has come, and whether the `control-plane` or `workers` step has ended.
    """

    rounds: tuple[Round, ...]
    step_phase: str
    """The final Argo phase, such as Succeeded, of the step that supervises the rollout. Empty while that step runs."""


def run_round(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    """Follow the round `parameters.round` from `parameters.stage` on or, without a stage, wait for the next round."""
    observations = _poll_lease(cluster, clock, journal, parameters)
    try:
        if parameters.stage:
            result = _follow_round(observations, clock, journal, parameters)
        else:
            last_number = latest_round_number(_read_nodes(cluster, parameters))
            result = _wait_for_next_round(observations, last_number, journal, parameters)
    except KubeError as error:
        result = Result(error.exit, str(error))
    return journal.finish(clock.now(), result)


def _wait_for_next_round(
    observations: Iterator[Observation], last_number: int, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until a round after the number `last_number` begins, then write its details as Argo output parameters."""
    for observation in observations:
        for round_ in observation.rounds:
            if round_.number > last_number and not _is_dropped(round_, observation):
                _write_outputs(round_, journal, parameters)
                return Result(Exit.DONE, f"{round_.machine} is next")
        if observation.step_phase:
            break
    if parameters.chained:
        journal.write_outputs({ROUND: NO_ROUND})
    if observation.step_phase == "Succeeded":
        return Result(Exit.DONE, "no further machine")
    return Result(Exit.REFUSED, f"the step {parameters.scope} has failed")


def _write_outputs(round_: Round, journal: Journal, parameters: RoundParameters) -> None:
    """Write the output parameters from which Argo starts the round."""
    values = {
        MACHINE_TEMPLATE: display_name(round_.machine),
        NUMBER_INPUT: str(round_.number),
        POOL_INPUT: round_.pool,
        STAGES_INPUT: " ".join(round_.stages),
        **_call_outputs(round_),
    }
    if parameters.chained:
        journal.write_outputs({ROUND: ROUND_SEPARATOR.join(values.get(name, "") for name in ROUND_FIELDS)})
    else:  # the template of an earlier release has a loop, and this output adds an iteration to it
        journal.write_outputs({ROUND: f"{parameters.sequence} {parameters.round + 1}"})
    if not parameters.stage:
        journal.write_outputs(values)


def _is_dropped(announced: Round, observation: Observation) -> bool:
    """Return whether the round ended in its PREPARE stage. Starting it would run hooks for a machine that stays."""
    return bool(announced.abandoned or observation.step_phase) and announced.stage.rank <= Stage.PREPARE.rank


def _follow_round(
    observations: Iterator[Observation], clock: Clock, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until the round has left this pod's stage. Fail if it is abandoned, or if the supervising step ends."""
    reason = f"the step {parameters.scope} has ended"
    for observation in observations:
        current = next((round_ for round_ in observation.rounds if round_.number == parameters.round), None)
        if current and current.abandoned:
            reason = current.abandoned
            break
        if current and current.finished and parameters.chained:
            journal.log_new_lines(clock.now(), f"{current.machine}: complete; waiting for the next machine")
            next_result = _wait_for_next_round(chain([observation], observations), current.number, journal, parameters)
            return Result(Exit.DONE, f"{current.machine}: complete; {next_result.sentence}")
        if current and _has_left_stage(current, parameters):
            journal.write_outputs(_call_outputs(current))
            return Result(Exit.DONE, f"{current.machine}: {parameters.stage} has ended")

        if observation.rounds and not current:
            reason = "the step has started again"
            break
        if observation.step_phase:
            break
        if current:
            journal.log_new_lines(clock.now(), f"{current.machine}: {current.stage}")
    return Result(Exit.REFUSED, f"not complete: {reason}")


def _has_left_stage(current: Round, parameters: RoundParameters) -> bool:
    """Return whether the round has moved to a stage for which this pod must end.

    A chained pod ends early only so that Argo can start hooks. Any other pod ends whenever its stage has passed.
    """
    is_past_stage = current.stage.rank > (parameters.stage or Stage.DONE).rank
    return is_past_stage and (current.stage.runs_hooks or not parameters.chained)


def _call_outputs(current: Round) -> dict[str, str]:
    """Return the encoded hook arguments of each phase of the round, by the name of their output parameter."""
    return {phase.template: call for phase, call in current.calls.items()}


def _poll_lease(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters
) -> Iterator[Observation]:
    """Poll the Lease forever, and yield the rounds that it records.

    The Workflow object can be large, so it is read only when the step that supervises the rollout may have ended. That
    includes the first poll, or each pod that follows the step's end would wait for `MAX_LEASE_SILENCE` again.
    """
    began_at = renewed_at = clock.now()
    last_renew_time = ""
    is_first = True
    while True:
        try:
            lease = _read_lease(cluster, parameters)
            run_state = _read_run_state(lease, parameters)
            now = clock.now()
            renew_time = get_str(lease, "spec", "renewTime")
            if renew_time != last_renew_time:
                last_renew_time = renew_time
                renewed_at = now

            may_have_ended = is_first or run_state is None or run_state.rounds_ended
            is_lease_silent = now - renewed_at >= MAX_LEASE_SILENCE
            phase = _step_phase(cluster, parameters) if may_have_ended or is_lease_silent else ""
            if phase:  # the step may have written its last rounds since the Lease was read
                run_state = _read_run_state(_read_lease(cluster, parameters), parameters)
        except (Unreachable, Malformed) as error:
            journal.log_new_lines(clock.now(), f"poll failed: {error}; retrying")
        else:
            is_first = False
            yield Observation(run_state.rounds if run_state else (), phase)

        interval = max((clock.now() - began_at) / 10, MIN_POLL_INTERVAL)
        clock.wait(min(interval, MAX_POLL_INTERVAL).total_seconds())


def _read_lease(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    with suppress(NotFound):
        return cluster.get(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
    return {}


def _read_run_state(lease: Object, parameters: RoundParameters) -> RunState | None:
    """Return this run's state from the Lease, or None if the Lease is malformed or has another run's state."""
    with suppress(Malformed):  # the supervising step reports a malformed Lease
        lease_state = parse_lease_state(lease)
        return lease_state.progress if lease_state.progress_run == parameters.workflow_uid else None
    return None


def _step_phase(cluster: ManagementCluster, parameters: RoundParameters) -> str:
    """Return the final Argo phase of the supervising step, or "" if it is running or will be retried."""
    nodes = _read_nodes(cluster, parameters)
    supervisor = find_supervisor_node(nodes, parameters.sequence, parameters.scope)
    if not supervisor:
        return ""
    step = read_retried_step(supervisor, nodes)
    if step.phase in FINISHED_PHASES:
        return step.phase
    wake_argo(cluster, parameters.workflow_namespace, step)
    return "Failed" if has_failed_permanently(step) else ""


def _read_nodes(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    return nodes_by_id(cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name))
