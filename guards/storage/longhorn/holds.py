"""The volumes that hold a machine, because its replacement would cost a copy that Longhorn cannot make up for.

A Node is held if it has a volume's last healthy replica. *Detached* volumes, which no workload is using, need further
rules: they report no health, and Longhorn rebuilds their replicas only if *offline rebuilding* is enabled.
"""

from collections import defaultdict
from collections.abc import Iterator

from guards.shared.remedies import Remedy, Step, inspection, safe
from guards.storage.copies import LastCopy, Shortage
from guards.storage.longhorn.changes import kubectl, merge_command
from guards.storage.longhorn.profile import SINGLE_REPLICAS
from guards.storage.longhorn.state import Replica, State, Volume, setting_for

_OFFLINE_REBUILD_SPEC = {"offlineRebuilding": "enabled"}


def when_wiped(state: State, offline_rebuilding: str) -> Iterator[LastCopy]:
    """Yield a hold for each volume and Node that must not be wiped. `offline_rebuilding` is the global setting."""
    for volume, replicas in in_use(state):
        yield from _check_replicas(state, volume, replicas, offline_rebuilding)
        if volume.sharded:  # its shards are not read, so any Node with a disk may have one
            for name in sorted(state.nodes):
                if state.nodes[name].disks:
                    yield hold(name, volume, "is erasure-coded, which is not supported", safe(f"back {volume} up"))


def _check_replicas(
    state: State, volume: Volume, replicas: list[Replica], offline_rebuilding: str
) -> Iterator[LastCopy]:
    """Yield a hold for each Node whose replica of this volume must not be wiped now."""
    copies = [replica for replica in replicas if state.is_copy(replica)]
    nodes_with_copy = {replica.node for replica in copies}
    rebuilds_offline = _rebuilds_offline(volume, offline_rebuilding)

    for node in sorted({replica.node for replica in replicas}):
        if not nodes_with_copy - {node}:
            remedies = (spread(state, volume), *_single_replica_remedies(volume))
            yield hold(node, volume, "has no healthy replica on another Node", *remedies)
        elif volume.state != "detached":
            continue  # it reports its robustness, so the health check waits for its rebuild
        elif not rebuilds_offline:
            enable = merge_command(state.namespace, "volumes", volume.name, {"spec": _OFFLINE_REBUILD_SPEC})
            fix = safe(f"let Longhorn rebuild {volume} while it is detached", enable)
            yield hold(node, volume, "is detached, so Longhorn would not rebuild its replica", fix)
        elif node in nodes_with_copy and len(copies) < volume.replicas:
            yield hold(node, volume, "is detached and lacks a replica", _await_rebuild_remedy(state, volume))


def _rebuilds_offline(volume: Volume, global_setting: str) -> bool:
    """Return whether Longhorn rebuilds the volume while it is detached. The volume's own setting wins."""
    if volume.offline_rebuilding in ("enabled", "disabled"):
        return volume.offline_rebuilding == "enabled"
    return setting_for(volume, global_setting) == "true"


def shortages(state: State) -> Iterator[Shortage]:
    """Yield the volumes that lack a replica."""
    for volume, replicas in in_use(state):
        if not replicas and not volume.faulted:  # it was never written to
            continue
        healthy_count = sum(state.is_copy(replica) for replica in replicas)
        if healthy_count < volume.replicas:
            name = volume.claim or volume.name
            text = f"Longhorn volume {name} has {healthy_count} of {volume.replicas} healthy replicas"
            yield Shortage(text, spread(state, volume) if volume.faulted else _await_rebuild_remedy(state, volume))


def in_use(state: State) -> list[tuple[Volume, list[Replica]]]:
    """Return each volume with those of its replicas that may hold data."""
    by_volume = defaultdict(list)
    for replica in state.replicas:
        if replica.used and replica.node and not replica.deleting:
            by_volume[replica.volume].append(replica)
    return [(volume, by_volume[name]) for name, volume in sorted(state.volumes.items()) if not volume.deleting]


def spread(state: State, volume: Volume) -> Remedy:
    """Return how a volume gets a replica on another Node."""
    if volume.faulted:
        describe = kubectl(state.namespace, "describe", "volumes", volume.name)
        return inspection(f"salvage, restore or delete {volume}", describe)

    copy_count = sum(state.is_copy(replica) for replica in state.replicas if replica.volume == volume.name)
    is_detached = volume.state == "detached"
    needs_offline_rebuild = is_detached and copy_count > 0
    if copy_count < volume.replicas and not needs_offline_rebuild:  # it already asks for another replica
        return _await_rebuild_remedy(state, volume)

    spec = {"numberOfReplicas": max(copy_count + 1, volume.replicas), "replicaSoftAntiAffinity": "disabled"}
    first_steps = []
    if is_detached or volume.strict_local:
        spec |= _OFFLINE_REBUILD_SPEC
    if volume.strict_local:  # that allows only one replica, and can be changed only while the volume is detached
        spec["dataLocality"] = "best-effort"
        if not is_detached:
            first_steps.append(Step(f"stop the workload of {volume}"))

    patch = merge_command(state.namespace, "volumes", volume.name, {"spec": spec})
    return safe(f"give {volume} a replica on another Node", patch, *first_steps)


def _single_replica_remedies(volume: Volume) -> Iterator[Remedy]:
    """Yield the advice for a volume with a single replica, whose application may keep copies of its own."""
    if volume.replicas == 1:
        yield Remedy(f"if a database keeps the data of {volume} on other Nodes too, follow {SINGLE_REPLICAS}")


def _await_rebuild_remedy(state: State, volume: Volume) -> Remedy:
    replicas = kubectl(state.namespace, "get", "replicas", "-l", f"longhornvolume={volume.name}")
    return inspection(f"wait for the rebuild of {volume}, which needs a Ready Node with room", replicas)


def hold(node: str, volume: Volume, text: str, *remedies: Remedy) -> LastCopy:
    """Return a hold on `node`. `text` completes the sentence "Longhorn volume NAME ..."."""
    return LastCopy(node, volume.claim or volume.name, f"Longhorn volume {volume} {text}", remedies=remedies)
