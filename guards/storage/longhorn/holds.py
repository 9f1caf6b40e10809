"""The volumes that hold a machine, because its replacement would cost a copy that Longhorn cannot make up for."""

from collections import defaultdict
from collections.abc import Iterator

from guards.shared.remedies import Remedy, Step, inspection, safe
from guards.storage.copies import LastCopy, Shortage
from guards.storage.longhorn.changes import kubectl, merge_command
from guards.storage.longhorn.profile import SINGLE_REPLICAS
from guards.storage.longhorn.state import Replica, State, Volume, setting_for

_REBUILD = {"offlineRebuilding": "enabled"}


def when_wiped(state: State, rebuilds_offline: str) -> Iterator[LastCopy]:
    """`rebuilds_offline` is Longhorn's global setting, which a volume can override."""
    for volume, replicas in in_use(state):
        copies = [each.node for each in replicas if state.is_copy(each)]
        by_default = setting_for(volume, rebuilds_offline) == "true"
        rebuilds = {"enabled": True, "disabled": False}.get(volume.offline_rebuilding, by_default)
        for node in sorted({each.node for each in replicas}):
            if not set(copies) - {node}:
                yield hold(
                    node, volume, "has no healthy replica on another Node", spread(state, volume), *_loss(volume)
                )
            elif volume.state == "detached" and not rebuilds:
                enable = merge_command(state.namespace, "volumes", volume.name, {"spec": _REBUILD})
                fix = safe(f"let Longhorn rebuild {volume} while it is detached", enable)
                yield hold(node, volume, "is detached, so Longhorn would not rebuild its replica", fix)
            elif volume.state == "detached" and node in copies and len(copies) < volume.replicas:
                yield hold(node, volume, "is detached and lacks a replica", _why(state, volume))
        if volume.sharded:
            for node in sorted(name for name, each in state.nodes.items() if each.disks):
                yield hold(node, volume, "is erasure-coded, which is not supported", safe(f"back {volume} up"))


def shortages(state: State) -> Iterator[Shortage]:
    """Yield the volumes that lack a replica. One that was never written to lacks nothing."""
    for volume, replicas in in_use(state):
        if (alive := sum(map(state.is_copy, replicas))) < volume.replicas and (replicas or volume.faulted):
            text = f"Longhorn volume {volume.claim or volume.name} has {alive} of {volume.replicas} healthy replicas"
            yield Shortage(text, spread(state, volume) if volume.faulted else _why(state, volume))


def in_use(state: State) -> list[tuple[Volume, list[Replica]]]:
    """Return each volume with those of its replicas that may hold data."""
    replicas = defaultdict(list)
    for each in state.replicas:
        if each.used and each.node and not each.deleting:
            replicas[each.volume].append(each)
    return [(volume, replicas[name]) for name, volume in sorted(state.volumes.items()) if not volume.deleting]


def spread(state: State, volume: Volume) -> Remedy:
    """Return how a volume gets a replica on another Node."""
    if volume.faulted:
        return inspection(
            f"salvage, restore or delete {volume}", kubectl(state.namespace, "describe", "volumes", volume.name)
        )
    nodes = [each.node for each in state.replicas if each.volume == volume.name and state.is_copy(each)]
    if len(nodes) < volume.replicas and not (nodes and volume.state == "detached"):
        return _why(state, volume)
    spec = {"numberOfReplicas": max(len(nodes) + 1, volume.replicas), "replicaSoftAntiAffinity": "disabled"}
    spec |= _REBUILD if volume.state == "detached" or volume.strict_local else {}
    spec |= {"dataLocality": "best-effort"} if volume.strict_local else {}
    first = [Step(f"stop the workload of {volume}")] if volume.strict_local and volume.state != "detached" else []
    patch = merge_command(state.namespace, "volumes", volume.name, {"spec": spec})
    return safe(f"give {volume} a replica on another Node", patch, *first)


def _loss(volume: Volume) -> Iterator[Remedy]:
    if volume.replicas == 1:
        yield Remedy(f"if a database keeps the data of {volume} on other Nodes too, follow {SINGLE_REPLICAS}")


def _why(state: State, volume: Volume) -> Remedy:
    replicas = kubectl(state.namespace, "get", "replicas", "-l", f"longhornvolume={volume.name}")
    return inspection(f"wait for the rebuild of {volume}, which needs a Ready Node with room", replicas)


def hold(node: str, volume: Volume, text: str, *remedies: Remedy) -> LastCopy:
    return LastCopy(node, volume.claim or volume.name, f"Longhorn volume {volume} {text}", remedies)
