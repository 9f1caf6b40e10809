"""The probe that keeps a machine while its Node has the last copy of some data.

Each system under `storage` in rollout.yaml reports the Nodes that it cannot spare. The probe also looks for
contradictions, such as an entry that says `disks: kept` although the infrastructure provider erases the disks.
"""

from collections.abc import Iterable, Iterator, Mapping

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.probes.circumstances import read_removal_circumstances
from guards.probes.context import ProbeContext
from guards.probes.node_holds import (
    HoldsByNode,
    failed_read_outcome,
    find_machine_object,
    group_by_node,
    hold_outcomes,
    is_first_rolling_pool,
)
from guards.probes.workload_reads import FailedRead, read_workload_cluster
from guards.shared.messages.remedies import Remedy
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.contradictions import Contradiction, find_contradictions
from guards.storage.copies import NodeHold, StorageReport, copies_of

_NodesByContradiction = Mapping[Contradiction, set[str]]


def check_last_copies(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an outcome for each last copy, or obstacle, that a `storage` entry finds on the pool's machines."""
    reports = context.read_once(read_storage_reports)
    if isinstance(reports, FailedRead):
        yield failed_read_outcome(context, pool, "last-copy", reports)
        return

    # Both cover the whole cluster, so all pools share them.
    contradictions = context.cached("storage-contradictions", lambda: _nodes_by_contradiction(context, reports))
    holds = context.cached("storage-holds", lambda: _collect_holds(reports, contradictions))

    yield from hold_outcomes(context, pool, holds)
    if is_first_rolling_pool(context, pool):
        yield from _setup_warnings(pool, reports, contradictions)


def read_storage_reports(context: ProbeContext) -> list[StorageReport] | FailedRead:
    """Return what each storage system knows about its copies, or why that cannot be read."""
    entries = context.parameters.storage
    if not entries:
        return []
    return read_workload_cluster(
        context, KUBECONFIGS_SECRET, lambda client: [copies_of(entry, client) for entry in entries]
    )


def _nodes_by_contradiction(context: ProbeContext, reports: list[StorageReport]) -> _NodesByContradiction:
    """Return each mismatch between a `storage` entry and how machines are removed, with the Nodes that it affects."""
    entries = context.parameters.storage

    affected_nodes: dict[Contradiction, set[str]] = {}
    for entry, report in zip(entries, reports, strict=True):
        for pool in context.snapshot.pools:
            for machine in exclude_deleting(context.snapshot.machines_in_pool(pool)):
                if machine.node_name not in report.data_node_names:
                    continue
                machine_object = find_machine_object(context, machine) or {}
                circumstances = read_removal_circumstances(context, pool, machine, machine_object)
                for contradiction in find_contradictions(entry, circumstances):
                    affected_nodes.setdefault(contradiction, set()).add(machine.node_name)
    return affected_nodes


def _collect_holds(reports: list[StorageReport], contradictions: _NodesByContradiction) -> HoldsByNode:
    holds = []
    # Contradictions come first: if an entry's `disks` setting is wrong, so is the advice of the other holds.
    for contradiction, node_names in contradictions.items():
        if not contradiction.holds_machine:
            continue
        for node_name in node_names:
            text = f"Node {node_name} has data, and {contradiction.text}"
            remedies = contradiction.remedies
            holds.append(NodeHold(node_name, contradiction.waiver_name, text, remedies=remedies, rule="storage-setup"))
    for report in reports:
        holds += report.node_holds
    return group_by_node(holds)


def _setup_warnings(
    pool: Pool, reports: list[StorageReport], contradictions: Iterable[Contradiction]
) -> Iterator[PreconditionOutcome]:
    for report in reports:
        for object_name, message in report.warnings:
            yield _warning(pool, object_name, message)
    for contradiction in contradictions:
        if not contradiction.holds_machine:
            yield _warning(pool, contradiction.waiver_name, contradiction.text, contradiction.remedies)


def _warning(pool: Pool, object_name: str, message: str, remedies: tuple[Remedy, ...] = ()) -> PreconditionOutcome:
    return PreconditionOutcome(
        "storage-setup", Status.SKIPPED, pool.reference, object_name, message, is_warning=True, remedies=remedies
    )
