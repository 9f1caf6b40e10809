"""Simulated validation and storage of objects that no controller manages, such as Leases and Events."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from guards.kube.access import Kind
from guards.kube.errors import Conflict, Invalid
from guards.kube.ports import Object
from guards.simulator.records import MachineRecord, ObjectRecord
from guards.simulator.state import ClusterState
from guards.simulator.wire.objects import copy_json, format_timestamp

_RFC_1123_SUBDOMAIN = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
_MICRO_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d\d:\d\d)")
_MAX_ANNOTATION_BYTES = 256 * 1024  # of all annotations of one object

_LEASE_VALIDATORS: dict[str, Callable[[Any], object]] = {
    "holderIdentity": lambda value: isinstance(value, str),
    "leaseDurationSeconds": lambda value: type(value) is int and value > 0,
    "leaseTransitions": lambda value: type(value) is int and value >= 0,
    "acquireTime": lambda value: isinstance(value, str) and _MICRO_TIME.fullmatch(value),
    "renewTime": lambda value: isinstance(value, str) and _MICRO_TIME.fullmatch(value),
    "preferredHolder": lambda value: isinstance(value, str),
    "strategy": lambda value: isinstance(value, str),
}

_EVENT_REFRESH_INTERVAL = timedelta(minutes=30)
"""The interval at which client-go rewrites a recurring Kubernetes event. It writes the first repetition at once."""


@dataclass(slots=True, kw_only=True, eq=False)
class StoredObject(ObjectRecord):
    """A client-written object. `body` excludes the metadata; labels and annotations are fields of the record."""

    namespace: str
    body: Object


def create(world: ClusterState, kind: Kind, version: str, namespace: str, body: Object) -> StoredObject:
    """Store a new object and fill in its server-set fields. Raise Conflict if the name is taken."""
    metadata = _validate_object(kind, version, namespace, body)
    if "resourceVersion" in metadata:
        raise Invalid(f"{kind}: resourceVersion should not be set on objects to be created")
    name = check_name(kind, metadata.get("name") or _generate_name(world, metadata))
    if world.find(kind.name, name) is not None:
        raise Conflict(f'{kind.plural} "{name}" already exists')

    record = StoredObject(
        kind=kind.name,
        name=name,
        uid=world.make_uid(kind.name, f"{name}/{world.latest_resource_version}"),  # a recreated object gets a new UID
        created_at=world.wall_clock(),
        namespace=namespace,
        body={},
    )
    return store(world, record, body)


def _generate_name(world: ClusterState, metadata: Object) -> str | None:
    """Return `generateName` plus a suffix, or None if it is not set. Unlike a real suffix, this one is not random."""
    prefix = metadata.get("generateName")
    return f"{prefix}{world.latest_resource_version:05x}" if prefix else None


def update(world: ClusterState, kind: Kind, version: str, record: StoredObject, body: Object) -> StoredObject:
    """Replace the object. Raise Conflict if it has changed since the client read it."""
    check_update(kind, version, record, body)
    return store(world, record, body)


def check_update(kind: Kind, version: str, record: StoredObject, body: Object) -> None:
    """Raise Invalid for a malformed update, and Conflict for a stale one."""
    metadata = _validate_object(kind, version, record.namespace, body)
    sent_version = metadata.get("resourceVersion")
    if not isinstance(sent_version, str) or not sent_version:
        raise Invalid(
            f"{kind} {record.name}: metadata.resourceVersion is {sent_version!r}: must be specified for an update"
        )

    sent_uid = metadata.get("uid", record.uid)
    if sent_uid != record.uid:
        raise Conflict(f"{kind} {record.name}: UID in precondition: {sent_uid}, UID in object meta: {record.uid}")
    if sent_version != str(record.resource_version):
        raise Conflict(
            f"{kind} {record.name}: the object has been modified ({sent_version} is not {record.resource_version})"
        )


def store(world: ClusterState, record: StoredObject, body: Object) -> StoredObject:
    """Store the body, labels and annotations. A write that changes nothing keeps the resourceVersion."""
    metadata = body["metadata"]
    content = copy_json({key: value for key, value in body.items() if key not in ("apiVersion", "kind", "metadata")})
    labels = dict(metadata.get("labels", {}))
    annotations = dict(metadata.get("annotations", {}))

    has_changed = (content, labels, annotations) != (record.body, record.labels, record.annotations)
    if has_changed or not world.exists(record):
        record.body = content
        record.labels = labels
        record.annotations = annotations
        world.add(record)
    return record


def _validate_object(kind: Kind, version: str, namespace: str, body: Object) -> Object:
    """Validate an object as the API server does and return its metadata. Raise Invalid with the reason otherwise."""
    metadata = body.get("metadata")
    if not isinstance(metadata, dict):
        raise Invalid(f"{kind}: metadata is {metadata!r}, expected an object")

    subject = f"{kind} {metadata.get('name', '')}"
    api_version = f"{kind.group}/{version}".removeprefix("/")  # the core group has no name
    actual_type = (body.get("apiVersion"), body.get("kind"))
    if actual_type != (api_version, kind.name):
        raise Invalid(f"{subject}: apiVersion and kind are {actual_type}, expected {(api_version, kind.name)}")
    if metadata.get("namespace", namespace) != namespace:
        raise Invalid(f"{subject}: the namespace of the object ({metadata['namespace']}) is not {namespace}")

    _check_labels_and_annotations(subject, metadata)
    if kind.name == "Lease":
        _check_lease(subject, body)
    if kind.name == "Event" and body.get("regarding", {}).get("namespace") != namespace:
        raise Invalid(f"{subject}: regarding.namespace does not match metadata.namespace {namespace}")
    return metadata


def check_name(kind: Kind, name: object) -> str:
    """Return `name` if it is a valid object name, and raise Invalid otherwise."""
    if not isinstance(name, str) or not _RFC_1123_SUBDOMAIN.fullmatch(name):
        raise Invalid(f"{kind}: metadata.name is {name!r}, expected a lowercase RFC 1123 subdomain")
    return name


def _check_labels_and_annotations(subject: str, metadata: Object) -> None:
    for field in ("labels", "annotations"):
        for key, value in metadata.get(field, {}).items():
            if not isinstance(value, str):
                raise Invalid(f"{subject}: metadata.{field}[{key}] is {value!r}, expected a string")

    annotations = metadata.get("annotations", {})
    size = sum(len(key.encode()) + len(value.encode()) for key, value in annotations.items())
    if size > _MAX_ANNOTATION_BYTES:
        raise Invalid(f"{subject}: metadata.annotations: must have at most {_MAX_ANNOTATION_BYTES} bytes")


def _check_lease(subject: str, body: Object) -> None:
    for field, value in body.get("spec", {}).items():
        if field not in _LEASE_VALIDATORS:
            raise Invalid(f'{subject}: unknown field "spec.{field}"')
        if not _LEASE_VALIDATORS[field](value):
            raise Invalid(f"{subject}: spec.{field}: invalid value {value!r}")


def render_stored(record: StoredObject, api_version: str) -> Object:
    """Return the record as an API object that shares no mutable data with it."""
    metadata: Object = {
        "name": record.name,
        "namespace": record.namespace,
        "uid": record.uid,
        "resourceVersion": str(record.resource_version),
        "creationTimestamp": format_timestamp(record.created_at),
    }
    if record.labels:
        metadata["labels"] = dict(record.labels)
    if record.annotations:
        metadata["annotations"] = dict(record.annotations)
    return {"apiVersion": api_version, "kind": record.kind, "metadata": metadata, **copy_json(record.body)}


def emit_warning(world: ClusterState, machine: MachineRecord, reason: str, note: str) -> None:
    """Create a warning Event about the Machine, or count a repetition of it."""
    name = f"{machine.name}.{reason.lower()}"
    event = world.find("Event", name)
    if isinstance(event, StoredObject):
        _count_repetition(world, event)
        return

    event = StoredObject(
        kind="Event",
        name=name,
        uid=world.make_uid("Event", name),
        created_at=world.wall_clock(),
        namespace=world.namespace,
        body={},
    )
    regarding = {"kind": "Machine", "namespace": world.namespace, "name": machine.name, "uid": machine.uid}
    body = {"type": "Warning", "reason": reason, "note": note, "eventTime": _now(world), "regarding": regarding}
    store(world, event, {"metadata": {}, **body})


def _count_repetition(world: ClusterState, event: StoredObject) -> None:
    series = event.body.get("series")
    count = 1  # an Event has no series until it recurs
    if series:
        written_at = datetime.fromisoformat(series["lastObservedTime"])
        if world.wall_clock() - written_at < _EVENT_REFRESH_INTERVAL:
            return
        count = series["count"]
    event.body["series"] = {"count": count + 1, "lastObservedTime": _now(world)}
    world.touch(event)


def _now(world: ClusterState) -> str:
    return f"{world.wall_clock():%Y-%m-%dT%H:%M:%S.%fZ}"
