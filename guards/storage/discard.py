"""Make a storage system forget the copies on wiped disks, for example by purging Ceph OSDs.

One replacement can wipe several machines. If w-1 is replaced by w-4, which does not work and is replaced by w-5, the
copies of both w-1 and w-4 are discarded. What w-4 has left behind would otherwise keep w-5 from getting its disks.
"""

from datetime import datetime

from guards.storage.executor import StorageExecutor
from guards.storage.node_state import read_node_state
from guards.storage.receipt import Receipt, read_other_receipts
from guards.storage.rules import NodeState, ReplacementNodes, find_discard_objection
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord


def discard_wiped_copies(executor: StorageExecutor, receipt: Receipt, deadline: float) -> None:
    """Discard the copies that `receipt` lists, and those of every other machine that the replacement has removed."""
    context = executor.context
    receipts = [receipt]
    for other in read_other_receipts(context.entry, context.hook_values):
        if other.machine != context.hook_values["successor"]:
            receipts.append(other)

    for removed in receipts:
        cleanup = _MachineCleanup(executor.for_machine(removed, receipts), removed)
        executor.retry(cleanup.attempt, deadline)


class _MachineCleanup:
    """Discards the copies of one machine, over as many attempts as that takes."""

    def __init__(self, executor: StorageExecutor, receipt: Receipt) -> None:
        self._executor = executor
        self._receipt = receipt
        self._first_seen_at: dict[NodeState | None, datetime] = {}  # for each state of the successor's Node

    def attempt(self) -> None:
        """Discard what is left. Raises Refused until an attempt finds nothing left."""
        applied = self._executor.apply(self._plan, self._receipt.record)
        if applied:  # the next attempt reads the system again, to see whether the actions worked and more are left
            raise Refused(f"not yet confirmed: {applied[-1].description}")

    def _plan(self, context: StepContext, record: StorageRecord) -> list[StorageAction]:
        """Return the system's remaining actions. Raises Refused while the old disks may still come back."""
        old_node = read_node_state(context, self._receipt.node)
        new_node = read_node_state(context, context.hook_values["successor_node"])
        now = context.reader.now()
        first_seen_at = self._first_seen_at.setdefault(new_node, now)
        nodes = ReplacementNodes(old=old_node, new=new_node, new_first_seen_at=first_seen_at)
        if objection := find_discard_objection(context.entry, context.hook_values, self._receipt, nodes, now):
            raise Refused(objection)
        return self._executor.system.discard(context, record)
