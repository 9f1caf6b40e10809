"""Small value types that are used by `guards.core`, the control-plane adapters and the simulator.

They are defined here because the adapters and the simulator must not import `guards.core`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Literal

_BOOT_TIME_TOLERANCE_SECONDS = 5
"""The seconds by which two reports of the same boot time may differ, because the host adjusts its clock."""


class FrozenMap[Key, Value](Mapping[Key, Value]):
    """An immutable mapping. Unlike a `MappingProxyType`, it can be hashed and copied."""

    def __init__(self, entries: Mapping[Key, Value]) -> None:
        self._entries = dict(entries)

    def __getitem__(self, key: Key) -> Value:
        return self._entries[key]

    def __iter__(self) -> Iterator[Key]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def __hash__(self) -> int:
        return hash(frozenset(self._entries.items()))

    def __repr__(self) -> str:
        return f"FrozenMap({self._entries!r})"


class Ready(StrEnum):
    """A Machine's v1beta2 condition Ready. A missing condition reads as UNKNOWN, never as TRUE."""

    TRUE = "True"
    FALSE = "False"
    UNKNOWN = "Unknown"


@dataclass(frozen=True, slots=True)
class Reference:
    """A reference to another object. All fields are empty if the reference is unset."""

    group: str
    kind: str
    name: str
    api_version: str = field(default="", compare=False)  # only an ObjectReference has one

    def __str__(self) -> str:
        text = f"{self.kind} {self.name}".strip()
        return text or "absent"

    @property
    def kind_and_group(self) -> str:
        """The kind and group in Go's GroupKind format, such as `MetalMachine.infrastructure.cluster.x-k8s.io`."""
        return f"{self.kind}.{self.group}" if self.group else self.kind


@dataclass(frozen=True, slots=True)
class Boot:
    """The current boot of the host on which a pod runs. All pods of that host see the same one."""

    id: str  # the kernel's random boot ID
    at: datetime  # by the pod's monotonic clock, so setting the host's clock does not change it


@dataclass(frozen=True, slots=True)
class TalosInstallation:
    """The identity that a Talos host reports at an address: its hardware, its installation and its current boot."""

    address: str
    host_uuid: str  # every installation on that host reports it
    node_identity: str  # survives a reboot, but not a wipe
    talos_version: str
    boot_time: int  # in Unix seconds

    def runs_on(self, server: str) -> bool:
        """Return whether this is the host of the Sidero Server with this name. A Server is named after its UUID."""
        return self.host_uuid.lower() == server.lower()

    def is_same_boot(self, boot_time: int) -> bool:
        """Return whether an earlier response with this `boot_time` came from the same boot."""
        return abs(self.boot_time - boot_time) <= _BOOT_TIME_TOLERANCE_SECONDS


DeletionStage = Literal["drain", "etcd-hook", "quorum-hold", "unserved-hook"]
"""The things that a control-plane Machine's deletion can be waiting for, such as `drain`.

Each value is also a rule ID in messages.
"""


@dataclass(frozen=True, slots=True)
class MachineDeletion:
    """The deletion state of one Machine whose provider removes the etcd member in a pre-terminate hook."""

    machine_name: str
    stage: DeletionStage | None  # None if the Machine is not being deleted, or if no stage applies
    detail: str
    unsafe_reason: str  # why deleting this Machine now would not remove its etcd member safely; empty if it would
    drain_can_block_forever: bool  # the Machine has a Node and no drain timeout
