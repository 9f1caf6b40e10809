"""Applies the changes that a storage system plans, and undoes a preparation such as Ceph's `noout` flag.

The module of a system, such as Rook, only reads its state and returns actions. They are all applied here, so that each
is logged, and none is based on an outdated reading. Deadlines are values of the `monotonic` clock.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TypeVar

from guards.storage.receipt import Receipt
from guards.storage.retry import retry
from guards.storage.steps import (
    MAX_EVIDENCE_AGE_SECONDS,
    Refused,
    StepContext,
    StorageAction,
    StorageRecord,
    StorageSystem,
)

T = TypeVar("T")

FINAL_RELEASE_SECONDS = 30.0
"""For how many seconds a step that has failed tries to undo what was prepared."""


@dataclass(frozen=True, slots=True)
class StorageExecutor:
    """Acts on one storage system, on behalf of one machine."""

    context: StepContext
    system: StorageSystem
    monotonic: Callable[[], float]
    has_write_access: bool

    def for_machine(self, receipt: Receipt, receipts: Iterable[Receipt]) -> "StorageExecutor":
        """Return an executor for the machine of `receipt`, which also knows the records in the other `receipts`."""
        context = replace(
            self.context,
            hook_values={**self.context.hook_values, "machine": receipt.machine, "node": receipt.node},
            other_records=tuple(other.record for other in receipts if other is not receipt),
            is_failed_successor=receipt.retried,
        )
        return replace(self, context=context)

    def retry(self, attempt: Callable[[], T], deadline: float) -> T:
        return retry(self.context, self.monotonic, attempt, deadline)

    def apply(self, plan: Callable[[StepContext, T], list[StorageAction]], record: T) -> list[StorageAction]:
        """Apply and return the actions of `plan`. Raises Refused once the state that it read is too old."""
        started_at = self.monotonic()
        actions = plan(self.context, record)
        for action in actions:
            if self.monotonic() - started_at > MAX_EVIDENCE_AGE_SECONDS:
                raise Refused(
                    f"the evidence is older than {MAX_EVIDENCE_AGE_SECONDS:.0f}s, "
                    f"so this was not done: {action.description}"
                )
            self.context.log(action.description)
            action.apply()
        return actions

    def prepare(self, record: StorageRecord, deadline: float) -> None:
        """Prepare the system for the absence of the recorded copies."""
        self.retry(lambda: self.apply(self.system.prepare, record), deadline)

    def release(self, record: StorageRecord | None, deadline: float) -> None:
        """Undo the preparation for this record, or for all machines if `record` is None."""
        if self.has_write_access:
            self.retry(lambda: self.apply(self.system.release, record), deadline)

    @contextmanager
    def release_if_refused(self, record: StorageRecord | None) -> Iterator[None]:
        """Undo the preparation if the block raises Refused. The refusal is then raised again."""
        try:
            yield
        except Refused as refusal:
            try:
                self.release(record, self.monotonic() + FINAL_RELEASE_SECONDS)
            except Refused as failure:
                # The failure's advice stays in the text, because it is no alternative to the refusal's remedies.
                cause = f"{refusal.cause}; undoing the preparation failed too: {failure}"
                raise Refused(cause, command=refusal.command, remedies=refusal.remedies) from None
            raise
