"""Whether the disks of a replaced machine are back, and the manual steps if not. Nothing here is applied."""

from guards.storage.longhorn import changes
from guards.storage.longhorn.changes import Change, command, commands, kubectl
from guards.storage.longhorn.record import Recorded
from guards.storage.longhorn.state import State, is_block, path_of
from guards.storage.longhorn.wiped import has_inherited, live_node, retirement
from guards.storage.steps import Refused


def require_return(state: State, old: Recorded, successor: str) -> None:
    """Raise Refused until each recorded disk is Ready on some Node, or a person has removed it with its replicas."""
    if not old.disks:
        return
    missing = [uuid for uuid in old.by_uuid if _is_missed(state, uuid)]
    node = live_node(state, successor) if successor else None
    # Longhorn finds the default disk under a new Node name by itself, but not the other disks, nor any tags.
    if node and not has_inherited(node, old) and (missing or _lacks_tags(state, old, successor)):
        raise Refused(
            f"The Longhorn disks and tags of {old.node} must move to its successor {node.name}. Next: mount the disks "
            f"at their old paths{_formats(old)}, and run: {commands(state.namespace, [changes.inherit(node, old)])}"
        )
    if missing:
        disks = ", ".join(f"{path_of(old.by_uuid[uuid].spec)} ({uuid})" for uuid in missing)
        raise Refused(
            f"The Longhorn disks {disks} of {old.node} are not back. Next: mount them at their old paths. "
            + _if_lost(state, old, missing)
        )
    if retirement(state, old):
        raise Refused(
            f"The disks of Longhorn Node {old.node} have moved, and it is left over. Next: "
            + commands(state.namespace, changes.retire(state.nodes[old.node]))
        )


def _is_missed(state: State, uuid: str) -> bool:
    return not state.serving(uuid) and bool(state.holders(uuid) or any(each.disk == uuid for each in state.replicas))


def _lacks_tags(state: State, old: Recorded, successor: str) -> bool:
    node = state.nodes[successor]
    tags = {each.uuid: each.spec.get("tags") or () for each in node.disks}
    pairs = [(old.tags, node.tags), *((each.spec.get("tags", ()), tags.get(each.uuid, ())) for each in old.disks)]
    return any(set(before) - set(now) for before, now in pairs)


def _if_lost(state: State, old: Recorded, missing: list[str]) -> str:
    lost = [each for each in state.replicas if each.disk in missing]
    if volumes := state.without_copy(lost):
        return f"They have the last replicas of the volumes {', '.join(volumes)}: do not remove them"
    steps: list[Change] = []
    for node in state.nodes.values():
        if not (disks := [each for each in node.disks if each.uuid in missing]):
            continue
        if state.is_gone(node):
            steps += changes.retire(node)
        else:
            steps += [changes.disable_disks(node, disks), changes.swap_disks(node, disks, old)]
    replicas = kubectl(state.namespace, "delete", "replicas", "-l", f"longhorndiskuuid in ({','.join(missing)})")
    typed = " && ".join([replicas, *(command(state.namespace, each) for each in steps)])
    return f"If they are lost, have Longhorn rebuild their replicas{_formats(old)}: {typed}"


def _formats(old: Recorded) -> str:
    devices = [path_of(each.spec) for each in old.disks if is_block(each.spec)]
    return f" (Longhorn formats any other device that it finds at {', '.join(devices)})" if devices else ""
