"""The entries of `storage` in `rollout.yaml`, as the steps receive them."""

from dataclasses import dataclass
from enum import StrEnum


class StorageKind(StrEnum):
    """A supported storage system. The value is also the name of its package in `guards.storage`."""

    ROOK = "rook"
    LONGHORN = "longhorn"
    CLOUDNATIVEPG = "cloudnativepg"


class Disks(StrEnum):
    """What a replacement does to a machine's data disks."""

    WIPED = "wiped"
    KEPT = "kept"


@dataclass(frozen=True, slots=True)
class Entry:
    kind: StorageKind
    disks: Disks
    namespace: str = ""
    """The system's namespace in the workload cluster. Empty for CloudNativePG, whose Clusters may be in any."""
    grace_seconds: int = 300
    """How long a disk that survived may take to return, counted from when the successor's Node is Ready."""
