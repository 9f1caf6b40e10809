"""The subcommand `round`, whose pod waits for the next round, or for the end of one of its stages.

The pod learns how far the replacement has come by reading the Cluster's Lease. It never writes to the Lease.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

from guards.core.rounds import Round
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.nodes import nodes_by_id
from guards.kube.argo.rounds import shown, supervisor_of
from guards.kube.errors import KubeError, Malformed, NotFound, Unreachable
from guards.kube.fields import text
from guards.kube.lease.annotations import lease_state_of
from guards.kube.lease.lock import FINISHED
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import RoundParameters
from guards.shared.naming import lease_name
from guards.shared.stages import MACHINE, NUMBER, POOL, ROUND, STAGES, Stage, display_name

SHORTEST, LONGEST = timedelta(seconds=1), timedelta(seconds=20)
"""The minimum and maximum interval at which a round's pod polls the Lease.

Within these limits, the interval is a tenth of the time that the pod has been waiting.
"""
SILENCE = timedelta(seconds=45)
"""How long the Lease may go without renewal before the supervising step is suspected to have died.

A round's pod then checks whether that step is still running.
"""


@dataclass(frozen=True, slots=True)
class Seen:
    """The result of one poll by this pod.

    It shows how far each machine's replacement has come, and whether the `control-plane` or `workers` step has ended.
    """

    rounds: tuple[Round, ...]
    step_phase: str
    """The final Argo phase, such as Succeeded, of the step that supervises the rollout. Empty while that step runs."""


def run_round(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    """Wait until the stage in `parameters.stage` has ended or, without one, until the next round begins."""
    try:
        follow = _stage if parameters.stage else _next
        result = follow(cluster, clock, journal, parameters)
    except KubeError as error:
        result = Result(error.exit, str(error))
    return journal.end(clock.now(), result)


def _next(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    """Wait until the next round begins, then write its details as Argo output parameters.

    The details include the machine's name, its pool, and which optional steps (such as the soak) the Argo UI should
    show for it. A round that was abandoned while it was still being prepared is skipped.
    """
    last = shown(_nodes(cluster, parameters))
    for seen in _polls(cluster, clock, journal, parameters):
        later = (each for each in seen.rounds if each.number > last)
        if found := next((each for each in later if not each.abandoned or each.stage.rank > Stage.PREPARE.rank), None):
            journal.outputs(
                {MACHINE: display_name(found.machine), NUMBER: str(found.number), POOL: found.pool}
                | {STAGES: " ".join(found.stages), ROUND: f"{parameters.sequence} {parameters.round + 1}"}
                | _calls(found)
            )
            return Result(Exit.DONE, f"{found.machine} is next")
        if seen.step_phase == "Succeeded":
            return Result(Exit.DONE, "no further machine")
        if seen.step_phase:
            break
    return Result(Exit.REFUSED, f"the step {parameters.scope} has failed")


def _stage(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    stage, why = parameters.stage or Stage.DONE, f"the step {parameters.scope} has ended"
    for seen in _polls(cluster, clock, journal, parameters):
        current = next((each for each in seen.rounds if each.number == parameters.round), None)
        if current and not current.abandoned and current.stage.rank > stage.rank:
            journal.outputs(_calls(current))
            return Result(Exit.DONE, f"{current.machine}: {stage} has ended")
        if current and current.abandoned:
            why = current.abandoned
            break
        if seen.step_phase:
            break
        if seen.rounds and current is None:
            why = "the step has started again"
            break
    return Result(Exit.REFUSED, f"not complete: {why}")


def _calls(current: Round) -> dict[str, str]:
    return {phase.template: call for phase, call in current.calls.items()}


def _polls(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Iterator[Seen]:
    """Poll the Lease forever, and yield the rounds that it records.

    The Workflow object can be large, so it is read only when the step that supervises the rollout may have ended.
    """
    began = renewed = clock.now()
    version, ending = "", False
    while True:
        try:
            lease = _lease(cluster, parameters)
            memory, now = _memory(lease, parameters), clock.now()
            if (current := text(lease, "metadata", "resourceVersion")) != version:
                version, renewed = current, now
            ending = memory is None or memory.rounds_ended
            phase = _step_phase(cluster, parameters) if ending or now - renewed >= SILENCE else ""
            if phase:  # the step may have written its last rounds since the Lease was read
                memory = _memory(_lease(cluster, parameters), parameters)
        except (Unreachable, Malformed) as error:
            journal.say(clock.now(), f"poll failed: {error}; retrying")
        else:
            yield Seen(memory.rounds if memory else (), phase)
        longest = LONGEST / 4 if ending else LONGEST
        clock.wait(min(max((clock.now() - began) / 10, SHORTEST), longest).total_seconds())


def _lease(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    with suppress(NotFound):
        return cluster.get(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
    return {}


def _memory(lease: Object, parameters: RoundParameters) -> RunState | None:
    with suppress(Malformed):  # the supervising step reports a malformed Lease
        ledger = lease_state_of(lease)
        return ledger.progress if ledger.progress_run == parameters.workflow_uid else None
    return None


def _step_phase(cluster: ManagementCluster, parameters: RoundParameters) -> str:
    phase = text(supervisor_of(_nodes(cluster, parameters), parameters.sequence, parameters.scope), "phase")
    return phase if phase in FINISHED else ""


def _nodes(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    return nodes_by_id(cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name))
