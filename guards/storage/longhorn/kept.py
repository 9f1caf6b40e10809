"""Whether the disks of a replaced machine are back, and the manual steps if not. Nothing here is applied.

With `disks: kept`, the successor should mount the old disks with their replicas. Longhorn recognizes each disk by a
UUID that is stored on it, and `old` has the UUIDs from before the removal. Without the user's word, the step
changes nothing, so each refusal contains the commands for a person to run.
"""

from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.storage.longhorn import changes
from guards.storage.longhorn.changes import Change, format_change, format_changes, kubectl_command
from guards.storage.longhorn.record import RecordedNode
from guards.storage.longhorn.state import LonghornState, Node, disk_path, is_block_device
from guards.storage.longhorn.wiped import has_inherited_disks, plan_node_removal, require_live_node
from guards.storage.steps import CopiesMissing, Refused


def require_disks_recovered(state: LonghornState, old: RecordedNode, successor: str) -> None:
    """Raise Refused until each recorded disk is Ready on some Node, or a person has removed it with its replicas."""
    if not old.disks:
        return
    missing_uuids = [uuid for uuid in old.disks_by_uuid if _is_missing(state, uuid)]
    if successor:  # a scale-down has none
        _require_inheritance(state, old, require_live_node(state, successor), missing_uuids)

    if missing_uuids:
        disks = ", ".join(f"{disk_path(old.disks_by_uuid[uuid].spec)} ({uuid})" for uuid in missing_uuids)
        cause = f"The Longhorn disks {disks} of {old.node} are not back"
        mount = safe_remedy(f"mount the disks of {old.node} at their old paths")
        raise _missing_disks_refusal(state, missing_uuids, cause, mount, _removal_remedy(state, old, missing_uuids))

    if plan_node_removal(state, old):
        command = format_changes(state.namespace, changes.retire_node(state.nodes[old.node]))
        remove = safe_remedy(f"remove Longhorn Node {old.node}", command)
        raise Refused(f"The disks of Longhorn Node {old.node} have moved, and it is left over", remedies=[remove])


def _require_inheritance(state: LonghornState, old: RecordedNode, node: Node, missing_uuids: list[str]) -> None:
    """Raise Refused if the successor's Longhorn Node must still be given the recorded disks or tags.

    Longhorn finds the default disk under a new Node name by itself, but not the other disks, nor any tags.
    """
    if has_inherited_disks(node, old):
        return
    if missing_uuids or _lacks_tags(node, old):
        inherit_command = format_change(state.namespace, changes.inherit_disks(node, old))
        cause = f"The Longhorn disks and tags of {old.node} must move to its successor {node.name}"
        warning = _formatting_warning(old)
        text = f"mount the disks at their old paths{warning}, and register them"
        inherit = Remedy(text, inherit_command) if warning else safe_remedy(text, inherit_command)
        raise _missing_disks_refusal(state, missing_uuids, cause, inherit)


def _missing_disks_refusal(
    state: LonghornState, missing_uuids: list[str], cause: str, recovery: Remedy, by_hand: Remedy | None = None
) -> Refused:
    """Return the refusal. It offers to discard the disks' replicas only if disks are missing, and have no last one."""
    lost_replicas = [replica for replica in state.replicas if replica.disk_uuid in missing_uuids]
    if volumes := state.volumes_without_copy(lost_replicas):
        warning = f"they have the last replicas of the volumes {', '.join(volumes)}, so do not remove them"
        return Refused(f"{cause}; {warning}", remedies=[recovery])
    return CopiesMissing(cause, recovery, by_hand=by_hand) if missing_uuids else Refused(cause, remedies=[recovery])


def _is_missing(state: LonghornState, uuid: str) -> bool:
    """Return whether a disk is Ready nowhere, although a Node or a replica still refers to it."""
    if state.nodes_serving_disk(uuid):
        return False
    return bool(state.locate_disk(uuid)) or any(replica.disk_uuid == uuid for replica in state.replicas)


def _lacks_tags(node: Node, old: RecordedNode) -> bool:
    """Return whether the Node, or one of the recorded disks, lacks a tag that it had before the removal."""
    if not set(old.tags).issubset(node.tags):
        return True
    tags_by_uuid = {disk.uuid: disk.tags for disk in node.disks}
    for disk in old.disks:
        recorded_tags = set(disk.spec.get("tags", ()))
        if not recorded_tags.issubset(tags_by_uuid.get(disk.uuid, ())):
            return True
    return False


def _removal_remedy(state: LonghornState, old: RecordedNode, missing_uuids: list[str]) -> Remedy:
    """Return the manual steps for disks that never come back."""
    removals: list[Change] = []
    for node in state.nodes.values():
        disks = [disk for disk in node.disks if disk.uuid in missing_uuids]
        if not disks:
            continue
        if state.is_node_deleted(node):
            removals += changes.retire_node(node)
        else:
            removals += [changes.disable_disks(node, disks), changes.swap_disks(node, disks, old)]

    selector = f"longhorndiskuuid in ({','.join(missing_uuids)})"
    steps = [kubectl_command(state.namespace, "delete", "replicas", "-l", selector)]
    steps += [format_change(state.namespace, change) for change in removals]
    text = f"if the disks of {old.node} are lost, have Longhorn rebuild their replicas{_formatting_warning(old)}"
    return Remedy(text, " && ".join(steps))


def _formatting_warning(old: RecordedNode) -> str:
    """Return a parenthesis that warns of Longhorn formatting block devices, or "" if none were recorded."""
    devices = [disk_path(disk.spec) for disk in old.disks if is_block_device(disk.spec)]
    if not devices:
        return ""
    return f" (Longhorn formats any other device that it finds at {', '.join(devices)})"
