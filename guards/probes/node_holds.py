"""Turn what the probes `local_volumes` and `last_copies` learn about the whole cluster into the outcomes of one pool.

A `NodeHold` says, for example, that a Node has the last copy of a volume. It becomes a failed precondition of that
Node's machine.
"""

from collections.abc import Iterable, Iterator, Mapping

from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.preconditions.unmet import pools_to_replace
from guards.core.model import Machine, Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import MACHINE
from guards.kube.capi.teardown import read_drain_timeout
from guards.kube.fields import get_annotation
from guards.kube.ports import Object
from guards.probes.circumstances import deletes_nodes_at_once
from guards.probes.context import ProbeContext
from guards.probes.workload_reads import FailedRead, failed_read_remedies
from guards.shared.messages.remedies import in_workload_cluster
from guards.shared.messages.rules import RuleId
from guards.shared.messages.text import printable
from guards.shared.naming import CLUSTER_LABEL, SKIP_DRAIN
from guards.storage.copies import NodeHold

HoldsByNode = Mapping[str, list[NodeHold]]

_MAX_CAUSE_LENGTH = 400


def group_by_node(node_holds: Iterable[NodeHold]) -> HoldsByNode:
    by_node: dict[str, list[NodeHold]] = {}
    for hold in node_holds:
        by_node.setdefault(hold.node_name, []).append(hold)
    return by_node


def hold_outcomes(context: ProbeContext, pool: Pool, by_node: HoldsByNode) -> Iterator[PreconditionOutcome]:
    """Yield a failed outcome for each hold that applies to one of the pool's machines."""
    for machine in exclude_deleting(context.snapshot.machines_in_pool(pool)):
        for hold in by_node.get(machine.node_name, ()):
            if not _hold_applies(context, pool, machine, hold):
                continue
            remedies = []
            for remedy in hold.remedies:
                remedies.append(in_workload_cluster(remedy) if remedy.commands else remedy)
            yield PreconditionOutcome(
                rule=hold.rule,
                status=Status.FAILED,
                pool_reference=pool.reference,
                object_name=hold.waiver_name,
                message=hold.text,
                machine_name=machine.name,
                remedies=tuple(remedies),
            )


def _hold_applies(context: ProbeContext, pool: Pool, machine: Machine, hold: NodeHold) -> bool:
    """Return whether a hold applies to this machine. Some holds depend on how the machine would be removed."""
    if hold.only_blocks_drain:
        return drains_without_timeout(context, machine)
    if hold.only_if_node_deleted_early:
        return deletes_nodes_at_once(pool)
    if hold.exempting_annotation:
        machine_object = find_machine_object(context, machine) or {}
        return get_annotation(machine_object, hold.exempting_annotation) is None
    return True


def drains_without_timeout(context: ProbeContext, machine: Machine) -> bool:
    """Return whether Cluster API drains this machine with no timeout, so that a blocked drain would never end."""
    machine_object = find_machine_object(context, machine)
    if machine_object is None:
        return False
    version = context.cluster.served_version(MACHINE)
    if get_annotation(machine_object, SKIP_DRAIN) is not None:
        return False
    return read_drain_timeout(machine_object, version, ("spec",)) is None


def find_machine_object(context: ProbeContext, machine: Machine) -> Object | None:
    selector = f"{CLUSTER_LABEL}={context.snapshot.cluster.name}"
    return context.list_by_name(MACHINE, context.namespace, selector).get(machine.name)


def failed_read_outcome(context: ProbeContext, pool: Pool, rule: RuleId, failure: FailedRead) -> PreconditionOutcome:
    text = f"the volumes cannot be read: {printable(failure.cause, _MAX_CAUSE_LENGTH)}"
    remedies = failed_read_remedies(context, failure)
    return PreconditionOutcome(
        rule=rule,
        status=Status.UNKNOWN,
        pool_reference=pool.reference,
        object_name=pool.name,
        message=text,
        remedies=remedies,
        lacks_kubeconfig=failure.lacks_kubeconfig,
    )


def is_first_rolling_pool(context: ProbeContext, pool: Pool) -> bool:
    """Return whether this is the first pool to be replaced, so that a warning about the cluster appears only once."""
    rolling = context.read_once(rolling_pools)
    return not rolling or rolling[0] == pool


def rolling_pools(context: ProbeContext) -> list[Pool]:
    pools = pools_to_replace(context.snapshot)
    return [pool for pool in pools if pool.is_covered_by(context.parameters) and not pool.is_paused]
