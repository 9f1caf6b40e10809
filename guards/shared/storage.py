"""How a rollout accounts for data: the entries of `storage` and `volumes` in `rollout.yaml`, as the steps receive them.

An entry of `storage` names a storage system of the workload cluster, such as Rook, whose data a rollout must protect.
It expands into health checks and into built-in hooks, the *storage steps*. The run parameter holds the entries as JSON:

    [{"kind": "rook", "disks": "wiped", "namespace": "rook-ceph", "grace_seconds": 300}]

A replacement can also destroy volumes that no such entry protects. An entry of `volumes` declares why a rollout is safe
for those: their data is stored outside the cluster, or may be lost, or a named health check covers it.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from pydantic import TypeAdapter

from guards.shared.argo.hooks import STORAGE_ENTRY_INPUT

_MAX_NAME_CHARS = 40
_DIGEST_CHARS = 8

ACCESS_ARGUMENT = "access"
"""The argument of `python -m guards.storage` that only verifies the permissions of later steps."""
WORKFLOW_ENV_VAR = "ROLLOUT_WORKFLOW"
"""The environment variable with the Workflow of a storage step, as NAMESPACE/NAME/UID."""
TRIAL_ARGUMENT = "trial"
"""The argument of `python -m guards.storage` that tries a hook phase with the read-only account."""


class StorageKind(StrEnum):
    """A supported storage system. The value is also the name of its package in `guards.storage`."""

    ROOK = "rook"
    LONGHORN = "longhorn"
    CLOUDNATIVEPG = "cloudnativepg"
    LINSTOR = "linstor"


class Disks(StrEnum):
    """What a replacement does to a machine's data disks."""

    WIPED = "wiped"
    KEPT = "kept"


DEFAULT_NAMESPACES = {
    StorageKind.ROOK: "rook-ceph",
    StorageKind.LONGHORN: "longhorn-system",
    StorageKind.CLOUDNATIVEPG: "",  # its Clusters may be in any namespace
    StorageKind.LINSTOR: "piraeus-datastore",
}


@dataclass(frozen=True, slots=True)
class StorageEntry:
    """One storage system that a rollout must protect, with its settings."""

    kind: StorageKind
    disks: Disks
    namespace: str = ""
    """The system's namespace in the workload cluster. Empty for CloudNativePG, whose Clusters may be in any."""
    grace_seconds: int = 300
    """How long a disk that survived may take to return, counted from when the successor's Node is Ready."""

    @property
    def name(self) -> str:
        """The name of the entry's hooks, and the prefix of its checks. A hash shortens it to 40 characters.

        A hook's result is stored under this name. It includes neither `disks` nor the grace period, so the result is
        still found if the user corrects those settings during a replacement.
        """
        name = f"storage-{self.kind}"
        if self.namespace in ("", DEFAULT_NAMESPACES[self.kind]):
            return name

        name += f"-{self.namespace}"
        if len(name) <= _MAX_NAME_CHARS:
            return name

        # The digest keeps two long names apart if they differ only at the end.
        digest = hashlib.sha256(name.encode()).hexdigest()
        suffix = f"-{digest[:_DIGEST_CHARS]}"
        return name[: _MAX_NAME_CHARS - len(suffix)] + suffix

    @property
    def check_prefix(self) -> str:
        """What the names of the entry's checks begin with. A user's check cannot have a slash, so none does."""
        return f"{self.name}/"


_ENTRIES = TypeAdapter(tuple[StorageEntry, ...], config={"defer_build": True})


def encode_storage(entries: Iterable[StorageEntry]) -> str:
    """Return the run parameter `storage`."""
    entries = tuple(entries)
    return _ENTRIES.dump_json(entries).decode() if entries else ""


def parse_storage(text: str) -> tuple[StorageEntry, ...]:
    """Parse the run parameter `storage`. Raises ValueError."""
    return _ENTRIES.validate_json(text) if text else ()


def storage_step_inputs(entries: Iterable[StorageEntry], values: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return each storage step's extra inputs by hook name: its entry of `storage`, and `values`."""
    inputs_by_hook = {}
    for entry in entries:
        inputs_by_hook[entry.name] = {STORAGE_ENTRY_INPUT: encode_storage([entry]), **values}
    return inputs_by_hook


class Data(StrEnum):
    """Why a run need not wait for the data of a volume."""

    EXTERNAL = "external"
    DISPOSABLE = "disposable"


@dataclass(frozen=True, slots=True)
class VolumeDeclaration:
    """What the user has stated about the volumes of a driver, of a StorageClass, or of both."""

    driver: str | None = None
    storage_class: str | None = None
    """The name of the StorageClass. None matches every class, and "" matches the volumes that have no class."""
    data: Data | None = None
    check: str | None = None
    """The name of the health check that covers these volumes."""


_DECLARATIONS = TypeAdapter(tuple[VolumeDeclaration, ...], config={"defer_build": True})


def encode_volumes(declarations: Iterable[VolumeDeclaration]) -> str:
    """Return the run parameter `volumes`."""
    entries = tuple(declarations)
    return _DECLARATIONS.dump_json(entries, exclude_none=True).decode() if entries else ""


def parse_volumes(text: str) -> tuple[VolumeDeclaration, ...]:
    """Parse the run parameter `volumes`. Raises ValueError."""
    return _DECLARATIONS.validate_json(text) if text else ()
