"""The rules that all storage systems share: when the copies on a removed machine may be discarded. No I/O."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.shared.hooks import GONE_AT
from guards.shared.storage import Disks, Entry
from guards.storage.receipt import Receipt


@dataclass(frozen=True, slots=True)
class NodeState:
    uid: str
    boot_id: str
    ready_since: datetime | None
    """None if the Node is not Ready."""


def may_return(entry: Entry, values: Mapping[str, str]) -> bool:
    """Return whether the machine's disks are expected back, so that nothing is ever discarded."""
    return entry.disks is not Disks.WIPED or values["successor"] == values["machine"]


def objection(
    entry: Entry, values: Mapping[str, str], receipt: Receipt, nodes: Mapping[str, NodeState | None], now: datetime
) -> str:
    """Return why the recorded copies must not be discarded now. Empty if their system may decide.

    `nodes` has the old and the new Node by name. `now` is the time of the workload cluster's API server.
    """
    if not values.get(GONE_AT):
        return f"Machine {receipt.machine} is not known to be gone"
    if _still_runs(receipt, nodes.get(receipt.node), is_successor=values["successor_node"] == receipt.node):
        return f"Machine {receipt.machine} is gone, but its Node {receipt.node} is still Ready; shut its host down"
    since = datetime.fromisoformat(values[GONE_AT])
    if values["successor"]:
        new = nodes.get(values["successor_node"])
        if new is None or new.ready_since is None:
            return f"the Node of the successor {values['successor']} is not Ready"
        since = max(since, new.ready_since)
    if now < (end := since + timedelta(seconds=entry.grace_seconds)):
        return f"a disk that survived may return until {end:%H:%M:%S} UTC"
    return ""


def _still_runs(receipt: Receipt, node: NodeState | None, *, is_successor: bool) -> bool:
    """Return whether the Node that now has the old name may be the old machine.

    A successor can take over the Node object, and a kubelet that still runs can register a new one.
    """
    if node is None or node.ready_since is None:
        return False
    new_object = node.uid != receipt.node_uid
    rebooted = bool(node.boot_id and receipt.boot_id) and node.boot_id != receipt.boot_id
    return not (new_object or rebooted) if is_successor else not (new_object and rebooted)
