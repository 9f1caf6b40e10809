"""The health check of a `linstor` entry: every volume has its wanted copies, and they are connected. No I/O."""

from fnmatch import fnmatchcase
from itertools import combinations

from guards.checks.linstor.state import LinstorState, Node, Volume
from guards.checks.outcome import MAX_NAMED_FAILURES, CheckOutcome, CheckState
from guards.shared.check_specs import MISSING_VOLUME_PREFIX


def evaluate(state: LinstorState, may_be_missing: tuple[str, ...] = ()) -> CheckOutcome:
    """Return a passing outcome if no volume and no storage node has a problem.

    `may_be_missing` has name patterns. A volume that matches one is ignored if none of its replicas has a disk.
    """
    volumes = []
    for volume in state.volumes:
        if volume.diskful_replicas:
            volumes.append(volume)
        elif not any(fnmatchcase(volume.name, pattern) for pattern in may_be_missing):
            # Waiting cannot end this problem, and the waiver that let the last replica go also hides the hold with
            # the advice.
            waiver = f"{MISSING_VOLUME_PREFIX}{volume.name}"
            advice = f"if it is lost, delete its claim and its PersistentVolume, or add {waiver} to preconditions.waive"
            return CheckOutcome(CheckState.FAILING, f"{describe_shortage(volume)}; {advice}")

    faults = [*map(_describe_volume_fault, volumes), *map(_describe_node_fault, state.nodes.values())]
    problems = [fault for fault in faults if fault]
    if not problems:
        return CheckOutcome(CheckState.PASSING, f"all {len(volumes)} LINSTOR volumes have their copies")

    message = "; ".join(problems[:MAX_NAMED_FAILURES])
    if len(problems) > MAX_NAMED_FAILURES:
        message += f"; and {len(problems) - MAX_NAMED_FAILURES} more"
    return CheckOutcome(CheckState.FAILING, message)


def describe_shortage(volume: Volume) -> str:
    """Describe a volume's lack of copies, or return "" if it has enough.

    `linstor node lost` deletes a node together with its replicas. No faulty replica remains, so only the count shows
    the loss.
    """
    count = len(volume.complete_replicas)
    if count < volume.desired_copies:
        return f"{volume} has {count} of {volume.desired_copies} up-to-date copies"
    return ""


def _describe_volume_fault(volume: Volume) -> str:
    """Describe a volume's first problem: a faulty replica, too few copies or a lost connection. Empty if none."""
    active_replicas = [replica for replica in volume.replicas if replica.active]
    for replica in active_replicas:
        if fault := volume.describe_fault(replica):
            problem = describe_shortage(volume) or f"{volume} has a faulty replica"
            return f"{problem} (on {replica.node.name}, {fault})"

    if shortage := describe_shortage(volume):
        return shortage
    if not volume.uses_drbd:
        return ""

    # Every pair is tested, because LINSTOR omits a connection until DRBD has reported an event for it.
    for replica, peer in combinations(active_replicas, 2):
        if not replica.has_disk and not peer.has_disk:  # DRBD never connects two diskless replicas
            continue
        if not replica.is_connected_to(peer):
            return f"{volume} is not connected between {replica.node.name} and {peer.node.name}"
    return ""


def _describe_node_fault(node: Node) -> str:
    """Describe why a node with storage pools cannot serve them, or return "" if it can."""
    # With `deletionPolicy: Retain`, a LINSTOR node outlives its Kubernetes Node. That is harmless unless it still
    # has replicas, which `_describe_volume_fault` reports.
    if not node.pools or not node.has_kubernetes_node:
        return ""
    if not node.is_live:
        return f"LINSTOR node {node.name} is offline or not Ready"
    if broken := [pool.name for pool in node.pools.values() if not pool.usable]:
        return f"storage pool {', '.join(broken)} on {node.name} reports an error or has no capacity"
    return ""
