"""Which usable disks a successor has, and why it may lack some. No I/O."""

from collections.abc import Iterator

from guards.shared.remedies import Remedy, inspection, safe
from guards.storage.capacity import Capacity
from guards.storage.longhorn.changes import kubectl
from guards.storage.longhorn.profile import MANAGER
from guards.storage.longhorn.record import Recorded
from guards.storage.longhorn.state import State


def usable_capacity(state: State, old: Recorded, successor: str) -> Capacity:
    """Count the disks that take replicas: the successor's, and recorded ones that have moved to another Node."""
    found = sum(
        name == successor or disk.uuid in old.by_uuid for name in state.nodes for disk in state.usable_disks(name)
    )
    wanted = sum(old.schedulable and each.schedulable for each in old.disks)
    return Capacity(f"usable Longhorn disks on Node {successor}", found, wanted, tuple(_causes(state, successor)))


def _causes(state: State, name: str) -> Iterator[Remedy]:
    node, edit = state.nodes.get(name), kubectl(state.namespace, "edit", "nodes", name)
    if node is None or not state.is_live(node):
        managers = f"kubectl -n {state.namespace} get pods -o wide -l app={MANAGER}"
        yield inspection(f"find out why no Longhorn manager reports on Node {name}", managers)
        return
    if down := [f"{each.path} ({each.ready.reason or 'no status'})" for each in node.disks if not each.ready.true]:
        describe = kubectl(state.namespace, "describe", "nodes", name)
        yield inspection(f"mount or repair what is not Ready: {', '.join(down)}", describe)
    disabled = [each.path for each in node.disks if not each.schedulable] if node.schedulable else [f"Node {name}"]
    if disabled:
        yield safe(f"set allowScheduling for {', '.join(disabled)}", edit)
    yield safe("mount a disk that spec.disks lacks, and add it there", edit)
