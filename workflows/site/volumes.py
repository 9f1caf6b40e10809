"""The `volumes` of the config file. Attribute docstrings become the schema and the reference page."""

from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from guards.shared.volumes import Data, VolumeDeclaration
from workflows.site.forms import DRIVER, STORAGE_CLASS, VOLUME_DATA, ConfigSection, Name, empty_if_blank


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
    def _reject_storage_entry(cls, entry: Any) -> Any:
        if isinstance(entry, dict) and entry.keys() >= {"kind", "disks"}:
            raise ValueError("a line with kind and disks belongs under storage (docs/storage.md)")
        return entry

    @model_validator(mode="after")
    def _require_selector_and_protection(self) -> "Volumes":
        if self.driver is None and self.storage_class is None:
            raise ValueError("expected driver, storageClass or both (docs/storage.md)")
        if (self.data is None) == (self.check is None):
            raise ValueError("expected exactly one of data: external, data: disposable and check: NAME")
        return self

    def spec(self) -> VolumeDeclaration:
        return VolumeDeclaration(self.driver, self.storage_class, Data(self.data) if self.data else None, self.check)


def _reject_duplicates(entries: tuple[Volumes, ...]) -> tuple[Volumes, ...]:
    selectors = set()
    for entry in entries:
        if (entry.driver, entry.storage_class) in selectors:
            raise ValueError(f"{entry.driver or entry.storage_class!r} is listed more than once; keep one line")
        selectors.add((entry.driver, entry.storage_class))
    return entries


VolumesList = Annotated[
    tuple[Volumes, ...],
    Field(strict=False),
    AfterValidator(_reject_duplicates),
    BeforeValidator(empty_if_blank, json_schema_input_type=tuple[Volumes, ...] | None),
]
