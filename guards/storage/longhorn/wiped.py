"""Decide the next changes to Longhorn after a machine with wiped disks was replaced. No I/O.

Longhorn identifies a disk by a UUID that is stored on it, and refuses to use a disk that has lost its UUID. The cleanup
has three stages, and each call returns the changes of the first unfinished one:

1. The successor's Longhorn Node *inherits* the disk paths and tags of its predecessor.
2. The replicas on the wiped disks are deleted, if their volumes have a healthy replica elsewhere.
3. The wiped disks are registered as new ones, or the old Longhorn Node is deleted if its name is gone.

Inheriting comes first, because only then can a disk that survived show its UUID under a new Node name.

`recorded` is the Longhorn Node as it was before the machine's removal. `Refused` means that it is not yet safe to
go on.

A *Longhorn Node* is Longhorn's own object for the Kubernetes Node of the same name, and can outlast it. Its status is
written by the *manager*, Longhorn's pod on that Node. It is *live* if it is Ready and its status is current, and *gone*
if both Longhorn and Kubernetes say that the Kubernetes Node was deleted. A disk is *dead* if it is wiped or gone.
"""

from collections.abc import Iterable

from guards.kube.ports import Object
from guards.shared.messages.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.longhorn import changes
from guards.storage.longhorn.changes import (
    Change,
    Patch,
    format_change,
    format_changes,
    kubectl_command,
    merge_patch_command,
)
from guards.storage.longhorn.profile import MANAGER_NAME, SINGLE_REPLICA_DOCS
from guards.storage.longhorn.record import RecordedNode
from guards.storage.longhorn.state import (
    INHERITED_ANNOTATION,
    MANAGER_SETTLE_TIME,
    LonghornState,
    Node,
    Replica,
    disk_path,
    is_block_device,
)
from guards.storage.steps import Refused


def plan_next_changes(state: LonghornState, recorded: RecordedNode, successor_name: str) -> list[Change]:
    """Return the changes of the first unfinished stage, or none once all is done. Raise Refused to wait.

    `successor_name` is the name of the successor's Node, or empty if no Node is to inherit, as after a scale-down.
    """
    if successor_name:
        inheritance = _plan_inheritance(state, recorded, require_live_node(state, successor_name))
        if inheritance:
            return [inheritance]

    dead_uuids = {uuid for uuid in recorded.disks_by_uuid if _is_disk_dead(state, uuid)}
    if deletions := _plan_replica_deletions(state, dead_uuids):
        return deletions
    if replacement := _plan_disk_replacement(state, recorded, dead_uuids):
        return replacement
    return plan_node_removal(state, recorded)


def require_live_node(state: LonghornState, name: str) -> Node:
    """Return a Longhorn Node. Raise Refused unless its status is current."""
    node = state.nodes.get(name)
    if node is None or not state.is_node_live(node):
        raise Refused(
            f"Longhorn has no current status of Node {name}: its kubelet must be running, and its manager must have "
            f"been Ready for {MANAGER_SETTLE_TIME.seconds}s",
            remedies=[inspection_remedy("check Longhorn's managers", _list_managers_command(state))],
        )
    return node


def has_inherited_disks(node: Node, recorded: RecordedNode) -> bool:
    """Return whether this is the recorded Longhorn Node itself, or has already been given its disks and tags."""
    return recorded.uid in (node.uid, node.annotations.get(INHERITED_ANNOTATION))


def _plan_inheritance(state: LonghornState, recorded: RecordedNode, node: Node) -> Patch | None:
    """Return the patch that gives the successor the recorded disks, or None once Longhorn has read them all."""
    _require_synced(state, node)
    if not has_inherited_disks(node, recorded):
        existing_paths = {disk.path for disk in node.disks}
        added_specs = (disk.spec for disk in recorded.disks if disk_path(disk.spec) not in existing_paths)
        patch = changes.inherit_disks(node, recorded)
        _require_safe_formatting(state, patch, added_specs)
        return patch

    recorded_paths = {disk_path(disk.spec) for disk in recorded.disks}
    for disk in node.disks:
        if disk.path in recorded_paths and not disk.uuid:  # it may yet turn out to be a disk that survived
            raise Refused(
                f"Longhorn cannot read disk {disk.path} of Node {node.name}: "
                f"{disk.ready_condition.message or 'no status yet'}",
                remedies=[
                    safe_remedy(f"mount {disk.path} on Node {node.name}, or change it", _edit_command(state, node))
                ],
            )
    return None


def _is_disk_dead(state: LonghornState, uuid: str) -> bool:
    """Return True if the disk is wiped or gone, and False if it has survived. Raise Refused if that is uncertain."""
    if state.nodes_serving_disk(uuid):
        return False
    for node, disk in state.locate_disk(uuid):
        if state.is_node_deleted(node):  # no manager is left there to report the disk as wiped
            continue
        require_live_node(state, node.name)
        if not disk.is_wiped:
            raise Refused(
                f"Disk {disk.path} ({uuid}) of Longhorn Node {node.name} is neither back nor reported as wiped: "
                f"{disk.ready_condition.message or 'no status'}",
                remedies=[
                    safe_remedy(f"mount {disk.path} on Node {node.name}"),
                    Remedy(f"if its data exists elsewhere, remove disk {disk.path}", _edit_command(state, node)),
                ],
            )
    return True


def _plan_replica_deletions(state: LonghornState, dead_uuids: set[str]) -> list[Change]:
    """Return the deletions of the replicas on these disks. Raise Refused if one may be alive or needed."""
    lost_replicas = [replica for replica in state.replicas if replica.disk_uuid in dead_uuids]
    to_delete = [replica for replica in lost_replicas if not replica.is_deleting]
    if running := [replica.name for replica in to_delete if replica.running]:
        raise Refused(
            f"Longhorn reports the replicas {', '.join(running)} as running, although their disk is gone",
            remedies=[_describe_remedy(state, "replicas", *running)],
        )

    if volumes := state.volumes_without_copy(to_delete):
        cause = f"No healthy replica on a Ready disk is left of the Longhorn volumes {', '.join(volumes)}"
        list_replicas = kubectl_command(state.namespace, "get", "replicas")
        rescue = inspection_remedy("bring back a Node or disk that has one", list_replicas)
        restore = Remedy(f"if none comes back, delete {', '.join(volumes)}, and restore their backups")
        raise Refused(cause, remedies=(rescue, *_recreate_database_remedies(state, to_delete), restore))

    if lost_replicas and not to_delete:  # the next stage removes their disks, which must be empty by then
        names = [replica.name for replica in lost_replicas]
        raise Refused(
            f"Longhorn is still deleting the replicas {', '.join(names)}",
            remedies=[_describe_remedy(state, "replicas", *names)],
        )
    return [changes.delete_replica(replica) for replica in to_delete]


def _recreate_database_remedies(state: LonghornState, lost_replicas: list[Replica]) -> list[Remedy]:
    """Return the remedy for a lost volume with a single replica, which a database may be able to recreate.

    Longhorn refuses to delete a volume's only replica, and to remove its disk. So the volume itself must go.
    """
    for replica in lost_replicas:
        volume = state.volumes.get(replica.volume_name)
        if volume is None or not state.volumes_without_copy([replica]):
            continue
        if volume.desired_replica_count == 1 and volume.claim_name:
            condition = f"if {volume.claim_name} is of a database with a Ready primary elsewhere"
            destroy = f"kubectl cnpg destroy -n {volume.claim_name.partition('/')[0]} CLUSTER INSTANCE"
            return [Remedy(f"{condition}, destroy its instance ({SINGLE_REPLICA_DOCS})", destroy)]
    return []


def _plan_disk_replacement(state: LonghornState, recorded: RecordedNode, dead_uuids: set[str]) -> list[Change]:
    """Return the next change that replaces these disks by empty ones."""
    for node in state.nodes.values():
        if state.is_node_deleted(node):  # `plan_node_removal` deletes it with its disks
            continue
        dead_disks = [disk for disk in node.disks if disk.uuid in dead_uuids]
        if not dead_disks:
            continue

        _require_synced(state, node)
        if any(disk.schedulable for disk in dead_disks):  # Longhorn removes only a disabled disk
            return [changes.disable_disks(node, dead_disks)]
        swap = changes.swap_disks(node, dead_disks, recorded)
        _require_safe_formatting(state, swap, [disk.spec for disk in dead_disks])
        return [swap]
    return []


def plan_node_removal(state: LonghornState, recorded: RecordedNode) -> list[Change]:
    """Return the next change that removes the recorded Longhorn Node, if its Kubernetes Node is gone."""
    node = state.nodes.get(recorded.node)
    if node is None or node.uid != recorded.uid or node.name in state.kubernetes_node_names:
        return []
    if not state.is_node_deleted(node):
        raise Refused(
            f"Longhorn has not noticed that Node {node.name} is gone",
            remedies=[inspection_remedy("check Longhorn's managers", _list_managers_command(state))],
        )
    _require_synced(state, node)

    unrecorded_disks = [disk.path for disk in node.disks if disk.uuid and disk.uuid not in recorded.disks_by_uuid]
    replica_names = [replica.name for replica in state.replicas if replica.node_name == node.name]
    if unrecorded_disks or replica_names:
        raise Refused(
            f"Longhorn Node {node.name} is gone, but still has {', '.join(unrecorded_disks + replica_names)}",
            remedies=[
                Remedy(
                    f"if their data exists elsewhere, delete the replicas of Node {node.name}, and remove it",
                    format_changes(state.namespace, changes.retire_node(node)),
                )
            ],
        )

    # Longhorn tries to delete such a Node by itself, but gives up once its own webhook has refused three times.
    if node.schedulable:  # only a disabled Node can be deleted
        return [changes.disable_node(node)]
    return [changes.delete_node(node)]


def _require_safe_formatting(state: LonghornState, patch: Patch, added_specs: Iterable[Object]) -> None:
    """Raise Refused if the patch could make Longhorn format the wrong device.

    Longhorn formats each block device that it is given. A path such as /dev/sdb may name another disk on the
    successor, so a person must check it first.
    """
    devices = [disk_path(spec) for spec in added_specs if is_block_device(spec)]
    ambiguous = [path for path in devices if not path.startswith("/dev/disk/by-id/")]
    if ambiguous:
        raise Refused(
            f"Longhorn would format {', '.join(ambiguous)} on Node {patch.node.name}, "
            "and only a path in /dev/disk/by-id identifies a device",
            remedies=[
                Remedy(
                    f"check or correct the path, and add the disk to Node {patch.node.name}, which formats it",
                    format_change(state.namespace, patch),
                )
            ],
        )


def _require_synced(state: LonghornState, node: Node) -> None:
    """Raise Refused while the Node's spec and status list different disks, because Longhorn then rejects changes."""
    if not node.unsynced_disk_names:
        return
    if state.is_node_deleted(node):
        raise Refused(
            f"The disks of Longhorn Node {node.name} changed too late for it to read them, so it cannot be removed",
            remedies=[
                safe_remedy(f"update the status of Longhorn Node {node.name}", _sync_status_command(state, node))
            ],
        )
    raise Refused(
        f"Longhorn has not read the changed disks of Node {node.name} yet",
        remedies=[_describe_remedy(state, "nodes", node.name)],
    )


def _describe_remedy(state: LonghornState, plural: str, *names: str) -> Remedy:
    return inspection_remedy(f"check {', '.join(names)}", kubectl_command(state.namespace, "describe", plural, *names))


def _sync_status_command(state: LonghornState, node: Node) -> str:
    """Return the command that makes the status list the disks of the spec, for a Node without a manager to do so."""
    names_in_spec = {disk.name for disk in node.disks}
    disk_status: Object = {}
    for name in sorted(node.unsynced_disk_names):
        disk_status[name] = {} if name in names_in_spec else None  # in a merge patch, null removes the key
    command = merge_patch_command(state.namespace, "nodes", node.name, {"status": {"diskStatus": disk_status}})
    return f"{command} --subresource=status"


def _list_managers_command(state: LonghornState) -> str:
    return f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER_NAME}"


def _edit_command(state: LonghornState, node: Node) -> str:
    return kubectl_command(state.namespace, "edit", "nodes", node.name)
