"""What a storage step does in each phase of a rollout. The order is the same for Rook, Longhorn and the others.

- Before a machine, it records what the system keeps on the Node, such as a list of Ceph OSDs, and prepares the system
  for the Node's absence. The run passes the record, in a `Receipt`, to the step after the machine.
- After the machine, it discards the recorded copies if the disks were wiped, or else waits for them to return. If the
  user has said that the data exists elsewhere, it also discards those of kept disks that do not return. It then waits
  until the successor provides the same capacity. Whether it succeeds or is refused, it *releases* the system, which
  undoes a preparation such as Ceph's `noout` flag.
- After the rollout, it undoes whatever is still prepared.

One replacement can wipe several machines. If w-1 is replaced by w-4, which does not work and is replaced by w-5, the
copies of both w-1 and w-4 are discarded. What w-4 has left behind would otherwise keep w-5 from getting its disks.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from guards.kube.errors import KubeError
from guards.kube.fields import creation_time, get_list, get_metadata_map, get_str, get_time, require_str
from guards.shared.argo.hooks import DISCARDING_RUN_INPUT, Phase
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Risk, new_run_remedy
from guards.shared.storage import Disks
from guards.shared.stored import type_adapter
from guards.storage.capacity import find_capacity_shortage
from guards.storage.executor import FINAL_RELEASE_SECONDS, StorageExecutor
from guards.storage.profile import StorageProfile
from guards.storage.receipt import VERSION, Receipt, read_other_receipts, read_receipt, receipt_owner
from guards.storage.rules import NodeState, ReplacementNodes, find_discard_objection, may_discard_copies
from guards.storage.steps import (
    CopiesMissing,
    Refused,
    StepContext,
    StorageAction,
    StorageRecord,
    StorageSystem,
    find_node,
)
from guards.storage.volumes import ready_condition

_RESCAN_DELAY_SECONDS = 240.0
"""How long a system gets to find a successor's disks by itself, before the step makes it rescan them."""


@dataclass(frozen=True, slots=True)
class StepSequence:
    """One run of the step, for one phase and one machine."""

    phase: Phase
    context: StepContext
    system: StorageSystem
    profile: StorageProfile
    monotonic: Callable[[], float]

    def run(self, deadline: float) -> str:
        """Do the phase's work and return the hook's result. Raises Refused, at the latest soon after the deadline."""
        has_write_access = self.profile.steps[self.phase].needs_write_access
        executor = StorageExecutor(self.context, self.system, self.monotonic, has_write_access)
        if self.phase is Phase.BEFORE_MACHINE:
            return _run_before_machine(executor, deadline)
        if self.phase is Phase.AFTER_MACHINE:
            _run_after_machine(executor, self.profile, deadline)
        else:
            executor.release(record=None, deadline=deadline)
        return ""  # only the step before a machine has a result


def _run_before_machine(executor: StorageExecutor, deadline: float) -> str:
    """Record and prepare, and return the receipt as text. Raises Refused."""
    context = executor.context
    receipt = executor.retry(lambda: _make_receipt(context, executor.system), deadline)
    receipt_text = receipt.to_json()  # first, so that nothing is prepared if the run cannot store the receipt
    if receipt.record:
        with executor.release_if_refused(receipt.record):
            other_receipts = read_other_receipts(context.entry, context.hook_values)
            executor.for_machine(receipt, other_receipts).prepare(receipt.record, deadline)
    return receipt_text


def _make_receipt(context: StepContext, system: StorageSystem) -> Receipt:
    name = context.hook_values["node"]  # empty if the machine has no Node
    node = _read_node_state(context, name) or NodeState(uid="", boot_id="", is_reporting=False, ready_since=None)
    record = system.record(context) if name else {}
    context.log(f"recorded on Node {name or '(none)'}: {record or 'nothing'}")

    # Other receipts exist only if this machine has itself replaced one, and did not work.
    is_failed_successor = bool(read_other_receipts(context.entry, context.hook_values))
    owner = receipt_owner(context.entry, context.hook_values)
    return Receipt(
        version=VERSION,
        entry=owner.entry,
        cluster=owner.cluster,
        machine=owner.machine,
        node=owner.node,
        node_uid=node.uid,
        boot_id=node.boot_id,
        record=record,
        retried=is_failed_successor,
    )


def _run_after_machine(executor: StorageExecutor, profile: StorageProfile, deadline: float) -> None:
    """Run the step. Raises Refused if the storage has not recovered by the deadline."""
    context = executor.context
    with executor.release_if_refused(record=None):
        receipt = _require_receipt(context, profile)
    if not receipt.record:
        context.log(f"{context.entry.kind} kept nothing on {receipt.machine}")
        return

    with executor.release_if_refused(receipt.record):
        if may_discard_copies(context.entry, context.hook_values):
            _discard_lost_copies(executor, receipt, deadline)
        else:
            executor.retry(lambda: _require_return(executor, receipt), deadline)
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


def _require_return(executor: StorageExecutor, receipt: Receipt) -> None:
    """Raise Refused until the copies are back. If they may be lost, advise the run that discards them."""
    try:
        executor.system.await_return(executor.context, receipt.record)
    except CopiesMissing as missing:
        encoded_run = executor.context.hook_values.get(DISCARDING_RUN_INPUT)
        if not encoded_run:
            raise
        text = f"if a disk of {receipt.machine} is new or gone, and its data exists elsewhere, discard its copies"
        discard = new_run_remedy(type_adapter(AdvisedRun).validate_json(encoded_run), text=text, loss=Risk.DATA)
        raise Refused(missing.cause, remedies=(*missing.recoveries, discard)) from None


def _await_capacity(executor: StorageExecutor, record: StorageRecord, deadline: float) -> None:
    """Wait until the capacity is back. If that takes long, make the system look at the new disks once more."""
    rescan_at = min(deadline, executor.monotonic() + _RESCAN_DELAY_SECONDS)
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


def _discard_lost_copies(executor: StorageExecutor, receipt: Receipt, deadline: float) -> None:
    """Discard the copies that `receipt` lists, and those of every other machine that the replacement has wiped."""
    context = executor.context
    receipts = [receipt]
    for other in read_other_receipts(context.entry, context.hook_values):
        if other.machine != context.hook_values["successor"]:
            receipts.append(other)

    # The user's word about kept disks covers only the machine that it names.
    for removed in receipts if context.entry.disks is Disks.WIPED else [receipt]:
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
        old_node = _read_node_state(context, self._receipt.node)
        new_node = _read_node_state(context, context.hook_values["successor_node"])
        now = context.reader.now()
        first_seen_at = self._first_seen_at.setdefault(new_node, now)
        nodes = ReplacementNodes(old=old_node, new=new_node, new_first_seen_at=first_seen_at)
        if objection := find_discard_objection(context.entry, context.hook_values, self._receipt, nodes, now):
            raise Refused(objection)
        return self._executor.system.discard(context, record)


def _read_node_state(context: StepContext, name: str) -> NodeState | None:
    """Return the identity and the readiness of a Node, or None if it does not exist."""
    node = find_node(context, name)
    if node is None:
        return None

    ready = ready_condition(get_list(node, "status", "conditions"))
    status = get_str(ready, "status")
    # The kubelet's clock sets the transition, and may be behind.
    created_at = creation_time(node)
    transition_at = get_time(ready, "lastTransitionTime") or created_at
    since = max(created_at, transition_at)
    return NodeState(
        uid=require_str(node, "metadata", "uid"),
        boot_id=get_str(node, "status", "nodeInfo", "bootID"),
        is_reporting=status in ("True", "False"),
        ready_since=since if status == "True" else None,
    )
