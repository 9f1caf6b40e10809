"""Which usable disks a successor has, and why it may lack some. No I/O.

A replacement stays open until Longhorn has as many usable disks as were recorded on the old machine (see
`guards.storage.capacity`).
"""

from collections.abc import Iterator

from guards.shared.remedies import Remedy, inspection, safe
from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import kubectl
from guards.storage.longhorn.profile import MANAGER
from guards.storage.longhorn.record import Recorded
from guards.storage.longhorn.state import State


def usable_capacity(state: State, old: Recorded, successor: str) -> Capacity:
    """Count the disks that take replicas: the successor's, and recorded ones that have moved to another Node."""
    usable = 0
    for name in state.nodes:
        for disk in state.usable_disks(name):
            if name == successor or disk.uuid in old.by_uuid:
                usable += 1
    wanted = sum(disk.schedulable for disk in old.disks) if old.schedulable else 0
    return Capacity(f"usable Longhorn disks on Node {successor}", usable, wanted, tuple(_causes(state, successor)))


def _causes(state: State, name: str) -> Iterator[Remedy]:
    """Yield what to do about each likely cause of a missing disk on the Node `name`."""
    node = state.nodes.get(name)
    if node is None or not state.is_live(node):
        managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER}"
        yield inspection(f"find out why no Longhorn manager reports on Node {name}", managers)
        return
    if down := [f"{disk.path} ({disk.ready.reason or 'no status'})" for disk in node.disks if not disk.ready.true]:
        describe = kubectl(state.namespace, "describe", "nodes", name)
        yield inspection(f"mount or repair what is not Ready: {', '.join(down)}", describe)
    edit = kubectl(state.namespace, "edit", "nodes", name)
    if not node.schedulable:  # that disables all its disks
        yield safe(f"set allowScheduling for Node {name}", edit)
    elif disabled := [disk.path for disk in node.disks if not disk.schedulable]:
        yield safe(f"set allowScheduling for {', '.join(disabled)}", edit)
    yield safe("mount a disk that spec.disks lacks, and add it there", edit)
