"""The storage step after a machine was replaced.

The step before the machine has listed its copies of data in a `Receipt`. This step discards them if the disks were
wiped, or else waits for them to return. It then waits until the successor provides the same capacity. Whether it
succeeds or is refused, it releases the storage system, which undoes a preparation such as Ceph's `noout` flag.
"""

from guards.kube.errors import KubeError
from guards.kube.fields import get_metadata_map
from guards.storage.capacity import find_capacity_shortage
from guards.storage.discard import discard_wiped_copies
from guards.storage.executor import FINAL_RELEASE_SECONDS, StorageExecutor
from guards.storage.profile import StorageProfile
from guards.storage.receipt import Receipt, read_receipt
from guards.storage.rules import expects_disks_back
from guards.storage.steps import (
    Refused,
    StepContext,
    StorageRecord,
    find_node,
)

RESCAN_DELAY_SECONDS = 240.0
"""How long a system gets to find a successor's disks by itself, before the step makes it rescan them."""


def run_after_machine(executor: StorageExecutor, profile: StorageProfile, deadline: float) -> None:
    """Run the step. Raises Refused if the storage has not recovered by the deadline."""
    context = executor.context
    with executor.release_if_refused(record=None):
        receipt = _require_receipt(context, profile)
    if not receipt.record:
        context.log(f"{context.entry.kind} kept nothing on {receipt.machine}")
        return

    with executor.release_if_refused(receipt.record):
        if expects_disks_back(context.entry, context.hook_values):
            executor.retry(lambda: executor.system.await_return(context, receipt.record), deadline)
        else:
            discard_wiped_copies(executor, receipt, deadline)
        # If this machine was itself a failed successor, the step of the original machine waits for the capacity.
        if context.hook_values["successor"] and not receipt.retried:
            _await_capacity(executor, receipt.record, deadline)

    # Leave time to undo the preparation, even if the waits have used up the deadline.
    release_deadline = max(deadline, executor.monotonic() + FINAL_RELEASE_SECONDS)
    executor.release(receipt.record, release_deadline)


def _require_receipt(context: StepContext, profile: StorageProfile) -> Receipt:
    try:
        return read_receipt(context.entry, context.hook_values)
    except Refused as refusal:
        manual_steps = profile.manual_cleanup_message or "see docs/storage.md"
        raise Refused(f"{refusal}; nothing was discarded. By hand: {manual_steps}") from refusal


def _await_capacity(executor: StorageExecutor, record: StorageRecord, deadline: float) -> None:
    """Wait until the capacity is back. If that takes long, make the system look at the new disks once more."""
    rescan_at = min(deadline, executor.monotonic() + RESCAN_DELAY_SECONDS)
    try:
        executor.retry(lambda: _require_capacity(executor, record), rescan_at)
    except Refused as refusal:
        if refusal.is_final:
            raise
        _rescan_disks(executor, record)
        executor.retry(lambda: _require_capacity(executor, record), deadline)


def _rescan_disks(executor: StorageExecutor, record: StorageRecord) -> None:
    """Make the system rescan the new disks. A failure is only logged, because the capacity may still come."""
    try:
        executor.apply(executor.system.plan_disk_rescan, record)
    except (Refused, KubeError) as error:
        executor.context.log(f"not done: {error}")


def _require_capacity(executor: StorageExecutor, record: StorageRecord) -> None:
    context = executor.context
    capacities = executor.system.capacity(context, record)
    successor_node = find_node(context, context.hook_values["successor_node"]) or {}
    annotations = get_metadata_map(successor_node, "annotations")
    if shortage := find_capacity_shortage(context.entry, context.hook_values, capacities, annotations):
        raise Refused(shortage.cause, remedies=shortage.remedies)
