"""Hold a machine until the run has drained its Node, if Cluster API would not.

Sidero Labs' Talos provider deletes a Node before Cluster API can drain it, and an annotation turns that drain off for
any Machine. The run's drain is the last wait before a permit, so it follows the hooks, as Cluster API's would.
`guards.core.rollout.draining` decides when it begins and ends.
"""

from collections.abc import Iterator

from guards.core.drains import Drain, DrainReading
from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.parameters import Parameters
from guards.shared.drain import DRAIN_RULE, UNDRAINING_PROVIDER
from guards.shared.messages.remedies import Remedy, Risk, Step, new_run_remedy
from guards.shared.preconditions import is_waived, waiver_instructions
from guards.shared.values import Ready


def drains_pool(parameters: Parameters, pool: Pool) -> bool:
    """Return whether the run drains those of the pool's Nodes that Cluster API would not."""
    return parameters.drains_nodes and not pool.is_exempt and not is_waived(parameters.waive, DRAIN_RULE, pool.name)


def machines_to_drain(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the removal's machines that the run drains. No pod can leave a Node whose kubelet is down."""
    machines = [machine for machine in removal.machines if pool.provider == UNDRAINING_PROVIDER or machine.skips_drain]
    if not machines or removal.loss is Loss.NOTHING or not drains_pool(poll.parameters, pool):
        return []
    return [machine for machine in machines if machine.node_name and machine.node_ready_status is Ready.TRUE]


def find_drain(poll: Poll, machine_name: str) -> Drain | None:
    preparation = poll.run_state.hooks.preparations.get(machine_name)
    return preparation.drain if preparation else None


def drain_waits(poll: Poll, pool: Pool, removal: Removal, *, is_due: bool) -> Iterator[Wait]:
    """Yield a reason to wait for each Node that is not known to be drained. `is_due` if nothing else is awaited."""
    readings = poll.snapshot.drain_readings
    if readings is None:
        return
    for machine in machines_to_drain(poll, pool, removal):
        drain = find_drain(poll, machine.name)
        reading = readings.get(machine.node_name)
        is_under_way = drain is not None and drain.ended_at is None
        if not is_under_way and not is_due:
            continue
        has_new_pods = reading is not None and (reading.needs_drain or reading.lacks_access)
        if not is_under_way and not has_new_pods and removal.permit in outstanding_permits(poll.snapshot):
            continue
        if reading and reading.error:
            yield _failure_wait(poll, pool, machine, reading)
        elif is_under_way or (reading and reading.needs_drain):
            yield Wait("undrained-node", f"Node {machine.node_name} is being drained", key=ROUTINE_WAIT_KEY)
        elif reading is None:
            yield Wait("undrained-node", f"the pods of Node {machine.node_name} are being read", key=ROUTINE_WAIT_KEY)


def _failure_wait(poll: Poll, pool: Pool, machine: Machine, reading: DrainReading) -> Wait:
    connect = commands.connect_cluster_remedy(poll.snapshot, poll.parameters, lacks_kubeconfig=reading.lacks_access)
    return Wait(
        "undrained-node",
        f"Cluster API will not drain Node {machine.node_name}, and the run cannot",
        detail=reading.error,
        key=machine.name,
        remedies=(connect, waiver_remedy(poll, pool, commands.stop_step(poll))),
        urgent=reading.lacks_access,
        is_failed_read=True,
    )


def waiver_remedy(poll: Poll, pool: Pool, *then: Step) -> Remedy:
    """Return the remedy that lets the pool's pods stop abruptly, which can cost a database its last commits."""
    return new_run_remedy(
        commands.submit(poll), Step(waiver_instructions(DRAIN_RULE, pool.name)), *then, loss=Risk.DATA
    )
