"""The storage step: it calls a system's functions in the order, and under the rules, that all systems share.

- Before a machine, it records what the system keeps on the Node, prepares the system, and returns a `Receipt`.
- After the machine, it discards the recorded copies if the disks were wiped, or else waits for them to return. It then
  waits until the successor provides the same capacity, and *releases* the system, which undoes the preparation.
- After the rollout, it releases whatever is still prepared.

A function that cannot proceed yet raises Refused, and is retried until the deadline.

A *system* is a storage system such as Rook or Longhorn. A *record* here is its own description of what it keeps on a
Node, such as a list of Ceph OSDs, and not the entry in the RolloutPermit. Each phase is a separate call of a hook, so
the run stores the receipt, which contains the record, and passes it to the call after the machine.

One replacement can have several receipts. Suppose that w-1 is replaced by w-4, which does not work and is replaced by
w-5. The receipt of w-4 is marked as `retried`. With wiped disks, the copies of both w-1 and w-4 are discarded, and w-5
must provide the capacity of w-1.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import TypeVar

from guards.kube.errors import KubeError
from guards.kube.fields import creation_time, get_list, get_metadata_map, get_str, get_time, require_str
from guards.shared.hooks import Phase
from guards.storage.capacity import find_capacity_shortage
from guards.storage.conditions import ready_condition
from guards.storage.profile import StorageProfile
from guards.storage.receipt import VERSION, Receipt, read_other_receipts, read_receipt, receipt_owner
from guards.storage.retry import retry
from guards.storage.rules import NodeState, ReplacementNodes, expects_disks_back, find_discard_objection
from guards.storage.steps import (
    MAX_EVIDENCE_AGE_SECONDS,
    Refused,
    StepContext,
    StorageAction,
    StorageRecord,
    StorageSystem,
    find_node,
)

T = TypeVar("T")

FINAL_RELEASE_SECONDS = 30.0
"""For how many seconds a step that has failed tries to undo what was prepared."""
PROMPT_DELAY_SECONDS = 240.0
"""For how many seconds a system may use a successor's disks by itself, before the step prompts it."""


@dataclass(frozen=True, slots=True)
class StepSequence:
    """One run of the step, for one phase and one machine."""

    phase: Phase
    context: StepContext
    """The inputs of this call: the `entry` under `storage`, the hook's `values`, API clients, and the log."""
    system: StorageSystem
    profile: StorageProfile
    monotonic: Callable[[], float]

    def run(self, deadline: float) -> str:
        """Do the phase's work and return the hook's result. Raises Refused, at the latest soon after the deadline."""
        if self.phase is Phase.BEFORE_MACHINE:
            return self._run_before_machine(deadline)
        if self.phase is Phase.AFTER_MACHINE:
            self._run_after_machine(deadline)
        else:
            self._release(record=None, deadline=deadline)
        return ""

    def _run_before_machine(self, deadline: float) -> str:
        """Record what the system keeps on the machine, prepare the system, and return the receipt's text."""
        receipt = self._retry(self._make_receipt, deadline)
        result = receipt.to_json()  # first, so that nothing is prepared if the run cannot store the receipt
        if not receipt.record:
            return result

        try:
            other_receipts = read_other_receipts(self.context.entry, self.context.hook_values)
            step = self._for_machine(receipt, other_receipts)
            self._retry(lambda: step._apply_actions(self.system.prepare, receipt.record), deadline)
        except Refused as refusal:
            raise self._release_after_refusal(refusal, receipt.record) from None
        return result

    def _make_receipt(self) -> Receipt:
        name = self.context.hook_values["node"]  # empty if the machine has no Node
        node = self._read_node(name) or NodeState(uid="", boot_id="", is_reporting=False, ready_since=None)
        record = self.system.record(self.context) if name else {}
        self.context.log(f"recorded on Node {name or '(none)'}: {record or 'nothing'}")

        retried = bool(read_other_receipts(self.context.entry, self.context.hook_values))
        owner = receipt_owner(self.context.entry, self.context.hook_values)
        return Receipt(
            version=VERSION,
            entry=owner.entry,
            cluster=owner.cluster,
            machine=owner.machine,
            node=owner.node,
            node_uid=node.uid,
            boot_id=node.boot_id,
            record=record,
            retried=retried,
        )

    def _run_after_machine(self, deadline: float) -> None:
        """Discard or await the recorded copies, wait for the successor's capacity, and undo the preparation."""
        entry, values = self.context.entry, self.context.hook_values
        try:
            receipt = read_receipt(entry, values)
        except Refused as refusal:
            manual_steps = self.profile.manual_cleanup_message or "see docs/storage.md"
            with_advice = Refused(f"{refusal}; nothing was discarded. By hand: {manual_steps}")
            raise self._release_after_refusal(with_advice, record=None) from refusal
        if not receipt.record:
            self.context.log(f"{entry.kind} kept nothing on {receipt.machine}")
            return

        try:
            if expects_disks_back(entry, values):
                self._retry(partial(self.system.await_return, self.context, receipt.record), deadline)
            else:
                self._discard_all(receipt, deadline)
            # If this machine was itself a failed successor, the step of the original machine waits for the capacity.
            if values["successor"] and not receipt.retried:
                self._await_capacity(receipt.record, deadline)
        except Refused as refusal:
            raise self._release_after_refusal(refusal, receipt.record) from None

        # Leave time to undo the preparation, even if the waits have used up the deadline.
        release_deadline = max(deadline, self.monotonic() + FINAL_RELEASE_SECONDS)
        self._release(receipt.record, release_deadline)

    def _for_machine(self, receipt: Receipt, receipts: Iterable[Receipt]) -> "StepSequence":
        """Return the step for one of a replacement's machines, with the records of the others."""
        values = {**self.context.hook_values, "machine": receipt.machine, "node": receipt.node}
        other_records = tuple(other.record for other in receipts if other is not receipt)
        call = replace(
            self.context, hook_values=values, other_records=other_records, is_failed_successor=receipt.retried
        )
        return replace(self, context=call)

    def _discard_all(self, receipt: Receipt, deadline: float) -> None:
        """Discard the copies of this machine, and of every other machine that the replacement has removed."""
        receipts = [receipt]
        # An earlier successor that did not work can have left objects behind, such as Ceph OSDs, which would keep the
        # current successor from getting its disks.
        for other in read_other_receipts(self.context.entry, self.context.hook_values):
            if other.machine != self.context.hook_values["successor"]:
                receipts.append(other)

        for removed in receipts:
            step = self._for_machine(removed, receipts)
            self._retry(partial(step._discard, removed, first_seen={}), deadline)

    def _discard(self, receipt: Receipt, first_seen: dict[NodeState | None, datetime]) -> None:
        """Discard what is left of the recorded copies. Raises Refused until an attempt finds nothing left.

        `first_seen` collects, across attempts, when each state of the new Node was first read.
        """

        def remaining_actions(call: StepContext, record: StorageRecord) -> list[StorageAction]:
            old_node = self._read_node(receipt.node)
            new_node = self._read_node(call.hook_values["successor_node"])
            now = call.reader.now()
            first_seen.setdefault(new_node, now)
            nodes = ReplacementNodes(old=old_node, new=new_node, new_first_seen_at=first_seen[new_node])
            if reason := find_discard_objection(call.entry, call.hook_values, receipt, nodes, now):
                raise Refused(reason)
            return self.system.discard(call, record)

        applied = self._apply_actions(remaining_actions, receipt.record)
        if applied:  # the next attempt reads the system again, to see whether the actions worked and more are left
            raise Refused(f"not yet confirmed: {applied[-1].description}")

    def _await_capacity(self, record: StorageRecord, deadline: float) -> None:
        """Wait until the capacity is back. If that takes long, make the system look at the new disks once more."""
        require_capacity = partial(self._require_capacity, record)
        prompt_at = min(deadline, self.monotonic() + PROMPT_DELAY_SECONDS)
        try:
            self._retry(require_capacity, prompt_at)
        except Refused as refusal:
            if refusal.is_final:
                raise
            self._prompt_system(record)
            self._retry(require_capacity, deadline)

    def _prompt_system(self, record: StorageRecord) -> None:
        """Make the system rescan the new disks. A failure is only logged, because the capacity may still come."""
        try:
            self._apply_actions(self.system.plan_disk_rescan, record)
        except (Refused, KubeError) as error:
            self.context.log(f"not done: {error}")

    def _require_capacity(self, record: StorageRecord) -> None:
        call = self.context
        capacities = self.system.capacity(call, record)
        successor_node = find_node(call, call.hook_values["successor_node"]) or {}
        annotations = get_metadata_map(successor_node, "annotations")
        if shortage := find_capacity_shortage(call.entry, call.hook_values, capacities, annotations):
            raise Refused(shortage.cause, remedies=shortage.remedies)

    def _release(self, record: StorageRecord | None, deadline: float) -> None:
        """Undo the preparation for this record, or for all machines if `record` is None."""
        has_write_access = self.profile.steps[self.phase].needs_write_access
        if has_write_access:
            self._retry(lambda: self._apply_actions(self.system.release, record), deadline)

    def _release_after_refusal(self, refusal: Refused, record: StorageRecord | None) -> Refused:
        """Undo what was prepared, and return the refusal with any failure to do so."""
        try:
            self._release(record, self.monotonic() + FINAL_RELEASE_SECONDS)
        except Refused as failure:
            # The failure's advice stays in the text, because it is no alternative to the refusal's remedies.
            cause = f"{refusal.cause}; undoing the preparation failed too: {failure}"
            return Refused(cause, command=refusal.command, remedies=refusal.remedies)
        return refusal

    def _apply_actions(self, decide: Callable[[StepContext, T], list[StorageAction]], record: T) -> list[StorageAction]:
        """Apply and return the actions of `decide`. Raises Refused once the state that it read is too old."""
        started_at = self.monotonic()
        actions = decide(self.context, record)
        for action in actions:
            if self.monotonic() - started_at > MAX_EVIDENCE_AGE_SECONDS:
                raise Refused(
                    f"the evidence is older than {MAX_EVIDENCE_AGE_SECONDS:.0f}s, so this was not done: {action.description}"
                )
            self.context.log(action.description)
            action.apply()
        return actions

    def _retry(self, attempt: Callable[[], T], deadline: float) -> T:
        return retry(self.context, self.monotonic, attempt, deadline)

    def _read_node(self, name: str) -> NodeState | None:
        node = find_node(self.context, name)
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
