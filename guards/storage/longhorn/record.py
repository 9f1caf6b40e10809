"""What is remembered of a Longhorn Node while its machine is replaced.

The step before the machine makes the record. The step after it uses the UUIDs to tell which disks were wiped or have
returned, and the other fields to give the successor the same disks and tags.
"""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator

from guards.kube.ports import Object
from guards.shared.messages.remedies import safe_remedy
from guards.storage.longhorn.state import Node
from guards.storage.steps import Refused, StorageRecord

_NonEmptyString = Annotated[str, Field(min_length=1)]
_INHERITED_FIELDS = ("path", "diskType", "diskDriver", "storageReserved", "tags")
"""The fields of a disk's spec that are copied to the successor."""


class RecordedDisk(BaseModel):
    """A Longhorn disk as it was before its machine was removed."""

    model_config = ConfigDict(frozen=True, strict=True)

    uuid: _NonEmptyString
    schedulable: bool
    spec: Object

    @field_validator("spec")
    @classmethod
    def _has_a_path(cls, spec: Object) -> Object:
        if not isinstance(spec.get("path"), str):
            raise ValueError("no path")
        return spec


class RecordedNode(BaseModel):
    """A Longhorn Node as it was before its machine was removed."""

    model_config = ConfigDict(frozen=True, strict=True)

    node: _NonEmptyString
    uid: _NonEmptyString
    schedulable: bool
    tags: list[str]
    disks: list[RecordedDisk]

    @property
    def disks_by_uuid(self) -> dict[str, RecordedDisk]:
        return {disk.uuid: disk for disk in self.disks}


def make_record(node: Node) -> StorageRecord:
    """Return the record of a Longhorn Node, as JSON values."""
    disks = []
    for disk in node.disks:
        if not disk.uuid:  # Longhorn could never read it, so it has no replicas
            continue
        spec = {key: disk.spec[key] for key in _INHERITED_FIELDS if disk.spec.get(key) not in (None, "", [])}
        disks.append(RecordedDisk(uuid=disk.uuid, schedulable=disk.schedulable, spec=spec))

    recorded = RecordedNode(
        node=node.name, uid=node.uid, schedulable=node.schedulable, tags=list(node.tags), disks=disks
    )
    return recorded.model_dump()


def parse_record(record: StorageRecord) -> RecordedNode:
    """Parse the result of `make_record`. Raises Refused if it is invalid."""
    try:
        return RecordedNode.model_validate(record)
    except ValidationError as error:
        field = ".".join(map(str, error.errors()[0]["loc"]))
        message = f"The record of the Longhorn Node is invalid at {field}"
        raise Refused(
            message, final=True, remedies=[safe_remedy("replace the Longhorn Node's disks by hand")]
        ) from None
