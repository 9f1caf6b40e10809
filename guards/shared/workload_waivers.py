"""Match the waivers `workload/NAME`. The comparison, the survey and the node test all use `is_workload_waived`.

A name is `NAMESPACE/NAME`, or that of something that a Node has lost, such as `label/KEY`. If a workload is named after
its Node, a waiver can have `NODE` for that part, so that it fits every machine.
"""

import hashlib
import re
from collections.abc import Collection

from guards.shared.preconditions import is_waived

_NODE_PROPERTIES = ("label", "resource", "taint")
_CEPH_DAEMON = re.compile(r"rook-ceph-(mon|osd)-\w+")
"""A monitor or OSD of Rook. It has data, and its ID, such as `a` or `0`, equals a Node's name only by chance."""


def is_workload_waived(
    waivers: Collection[str], name: str, node_names: Collection[str] = (), *, may_name_a_former_node: bool = False
) -> bool:
    """Return whether a waiver accepts the loss of what has this name. `NODE` stands for any of `node_names`.

    Nothing remembers the name of a Node that is gone. So with `may_name_a_former_node`, `NODE` stands for any text.
    """
    if not waivers:
        return False
    if may_name_a_former_node:
        waivers = [waiver.replace("NODE", "*") for waiver in waivers]
    return any(is_waived(waivers, "workload", form) for form in (name, for_any_node(name, node_names)))


def for_any_node(name: str, node_names: Collection[str]) -> str:
    """Return the name to print in a waiver, which has `NODE` in place of these Nodes' names."""
    namespace, _, object_name = name.partition("/")
    if namespace in _NODE_PROPERTIES:
        return name
    return f"{namespace}/{without_node(object_name, *node_names)}"


def without_node(name: str, *node_names: str) -> str:
    """Return an object's name with `NODE` in place of these Nodes' names. No real name has capital letters."""
    if _CEPH_DAEMON.fullmatch(name):
        return name
    for node_name in sorted(filter(None, node_names), key=len, reverse=True):
        digest = hashlib.sha256(node_name.encode()).hexdigest()[:32]  # what Rook writes if the name would be too long
        name = re.sub(rf"(?<![^-.])({re.escape(node_name)}|{digest})(?![^-.])", "NODE", name)
    return name
