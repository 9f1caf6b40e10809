"""Apply the changes that a storage system plans, and repeat an attempt that was refused or whose request failed.

The module of a system, such as Rook, only reads its state and returns actions. They are all applied here, so that each
is logged, and none is based on an outdated reading. Deadlines are values of the `monotonic` clock.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from guards.kube.errors import Forbidden, KubeError
from guards.shared.messages.cli_hints import cli_hint
from guards.storage.receipt import Receipt
from guards.storage.steps import (
    MAX_EVIDENCE_AGE_SECONDS,
    Refused,
    StepContext,
    StorageAction,
    StorageRecord,
    StorageSystem,
)

FINAL_RELEASE_SECONDS = 30.0
"""For how many seconds a step that has failed tries to undo what was prepared."""

RETRY_PAUSE_SECONDS = 5.0
"""The seconds between two attempts."""
_MAX_DENIALS = 3
"""The number of consecutive 401 or 403 responses that end the step. A starting API server can send a few."""


@dataclass(frozen=True, slots=True)
class StorageExecutor:
    """Acts on one storage system, on behalf of one machine."""

    context: StepContext
    system: StorageSystem
    monotonic: Callable[[], float]
    has_write_access: bool

    def for_machine(self, receipt: Receipt, receipts: Iterable[Receipt]) -> StorageExecutor:
        """Return an executor for the machine of `receipt`, which also knows the records in the other `receipts`."""
        context = replace(
            self.context,
            hook_values={**self.context.hook_values, "machine": receipt.machine, "node": receipt.node},
            other_records=tuple(other.record for other in receipts if other is not receipt),
            is_failed_successor=receipt.retried,
        )
        return replace(self, context=context)

    def retry[T](self, attempt: Callable[[], T], deadline: float) -> T:
        return retry(self.context, self.monotonic, attempt, deadline)

    def apply[T](self, plan: Callable[[StepContext, T], list[StorageAction]], record: T) -> list[StorageAction]:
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


def retry[T](context: StepContext, monotonic: Callable[[], float], attempt: Callable[[], T], deadline: float) -> T:
    """Repeat `attempt` until it succeeds. Raises Refused if a refusal is final, or lasts until the deadline."""
    last_logged = ""
    denials = 0
    while True:
        try:
            return attempt()
        except Refused as error:
            denials = 0
            refusal = error
        except Forbidden as error:
            denials += 1
            connect = cli_hint("connect", context.hook_values["cluster"], context.hook_values["namespace"])
            refusal = Refused(str(error), final=denials >= _MAX_DENIALS, command=connect)
        except KubeError as error:
            denials = 0
            refusal = Refused(str(error))

        if refusal.is_final or monotonic() + RETRY_PAUSE_SECONDS > deadline:
            raise refusal
        if str(refusal) != last_logged:
            last_logged = str(refusal)
            context.log(f"waiting: {refusal}")
        context.sleep(RETRY_PAUSE_SECONDS)
