"""The next changes after a machine with wiped disks was replaced.

Each call returns one stage: the successor inherits the disks, the dead replicas go, then their disks or their Node.
Inheriting comes first, because only then can a disk that survived show its UUID under a new Node name.
"""

from collections.abc import Iterable

from guards.kube.ports import Object
from guards.shared.remedies import Remedy, inspection
from guards.storage.longhorn import changes
from guards.storage.longhorn.changes import Change, Patch, command, commands, kubectl, merge_command
from guards.storage.longhorn.profile import MANAGER, SINGLE_REPLICAS
from guards.storage.longhorn.record import Recorded
from guards.storage.longhorn.state import INHERITED, SETTLE, Node, Replica, State, is_block, path_of
from guards.storage.steps import Refused


def next_changes(state: State, old: Recorded, successor: str) -> list[Change]:
    """Return nothing once all is done. `successor` is a Node name, or empty after a scale-down. Raises Refused."""
    if successor and (patch := _inheritance(state, old, live_node(state, successor))):
        return [patch]
    dead = {uuid for uuid in old.by_uuid if _is_dead(state, uuid)}
    return _replicas(state, dead) or _disks(state, old, dead) or retirement(state, old)


def live_node(state: State, name: str) -> Node:
    node = state.nodes.get(name)
    if node is None or not state.is_live(node):
        raise Refused(
            f"Longhorn has no current status of Node {name}: its kubelet must be running, and its manager must have "
            f"been Ready for {SETTLE.seconds}s. Next: {_managers(state)}"
        )
    return node


def has_inherited(node: Node, old: Recorded) -> bool:
    return old.uid in (node.uid, node.annotations.get(INHERITED))


def _inheritance(state: State, old: Recorded, node: Node) -> Patch | None:
    _require_synced(state, node)
    if not has_inherited(node, old):
        paths = {each.path for each in node.disks}
        added = (each.spec for each in old.disks if path_of(each.spec) not in paths)
        return _unless_it_formats(state, changes.inherit(node, old), added)
    paths = {path_of(each.spec) for each in old.disks}
    for disk in node.disks:
        if disk.path in paths and not disk.uuid:
            raise Refused(
                f"Longhorn cannot read disk {disk.path} of Node {node.name}: {disk.ready.message or 'no status yet'}. "
                f"Next: mount it, or change it with {_edit(state, node)}"
            )
    return None


def _is_dead(state: State, uuid: str) -> bool:
    """Return False for a disk that survived, which is left alone. Raise Refused unless one of the two is certain."""
    if state.serving(uuid):
        return False
    for node, disk in state.holders(uuid):
        if not state.is_gone(node) and not (live_node(state, node.name) and disk.is_wiped):
            raise Refused(
                f"Disk {disk.path} ({uuid}) of Longhorn Node {node.name} is neither back nor reported as wiped: "
                f"{disk.ready.message or 'no status'}. Next: mount it, or remove it with {_edit(state, node)}"
            )
    return True


def _replicas(state: State, dead: set[str]) -> list[Change]:
    lost = [each for each in state.replicas if each.disk in dead]
    left = [each for each in lost if not each.deleting]
    if running := [each.name for each in left if each.running]:
        raise Refused(
            f"Longhorn reports the replicas {', '.join(running)} as running, although their disk is gone. "
            f"Next: {kubectl(state.namespace, 'describe', 'replicas', *running)}"
        )
    if volumes := state.without_copy(left):
        cause = f"No healthy replica on a Ready disk is left of the Longhorn volumes {', '.join(volumes)}"
        look = inspection("bring back a Node or disk that has one", kubectl(state.namespace, "get", "replicas"))
        restore = Remedy(f"if none comes back, delete {', '.join(volumes)}, and restore their backups")
        raise Refused(cause, remedies=(look, *_recreation(state, left), restore))
    if lost and not left:
        names = [each.name for each in lost]
        raise Refused(
            f"Longhorn is still deleting the replicas {', '.join(names)}. "
            f"Next: {kubectl(state.namespace, 'describe', 'replicas', *names)}"
        )
    return [changes.delete_replica(each) for each in left]


def _recreation(state: State, lost: list[Replica]) -> list[Remedy]:
    """Longhorn refuses to delete a volume's only replica, and to remove its disk. So the volume itself must go."""
    volumes = (state.volumes[each.volume] for each in lost if each.used and each.volume in state.volumes)
    single = next((each for each in volumes if each.replicas == 1 and each.claim and not each.deleting), None)
    if single is None:
        return []
    text = (
        f"if {single.claim} is of a database with a Ready primary elsewhere, destroy its instance ({SINGLE_REPLICAS})"
    )
    return [Remedy(text, f"kubectl cnpg destroy -n {single.claim.partition('/')[0]} CLUSTER INSTANCE")]


def _disks(state: State, old: Recorded, dead: set[str]) -> list[Change]:
    for node in state.nodes.values():
        disks = [each for each in node.disks if each.uuid in dead]
        if disks and not state.is_gone(node):
            _require_synced(state, node)
            if any(each.schedulable for each in disks):  # Longhorn removes only a disabled disk
                return [changes.disable_disks(node, disks)]
            return [_unless_it_formats(state, changes.swap_disks(node, disks, old), (each.spec for each in disks))]
    return []


def retirement(state: State, old: Recorded) -> list[Change]:
    """Return the next change that removes the recorded Longhorn Node, if its Kubernetes Node is gone."""
    node = state.nodes.get(old.node)
    if node is None or node.uid != old.uid or node.name in state.present:
        return []
    if not state.is_gone(node):
        raise Refused(f"Longhorn has not noticed that Node {node.name} is gone. Next: {_managers(state)}")
    _require_synced(state, node)
    others = [each.path for each in node.disks if each.uuid and each.uuid not in old.by_uuid]
    others += [each.name for each in state.replicas if each.node == node.name]
    if others:
        raise Refused(
            f"Longhorn Node {node.name} is gone, but still has {', '.join(others)}. "
            "Next: if their data exists elsewhere, delete the Node's replicas, and run: "
            + commands(state.namespace, changes.retire(node))
        )
    # Longhorn deletes the Node itself when it changes, but gives up after three refusals of its own webhook.
    return [changes.disable_node(node) if node.schedulable else changes.delete_node(node)]


def _unless_it_formats(state: State, patch: Patch, added: Iterable[Object]) -> Patch:
    """Leave a patch to a person if Longhorn would format a device whose path may mean another one by now."""
    unsure = [path_of(each) for each in added if is_block(each) and not path_of(each).startswith("/dev/disk/by-id/")]
    if unsure:
        raise Refused(
            f"Longhorn would format {', '.join(unsure)} on Node {patch.node.name}, and only a path in /dev/disk/by-id "
            f"identifies a device. Next: check or correct the path, and run: {command(state.namespace, patch)}"
        )
    return patch


def _require_synced(state: State, node: Node) -> None:
    if node.unsynced and state.is_gone(node):
        wanted = {each.name for each in node.disks}
        status: Object = {"diskStatus": {name: {} if name in wanted else None for name in sorted(node.unsynced)}}
        raise Refused(
            f"The disks of Longhorn Node {node.name} changed too late for it to read them, so it cannot be removed. "
            f"Next: {merge_command(state.namespace, 'nodes', node.name, {'status': status})} --subresource=status"
        )
    if node.unsynced:
        raise Refused(
            f"Longhorn has not read the changed disks of Node {node.name} yet. "
            f"Next: {kubectl(state.namespace, 'describe', 'nodes', node.name)}"
        )


def _managers(state: State) -> str:
    return f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER}"


def _edit(state: State, node: Node) -> str:
    return kubectl(state.namespace, "edit", "nodes", node.name)
