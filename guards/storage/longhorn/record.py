"""What is remembered of a Longhorn Node while its machine is replaced."""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator

from guards.kube.ports import Object
from guards.storage.longhorn.state import Node
from guards.storage.steps import Record, Refused

_Identity = Annotated[str, Field(min_length=1)]
_INHERITED = ("path", "diskType", "diskDriver", "storageReserved", "tags")


class RecordedDisk(BaseModel):
    model_config = ConfigDict(frozen=True, strict=True)

    uuid: _Identity
    schedulable: bool
    spec: Object

    @field_validator("spec")
    @classmethod
    def _has_a_path(cls, spec: Object) -> Object:
        if not isinstance(spec.get("path"), str):
            raise ValueError("no path")
        return spec


class Recorded(BaseModel):
    model_config = ConfigDict(frozen=True, strict=True)

    node: _Identity
    uid: _Identity
    schedulable: bool
    tags: list[str]
    disks: list[RecordedDisk]

    @property
    def by_uuid(self) -> dict[str, RecordedDisk]:
        return {each.uuid: each for each in self.disks}


def record_of(node: Node) -> Record:
    """A disk that Longhorn could never read has no UUID and no replicas, and is left out."""
    disks = [
        RecordedDisk(
            uuid=each.uuid,
            schedulable=each.schedulable,
            spec={key: each.spec[key] for key in _INHERITED if each.spec.get(key) not in (None, "", [])},
        )
        for each in node.disks
        if each.uuid
    ]
    found = Recorded(node=node.name, uid=node.uid, schedulable=node.schedulable, tags=[*node.tags], disks=disks)
    return found.model_dump()


def parse_record(record: Record) -> Recorded:
    try:
        return Recorded.model_validate(record)
    except ValidationError as error:
        field = ".".join(map(str, error.errors()[0]["loc"]))
        raise Refused(
            f"The record of the Longhorn Node is invalid at {field}. Next: replace its disks by hand", final=True
        ) from None
