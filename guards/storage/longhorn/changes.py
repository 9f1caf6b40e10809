"""Changes to Longhorn's objects, as data: the step applies them, or prints them for a person.

A `Node` here is Longhorn's own object, which lists the disks of the Kubernetes Node with the same name. `old` is the
record of such a Node from before its machine was removed.
"""

import json
import shlex
from collections.abc import Iterable
from dataclasses import dataclass

from guards.kube.ports import Object
from guards.storage.longhorn.profile import GROUP
from guards.storage.longhorn.record import RecordedNode
from guards.storage.longhorn.state import INHERITED_ANNOTATION, Disk, Node, Replica, disk_path


@dataclass(frozen=True, slots=True)
class Patch:
    """A change to a Longhorn Node. `text` describes it for the log."""

    text: str
    node: Node
    operations: tuple[Object, ...]
    """A JSON patch. It starts with tests of the Node's UID, and of the UUID of each disk that it takes away."""


@dataclass(frozen=True, slots=True)
class Delete:
    """The deletion of a Longhorn Node or Replica. `text` describes it for the log."""

    text: str
    target: Node | Replica


Change = Patch | Delete

_UUID_PREFIX_LENGTH = 8


def kubectl_command(namespace: str, verb: str, plural: str, *words: str) -> str:
    return shlex.join(["kubectl", "-n", namespace, verb, f"{plural}.{GROUP}", *words])


def merge_patch_command(namespace: str, plural: str, name: str, patch: Object) -> str:
    patch_json = json.dumps(patch, separators=(",", ":"))
    return kubectl_command(namespace, "patch", plural, name, "--type=merge", "-p", patch_json)


def format_change(namespace: str, change: Change) -> str:
    """Return the kubectl command with which a person can make the change."""
    if isinstance(change, Delete):
        plural = "nodes" if isinstance(change.target, Node) else "replicas"
        return kubectl_command(namespace, "delete", plural, change.target.name, "--ignore-not-found")
    patch = json.dumps(change.operations, separators=(",", ":"))
    return kubectl_command(namespace, "patch", "nodes", change.node.name, "--type=json", "-p", patch)


def format_changes(namespace: str, changes: Iterable[Change]) -> str:
    return " && ".join(format_change(namespace, change) for change in changes)


def delete_replica(replica: Replica) -> Delete:
    return Delete(f"delete replica {replica.name} of volume {replica.volume_name} on disk {replica.disk_uuid}", replica)


def delete_node(node: Node) -> Delete:
    return Delete(f"delete Longhorn Node {node.name}", node)


def retire_node(node: Node) -> list[Change]:
    """Return the changes that remove a Longhorn Node. Scheduling must be disabled before it can be deleted."""
    return [disable_node(node), delete_node(node)]


def disable_node(node: Node) -> Patch:
    operations = [_set_op("/spec/allowScheduling", value=False)]
    return _guarded_patch(f"disable scheduling on Longhorn Node {node.name}", node, disks=(), operations=operations)


def disable_disks(node: Node, disks: list[Disk]) -> Patch:
    operations = [_set_op(f"{_disk_pointer(disk.name)}/allowScheduling", False) for disk in disks]
    return _guarded_patch(f"disable scheduling on {_describe_disks(node, disks)}", node, disks, operations)


def swap_disks(node: Node, disks: list[Disk], old: RecordedNode) -> Patch:
    """Replace disabled disks by new ones at their paths, in one patch, so that an interruption loses none.

    They need new names, because Longhorn remembers the UUID of each name.
    """
    operations: list[Object] = []
    for disk in disks:
        was_schedulable = old.disks_by_uuid[disk.uuid].schedulable
        spec = disk.spec | {"allowScheduling": was_schedulable, "evictionRequested": False}
        new_name = _unused_name(node, disk.uuid)
        operations.append({"op": "remove", "path": _disk_pointer(disk.name)})
        operations.append(_set_op(_disk_pointer(new_name), spec))
    return _guarded_patch(f"replace {_describe_disks(node, disks)}", node, disks, operations)


def inherit_disks(node: Node, old: RecordedNode) -> Patch:
    """Give a new Longhorn Node the disks, tags and scheduling of its predecessor. It keeps what it already has."""
    existing_by_path = {disk.path: disk for disk in node.disks}
    specs = {disk.name: disk.spec for disk in node.disks}
    for recorded in old.disks:
        if existing := existing_by_path.get(disk_path(recorded.spec)):  # such as the default disk, which Longhorn adds
            name = existing.name
            spec = _merge_disk_spec(existing, recorded.spec)
        else:
            name = _unused_name(node, recorded.uuid)
            spec = recorded.spec
        specs[name] = spec | {"allowScheduling": recorded.schedulable}

    operations = [
        _set_op("/metadata/annotations", {**node.annotations, INHERITED_ANNOTATION: old.uid}),
        _set_op("/spec/tags", sorted({*node.tags, *old.tags})),
        _set_op("/spec/allowScheduling", node.schedulable and old.schedulable),
        _set_op("/spec/disks", specs),
    ]
    text = f"give Longhorn Node {node.name} the disks and tags of {old.node}"
    return _guarded_patch(text, node, disks=(), operations=operations)


def _merge_disk_spec(existing: Disk, recorded_spec: Object) -> Object:
    """Return the disk's spec with the recorded settings on top. It keeps its path, and gets the tags of both."""
    tags = set(existing.tags)
    tags.update(recorded_spec.get("tags", ()))

    spec = existing.spec | recorded_spec
    spec["path"] = existing.spec["path"]
    spec["tags"] = sorted(tags)
    return spec


def _guarded_patch(text: str, node: Node, disks: Iterable[Disk], operations: list[Object]) -> Patch:
    """Return a patch that fails if the Node, or one of `disks`, has been replaced by another of the same name."""
    tests = [json_patch_test_op("/metadata/uid", node.uid)]
    for disk in disks:
        uuid_pointer = f"/status/diskStatus/{_escape_pointer(disk.name)}/diskUUID"
        tests.append(json_patch_test_op(uuid_pointer, disk.uuid))
    return Patch(text, node, (*tests, *operations))


def json_patch_test_op(path: str, value: str) -> Object:
    """Return the operation that makes a JSON patch fail unless the path has this value."""
    return {"op": "test", "path": path, "value": value}


def _set_op(path: str, value: object) -> Object:
    return {"op": "add", "path": path, "value": value}


def _disk_pointer(disk: str) -> str:
    return f"/spec/disks/{_escape_pointer(disk)}"


def _escape_pointer(key: str) -> str:
    """Escape a key for use in a JSON pointer (RFC 6901)."""
    return key.replace("~", "~0").replace("/", "~1")


def _unused_name(node: Node, old_uuid: str) -> str:
    """Return a disk name that the Node does not use, made from the UUID of the recorded disk."""
    name = f"disk-{old_uuid[:_UUID_PREFIX_LENGTH]}"
    # A disk that survived a move is already named after its own UUID.
    while any(disk.name == name for disk in node.disks):
        name += "-new"
    return name


def _describe_disks(node: Node, disks: list[Disk]) -> str:
    return f"the disks {', '.join(disk.path for disk in disks)} of Longhorn Node {node.name}"
