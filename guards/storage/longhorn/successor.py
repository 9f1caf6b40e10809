"""Which usable disks a successor has, and why it may lack some. No I/O.

A replacement stays open until Longhorn has as many usable disks as were recorded on the old machine (see
`guards.storage.capacity`).
"""

from collections.abc import Iterator

from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import kubectl_command
from guards.storage.longhorn.profile import MANAGER_NAME
from guards.storage.longhorn.record import RecordedNode
from guards.storage.longhorn.state import LonghornState


def measure_capacity(state: LonghornState, old: RecordedNode, successor: str) -> Capacity:
    """Count the disks that take replicas: the successor's, and recorded ones that have moved to another Node."""
    usable_count = 0
    for node_name in state.nodes:
        for disk in state.usable_disks(node_name):
            if node_name == successor or disk.uuid in old.disks_by_uuid:
                usable_count += 1

    expected_count = sum(disk.schedulable for disk in old.disks) if old.schedulable else 0
    return Capacity(
        unit=f"usable Longhorn disks on Node {successor}",
        usable_count=usable_count,
        expected_count=expected_count,
        shortage_remedies=tuple(_shortage_remedies(state, successor)),
    )


def _shortage_remedies(state: LonghornState, node_name: str) -> Iterator[Remedy]:
    """Yield what to do about each likely cause of a missing disk on the Node `node_name`."""
    node = state.nodes.get(node_name)
    if node is None or not state.is_node_live(node):
        managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER_NAME}"
        yield inspection_remedy(f"find out why no Longhorn manager reports on Node {node_name}", managers)
        return

    unready_disks = [
        f"{disk.path} ({disk.ready_condition.reason or 'no status'})"
        for disk in node.disks
        if not disk.ready_condition.is_true
    ]
    if unready_disks:
        describe = kubectl_command(state.namespace, "describe", "nodes", node_name)
        yield inspection_remedy(f"mount or repair what is not Ready: {', '.join(unready_disks)}", describe)

    edit = kubectl_command(state.namespace, "edit", "nodes", node_name)
    if not node.schedulable:  # that disables all its disks
        yield safe_remedy(f"set allowScheduling for Node {node_name}", edit)
    elif disabled_paths := [disk.path for disk in node.disks if not disk.schedulable]:
        yield safe_remedy(f"set allowScheduling for {', '.join(disabled_paths)}", edit)
    yield safe_remedy("mount a disk that spec.disks lacks, and add it there", edit)
