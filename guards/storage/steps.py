"""The interface between the storage step and each system's part of it.

A storage step is a built-in hook that runs before or after a machine. `sequence` owns the order and the retries, and
each system implements `StorageSystem`. Its functions read the system's current state, the *evidence*, and return
changes as `StorageAction` objects instead of making them. The step can thus log each change, and drop it if the
evidence is too old.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Protocol, cast

from guards.kube.access import CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.ports import Object
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.storage import StorageEntry
from guards.storage.capacity import Capacity
from guards.storage.volumes import NODE

MAX_EVIDENCE_AGE_SECONDS = 30
"""For how many seconds evidence may be acted on, counted from when reading it began. Pauses count too."""


class Refused(Exception):
    """The step must not go on now. The message names the object, the cause and the manual steps.

    The step retries until shortly before its timeout, unless `final` is set. The message ends with `command`, a single
    command that fixes the cause, or else with the `remedies`.
    """

    def __init__(self, text: str, *, final: bool = False, command: str = "", remedies: Iterable[Remedy] = ()) -> None:
        self.cause = text
        self.is_final = final
        self.command = command
        self.remedies = tuple(remedies)
        super().__init__(sentences.format_with_remedies(text, [safe_remedy("", command)] if command else self.remedies))


class CopiesMissing(Refused):
    """Kept copies are not back, and `discard` could remove them. `by_hand` does that where no run can."""

    def __init__(self, text: str, *recoveries: Remedy, by_hand: Remedy | None = None) -> None:
        self.recoveries = recoveries
        super().__init__(text, remedies=(*recoveries, by_hand) if by_hand else recoveries)


@dataclass(frozen=True, slots=True)
class StepContext:
    """The inputs of one storage step: its entry, the hook's values and its clients.

    Every request of its clients has a timeout.
    """

    entry: StorageEntry
    hook_values: Mapping[str, str]
    """The values of a hook, such as `node` and `successor_node`."""
    reader: Client
    """The read-only client for the workload cluster."""
    get_write_client: Callable[[], Client]
    """Returns the client that may change the system. Only steps with `StepProfile.needs_write_access` have it."""
    sleep: Callable[[float], None]
    log: Callable[[str], None]
    """Writes a line to the step's log."""
    other_records: tuple[StorageRecord, ...] = ()
    """In a retry, the records of the replacement's other machines. Those are gone, so their copies count as lost."""
    is_failed_successor: bool = False
    """Whether the record is that of a successor that did not work. The next successor inherits nothing from it."""


@dataclass(frozen=True, slots=True)
class StorageAction:
    """One change to a storage system. It names its object by identity, and is safe to repeat."""

    description: str
    apply: Callable[[], None]


StorageRecord = dict[str, Any]
"""What `record` found on a machine, as JSON. Empty if the system keeps nothing there."""


class StorageSystem(Protocol):
    """The functions of a system's `steps` module. Those that return actions only read, and may raise Refused."""

    def record(self, call: StepContext) -> StorageRecord:
        """Before the machine goes: return the identities of what the system keeps on its Node."""

    def describe(self, record: StorageRecord) -> str:
        """Name what `discard` would destroy, for a drill."""

    def prepare(self, call: StepContext, record: StorageRecord) -> list[StorageAction]:
        """Before the machine goes: return actions such as setting Ceph's `noout`. They never destroy data."""

    def discard(self, call: StepContext, record: StorageRecord) -> list[StorageAction]:
        """Return what is left to do for the recorded copies that are lost, on evidence read by this call.

        It is called only if `rules` allow it, once the Machine is gone and the grace period has passed. With kept
        disks, the copies that are back stay. The step applies the actions at once and calls it again, until it returns
        none.
        """

    def await_return(self, call: StepContext, record: StorageRecord) -> None:
        """In place of `discard`: raise Refused, or its kind CopiesMissing, until the recorded copies are back."""

    def capacity(self, call: StepContext, record: StorageRecord) -> list[Capacity]:
        """After `discard` or `await_return`: count the successor's usable disks. Not called after a scale-down."""

    def plan_disk_rescan(self, call: StepContext, record: StorageRecord) -> list[StorageAction]:
        """If capacity stays missing: return actions that make the system rescan the new disks. Called at most once."""

    def release(self, call: StepContext, record: StorageRecord | None) -> list[StorageAction]:
        """Return the actions that undo `prepare`.

        It is called after the machine, even if that step fails, and at the end of a run with `record=None`.
        """


def load_storage_system(entry: StorageEntry) -> StorageSystem:
    """Load the `steps` module of the entry's storage system."""
    return cast(StorageSystem, import_module(f"guards.storage.{entry.kind}.steps"))


def find_node(call: StepContext, name: str) -> Object | None:
    """Return a Node of the workload cluster. None if there is none of that name, or the name is empty."""
    if not name:
        return None
    try:
        return call.reader.get(NODE, CLUSTER_WIDE, name)
    except NotFound:
        return None
