"""The rules that all storage systems share: when the copies on a removed machine may be discarded. No I/O.

To *discard* a copy is to make the storage system forget it, for example by purging a Ceph OSD. That cannot be undone,
so the Machine must be gone, its Node must have stopped, and any successor must be Ready. A grace period follows, in
which a disk that has survived after all can reappear. Each system then applies further rules of its own.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.shared.argo.hooks import DATA_ELSEWHERE_INPUT, GONE_AT_INPUT
from guards.shared.storage import Disks, StorageEntry
from guards.storage.receipt import Receipt


@dataclass(frozen=True, slots=True)
class NodeState:
    """The identity and the readiness of a Node in the workload cluster."""

    uid: str
    boot_id: str
    is_reporting: bool
    """Whether its kubelet reports, even if only that the Node is not Ready. Only a silent Node becomes Unknown."""
    ready_since: datetime | None  # None if the Node is not Ready


@dataclass(frozen=True, slots=True)
class ReplacementNodes:
    """The Nodes that now have the old machine's Node name and the successor's Node name.

    Both are the same Node if the successor has reused the name. Each is None if no Node has that name.
    """

    old: NodeState | None
    new: NodeState | None
    new_first_seen_at: datetime
    """When the step first saw `new` in this state. A later timestamp on it comes from a clock that is ahead."""


def may_discard_copies(entry: StorageEntry, values: Mapping[str, str]) -> bool:
    """Return whether the machine's copies that do not come back are discarded, instead of awaited.

    With `disks: kept`, that needs the user's word that the data exists elsewhere. It never happens after an in-place
    update, in which the machine is its own successor.
    """
    if values["successor"] == values["machine"]:
        return False
    return entry.disks is Disks.WIPED or bool(values.get(DATA_ELSEWHERE_INPUT))


def find_discard_objection(
    entry: StorageEntry, values: Mapping[str, str], receipt: Receipt, nodes: ReplacementNodes, now: datetime
) -> str:
    """Return why the recorded copies must not be discarded now. Empty if their system may decide.

    `values` are the inputs of the hook, and `receipt` is what was recorded about the machine before its removal.
    `now` is the time of the workload cluster's API server.
    """
    if not values.get(GONE_AT_INPUT):
        return f"Machine {receipt.machine} is not known to be gone"
    if _may_still_run(receipt, nodes.old, is_successor=values["successor_node"] == receipt.node):
        return f"Machine {receipt.machine} is gone, but its Node {receipt.node} still runs; shut its host down"

    grace_starts = datetime.fromisoformat(values[GONE_AT_INPUT])
    if values["successor"]:
        if nodes.new is None or nodes.new.ready_since is None:
            return f"the Node of the successor {values['successor']} is not Ready"
        grace_starts = max(grace_starts, nodes.new.ready_since)
    grace_starts = min(grace_starts, nodes.new_first_seen_at)  # a clock that is ahead must not prolong the wait

    grace_ends = grace_starts + timedelta(seconds=entry.grace_seconds)
    if now < grace_ends:
        return f"a disk that survived may return until {grace_ends:%H:%M:%S} UTC"
    return ""


def _may_still_run(receipt: Receipt, node: NodeState | None, *, is_successor: bool) -> bool:
    """Return whether the Node that now has the old name may be the old machine.

    `is_successor` says that the successor's Node has the same name as the old one.
    """
    if node is None or not node.is_reporting:
        return False

    is_new_object = node.uid != receipt.node_uid
    has_rebooted = bool(node.boot_id and receipt.boot_id) and node.boot_id != receipt.boot_id
    if is_successor:  # it can take over the Node object, so one sign of another machine is enough
        return not (is_new_object or has_rebooted)
    # The old host can reboot, and its kubelet can register a new Node object, so neither sign is enough alone.
    return not (is_new_object and has_rebooted)
