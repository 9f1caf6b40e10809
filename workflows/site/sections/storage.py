"""The keys `storage` and `volumes`, which say what protects the data on a machine that is wiped."""

from datetime import timedelta
from typing import TYPE_CHECKING, Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from guards.library.arguments import Unchecked
from guards.shared.durations import parse_duration
from guards.shared.storage import DEFAULT_NAMESPACES, Data, Disks, StorageEntry, StorageKind, VolumeDeclaration
from workflows.site.sections.forms import (
    DISKS_PATTERN,
    DRIVER,
    PATTERN_DESCRIPTIONS,
    STORAGE_CLASS,
    STORAGE_KIND,
    VOLUME_DATA,
    ConfigSection,
    Duration,
    Items,
    Name,
    empty_if_blank,
)

if TYPE_CHECKING:
    _KindName = Literal["rook", "longhorn", "cloudnativepg", "linstor"] | Unchecked
    _DisksName = Literal["wiped", "kept"] | Unchecked
else:  # the patterns validate these fields, and select their error messages
    _KindName = _DisksName = str


def _validate_grace(text: str) -> str:
    if not timedelta(seconds=10) <= parse_duration(text) <= timedelta(hours=12):
        raise ValueError(f"{text!r} is out of range, expected 10s to 12h")
    return text


class Storage(ConfigSection):
    """A storage system of a workload cluster. It brings its checks, steps, waivers and permissions.

    In Python, list it in a `Site`'s `storage`: `Storage(kind="rook", disks="wiped")`.
    """

    kind: Annotated[_KindName, Field(pattern=STORAGE_KIND)]
    """`rook`, `longhorn`, `cloudnativepg` or `linstor`.

    Support for Longhorn is not tested with attached volumes or a rebuild. Support for LINSTOR only reads, and is not
    tested against a real LINSTOR.
    """
    disks: Annotated[_DisksName, Field(pattern=DISKS_PATTERN)]
    """What a replacement does to the data disks. With `wiped`, the dead copies are discarded so that they are rebuilt.
    With `kept`, the rollout waits for them to return, and only `--data-exists-elsewhere` discards any.
    """
    namespace: Name | None = None
    """Namespace of the Ceph cluster, of Longhorn or of LINSTOR's controller.

    Defaults to `rook-ceph`, `longhorn-system` or `piraeus-datastore`. For `cloudnativepg`, the namespace of the
    databases. The default is all namespaces.
    """
    grace: Annotated[Duration, AfterValidator(_validate_grace)] = "5m"
    """How long a disk that survived may take to return once the new Node is Ready. Nothing is discarded earlier."""

    @model_validator(mode="before")
    @classmethod
    def _explain_missing_keys(cls, entry: object) -> object:
        if not isinstance(entry, dict):
            return entry
        has_volume_keys = "driver" in entry or "storageClass" in entry
        if has_volume_keys and "kind" not in entry:
            raise ValueError("a line with driver or storageClass belongs under volumes (docs/storage.md)")
        if "disks" not in entry:
            raise ValueError(
                f"disks is missing and has no default; expected {PATTERN_DESCRIPTIONS[DISKS_PATTERN]} (docs/storage.md)"
            )
        return entry

    def spec(self) -> StorageEntry:
        kind = StorageKind(self.kind)
        namespace = self.namespace or DEFAULT_NAMESPACES[kind]
        grace_seconds = int(parse_duration(self.grace).total_seconds())
        return StorageEntry(kind, Disks(self.disks), namespace, grace_seconds)


def _reject_duplicate_systems(entries: tuple[Storage, ...]) -> tuple[Storage, ...]:
    names = [entry.spec().name for entry in entries]
    for entry in entries:
        if names.count(entry.spec().name) > 1:
            raise ValueError(f"{entry.kind} is listed more than once for the same namespace; keep one entry")
    return entries


StorageList = Annotated[Items[Storage], Field(strict=False), AfterValidator(_reject_duplicate_systems)]
ClusterStorageList = Annotated[
    StorageList, BeforeValidator(empty_if_blank, json_schema_input_type=tuple[Storage, ...] | None)
]


class Volumes(ConfigSection):
    """What protects the volumes of a driver or StorageClass that no `storage` entry covers."""

    driver: Annotated[str, Field(pattern=DRIVER)] | None = None
    """A CSI driver, or the source field of a PersistentVolume, such as `nfs`, `iscsi` or `local`."""
    storage_class: Annotated[str, Field(pattern=STORAGE_CLASS)] | None = None
    """A StorageClass, or `""` for the volumes without one. Set this, `driver` or both."""
    data: Annotated[str, Field(pattern=VOLUME_DATA)] | None = None
    """`external` if the data lives outside the machines, or `disposable` if it may be lost. Set this or `check`."""
    check: Name | None = None
    """The check that fails until the data has all its copies. It must be at the top level or on the cluster."""

    @model_validator(mode="before")
    @classmethod
    def _reject_storage_entry(cls, entry: object) -> object:
        if isinstance(entry, dict) and entry.keys() >= {"kind", "disks"}:
            raise ValueError("a line with kind and disks belongs under storage (docs/storage.md)")
        return entry

    @model_validator(mode="after")
    def _require_selector_and_protection(self) -> Volumes:
        if self.driver is None and self.storage_class is None:
            raise ValueError("expected driver, storageClass or both (docs/storage.md)")
        if (self.data is None) == (self.check is None):
            raise ValueError("expected exactly one of data: external, data: disposable and check: NAME")
        return self

    def spec(self) -> VolumeDeclaration:
        return VolumeDeclaration(self.driver, self.storage_class, Data(self.data) if self.data else None, self.check)


def _reject_duplicate_volumes(entries: tuple[Volumes, ...]) -> tuple[Volumes, ...]:
    selectors = set()
    for entry in entries:
        if (entry.driver, entry.storage_class) in selectors:
            raise ValueError(f"{entry.driver or entry.storage_class!r} is listed more than once; keep one line")
        selectors.add((entry.driver, entry.storage_class))
    return entries


VolumesList = Annotated[
    Items[Volumes],
    Field(strict=False),
    AfterValidator(_reject_duplicate_volumes),
    BeforeValidator(empty_if_blank, json_schema_input_type=tuple[Volumes, ...] | None),
]
