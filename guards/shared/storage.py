"""The entries of `storage` in `rollout.yaml`, as the steps receive them."""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from functools import cache

from pydantic import TypeAdapter


class StorageKind(StrEnum):
    """A supported storage system. The value is also the name of its package in `guards.storage`."""

    ROOK = "rook"
    LONGHORN = "longhorn"
    CLOUDNATIVEPG = "cloudnativepg"


class Disks(StrEnum):
    """What a replacement does to a machine's data disks."""

    WIPED = "wiped"
    KEPT = "kept"


NAMESPACES = {StorageKind.ROOK: "rook-ceph", StorageKind.LONGHORN: "longhorn-system", StorageKind.CLOUDNATIVEPG: ""}
"""The default namespace of each system."""


@dataclass(frozen=True, slots=True)
class Entry:
    kind: StorageKind
    disks: Disks
    namespace: str = ""
    """The system's namespace in the workload cluster. Empty for CloudNativePG, whose Clusters may be in any."""
    grace_seconds: int = 300
    """How long a disk that survived may take to return, counted from when the successor's Node is Ready."""

    @property
    def name(self) -> str:
        """The name of its hooks, and the prefix of its checks.

        It depends on neither `disks` nor the grace period, so a record outlives a correction of those.
        """
        name = f"storage-{self.kind}"
        if self.namespace in ("", NAMESPACES[self.kind]):
            return name
        if len(whole := f"{name}-{self.namespace}") <= 40:
            return whole
        return f"{whole[:31]}-{hashlib.sha256(whole.encode()).hexdigest()[:8]}"


def encode_storage(entries: Iterable[Entry]) -> str:
    """Return the run parameter `storage`."""
    return TypeAdapter(tuple[Entry, ...]).dump_json(listed).decode() if (listed := tuple(entries)) else ""


@cache
def parse_storage(text: str) -> tuple[Entry, ...]:
    """Parse the run parameter `storage`. Raises ValueError."""
    return TypeAdapter(tuple[Entry, ...]).validate_json(text) if text else ()
