"""The volumes that hold a machine, because its replacement would cost a copy that Longhorn cannot make up for.

A Node is held if it has a volume's last healthy replica. *Detached* volumes, which no workload is using, need further
rules: they report no health, and Longhorn rebuilds their replicas only if *offline rebuilding* is enabled.
"""

from collections import defaultdict
from collections.abc import Iterator

from guards.shared.remedies import Remedy, Step, inspection_remedy, safe_remedy
from guards.storage.copies import NodeHold, ReplicaShortage
from guards.storage.longhorn.changes import kubectl_command, merge_patch_command
from guards.storage.longhorn.profile import SINGLE_REPLICA_DOCS
from guards.storage.longhorn.state import LonghornState, Replica, Volume, resolve_setting

_OFFLINE_REBUILD_SPEC = {"offlineRebuilding": "enabled"}


def find_wipe_holds(state: LonghornState, offline_rebuilding: str) -> Iterator[NodeHold]:
    """Yield a hold for each volume and Node that must not be wiped. `offline_rebuilding` is the global setting."""
    for volume, replicas in volumes_with_replicas(state):
        yield from _check_replicas(state, volume, replicas, offline_rebuilding)
        if volume.is_erasure_coded:  # its shards are not read, so any Node with a disk may have one
            for node_name in sorted(state.nodes):
                if state.nodes[node_name].disks:
                    back_up = safe_remedy(f"back {volume} up")
                    yield make_volume_hold(node_name, volume, "is erasure-coded, which is not supported", back_up)


def _check_replicas(
    state: LonghornState, volume: Volume, replicas: list[Replica], offline_rebuilding: str
) -> Iterator[NodeHold]:
    """Yield a hold for each Node whose replica of this volume must not be wiped now."""
    healthy_replicas = [replica for replica in replicas if state.is_usable_copy(replica)]
    healthy_nodes = {replica.node_name for replica in healthy_replicas}
    rebuilds_offline = _rebuilds_offline(volume, offline_rebuilding)

    for node_name in sorted({replica.node_name for replica in replicas}):
        other_healthy_nodes = healthy_nodes - {node_name}
        if not other_healthy_nodes:
            remedies = (add_replica_remedy(state, volume), *_single_replica_remedies(volume))
            yield make_volume_hold(node_name, volume, "has no healthy replica on another Node", *remedies)
        elif volume.state != "detached":
            continue  # it reports its robustness, so the health check waits for its rebuild
        elif not rebuilds_offline:
            enable_command = merge_patch_command(
                state.namespace, "volumes", volume.name, {"spec": _OFFLINE_REBUILD_SPEC}
            )
            fix = safe_remedy(f"let Longhorn rebuild {volume} while it is detached", enable_command)
            yield make_volume_hold(node_name, volume, "is detached, so Longhorn would not rebuild its replica", fix)
        elif node_name in healthy_nodes and len(healthy_replicas) < volume.desired_replica_count:
            wait = _await_rebuild_remedy(state, volume)
            yield make_volume_hold(node_name, volume, "is detached and lacks a replica", wait)


def _rebuilds_offline(volume: Volume, global_setting: str) -> bool:
    """Return whether Longhorn rebuilds the volume while it is detached. The volume's own setting wins."""
    if volume.offline_rebuilding_mode in ("enabled", "disabled"):
        return volume.offline_rebuilding_mode == "enabled"
    return resolve_setting(volume, global_setting) == "true"


def find_shortages(state: LonghornState) -> Iterator[ReplicaShortage]:
    """Yield the volumes that lack a replica."""
    for volume, replicas in volumes_with_replicas(state):
        if not replicas and not volume.faulted:  # it was never written to
            continue
        healthy_count = sum(state.is_usable_copy(replica) for replica in replicas)
        if healthy_count < volume.desired_replica_count:
            name = volume.claim_name or volume.name
            text = f"Longhorn volume {name} has {healthy_count} of {volume.desired_replica_count} healthy replicas"
            if volume.faulted:
                yield ReplicaShortage(text, _salvage_remedy(state, volume))
            else:
                yield ReplicaShortage(text, _await_rebuild_remedy(state, volume))


def volumes_with_replicas(state: LonghornState) -> list[tuple[Volume, list[Replica]]]:
    """Return each volume with those of its replicas that may hold data."""
    by_volume = defaultdict(list)
    for replica in state.replicas:
        if replica.may_hold_data and replica.node_name and not replica.is_deleting:
            by_volume[replica.volume_name].append(replica)
    return [(volume, by_volume[name]) for name, volume in sorted(state.volumes.items()) if not volume.is_deleting]


def add_replica_remedy(state: LonghornState, volume: Volume) -> Remedy:
    """Return the remedy that gives a volume a replica on another Node.

    A faulted volume must be salvaged. If Longhorn is already due to rebuild a replica, waiting is enough.
    Otherwise the volume's spec needs a patch.
    """
    if volume.faulted:
        return _salvage_remedy(state, volume)

    healthy_count = sum(
        state.is_usable_copy(replica) for replica in state.replicas if replica.volume_name == volume.name
    )
    is_detached = volume.state == "detached"
    needs_offline_rebuild = is_detached and healthy_count > 0
    if (
        healthy_count < volume.desired_replica_count and not needs_offline_rebuild
    ):  # it already asks for another replica
        return _await_rebuild_remedy(state, volume)

    # With soft anti-affinity, Longhorn could put the new replica on the same Node.
    spec = {
        "numberOfReplicas": max(healthy_count + 1, volume.desired_replica_count),
        "replicaSoftAntiAffinity": "disabled",
    }
    first_steps = []
    if is_detached or volume.is_strict_local:
        spec |= _OFFLINE_REBUILD_SPEC
    if volume.is_strict_local:  # this locality allows one replica, and can change only while the volume is detached
        spec["dataLocality"] = "best-effort"
        if not is_detached:
            first_steps.append(Step(f"stop the workload of {volume}"))

    patch_command = merge_patch_command(state.namespace, "volumes", volume.name, {"spec": spec})
    return safe_remedy(f"give {volume} a replica on another Node", patch_command, *first_steps)


def _single_replica_remedies(volume: Volume) -> Iterator[Remedy]:
    """Yield the advice for a volume with a single replica, whose application may keep copies of its own."""
    if volume.desired_replica_count == 1:
        yield Remedy(f"if a database keeps the data of {volume} on other Nodes too, follow {SINGLE_REPLICA_DOCS}")


def _salvage_remedy(state: LonghornState, volume: Volume) -> Remedy:
    describe = kubectl_command(state.namespace, "describe", "volumes", volume.name)
    return inspection_remedy(f"salvage, restore or delete {volume}", describe)


def _await_rebuild_remedy(state: LonghornState, volume: Volume) -> Remedy:
    list_command = kubectl_command(state.namespace, "get", "replicas", "-l", f"longhornvolume={volume.name}")
    return inspection_remedy(f"wait for the rebuild of {volume}, which needs a Ready Node with room", list_command)


def make_volume_hold(node_name: str, volume: Volume, problem: str, *remedies: Remedy) -> NodeHold:
    """Return a hold on `node_name`. `problem` completes the sentence "Longhorn volume NAME ..."."""
    return NodeHold(
        node_name, volume.claim_name or volume.name, f"Longhorn volume {volume} {problem}", remedies=remedies
    )
