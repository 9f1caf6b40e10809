"""Ask the `storage` systems to prove that the volumes on a dead worker or a named machine have other copies.

`guards.core.gate.conditions.dead_workers` decides what follows from the answer. Waivers do not apply to it.
"""

from collections.abc import Iterator
from datetime import timedelta
from functools import partial

from guards.core.outcomes import UnprovenCopy
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.probes.workload_reads import FailedRead, failed_read_remedies, read_workload_cluster
from guards.shared.messages.remedies import in_workload_cluster
from guards.shared.messages.text import printable
from guards.shared.values import Ready
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import FaultyNode, find_unproven_copies

MAX_EXAMINED_WORKERS = 3
"""Each takes a read of every system. If more are down, none is examined, so that a large outage slows no poll."""
_MAX_CAUSE_CHARS = 400


def examine_dead_workers(context: ProbeContext) -> dict[str, tuple[UnprovenCopy, ...]]:
    """Return what is unproven about the named machine and each worker whose Node is not Ready, by Machine UID."""
    named_name = context.parameters.replace_machine
    dead_nodes = {}
    for machine in context.snapshot.machines:
        if not machine.node_name or machine.deleting_since or (named_name and machine.name != named_name):
            continue
        is_covered = machine.scope is Scope.WORKERS or machine.is_remediation_due or named_name
        if machine.node_ready_status is Ready.TRUE:
            if named_name:
                dead_nodes[machine.uid] = FaultyNode(machine.node_name, timedelta(0), is_up=True)
        elif is_covered and machine.node_ready_since:
            down_for = context.snapshot.server_time - machine.node_ready_since
            dead_nodes[machine.uid] = FaultyNode(machine.node_name, down_for)

    if len(dead_nodes) > MAX_EXAMINED_WORKERS:
        return dict.fromkeys(dead_nodes, (UnprovenCopy(f"{len(dead_nodes)} workers are down"),))
    return {uid: tuple(_examine(context, dead)) for uid, dead in dead_nodes.items()}


def _examine(context: ProbeContext, dead: FaultyNode) -> Iterator[UnprovenCopy]:
    if not dead.is_noticed():
        yield UnprovenCopy("the storage may not have noticed the failure yet")
        return

    for entry in context.parameters.storage:
        holds = read_workload_cluster(context, KUBECONFIGS_SECRET, partial(find_unproven_copies, dead, entry))
        if isinstance(holds, FailedRead):
            cause = f"the volumes of {entry.kind} cannot be read: {printable(holds.cause, _MAX_CAUSE_CHARS)}"
            yield UnprovenCopy(cause, failed_read_remedies(context, holds))
            continue
        for hold in holds:
            remedies = tuple(in_workload_cluster(remedy) if remedy.commands else remedy for remedy in hold.remedies)
            yield UnprovenCopy(hold.text, remedies)
