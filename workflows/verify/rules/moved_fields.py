"""Detect a required field that is written where another API version of its kind has it."""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, Kind
from guards.kube.capi.control_planes import registry
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.objects import Object
from workflows.verify.rules.references import BOOTSTRAP_REF_PATH, INFRASTRUCTURE_REF_PATH


class MovedField(NamedTuple):
    """A required field whose path differs between two API versions of a kind."""

    kind: Kind
    new_api_version: str
    """The API version that introduced the new path."""
    old_path: tuple[str, ...]
    new_path: tuple[str, ...]


def _moved_fields() -> Iterator[MovedField]:
    for kind_name in registry.KINDS:
        newest, *older = registry.adapters_for_kind(kind_name)
        for adapter in older:
            yield MovedField(
                newest.kind, newest.version, old_path=adapter.infrastructure_path, new_path=newest.infrastructure_path
            )

    # In v1beta2, a reference has an `apiGroup` in place of an `apiVersion`.
    references = (
        (MACHINE_DEPLOYMENT, BOOTSTRAP_REF_PATH),
        (MACHINE_DEPLOYMENT, INFRASTRUCTURE_REF_PATH),
        (CLUSTER, ("spec", "controlPlaneRef")),
    )
    for kind, path in references:
        yield MovedField(kind, "v1beta2", old_path=(*path, "apiVersion"), new_path=(*path, "apiGroup"))


MOVED_FIELDS = tuple(_moved_fields())


def check_moved_fields(manifest: Object) -> Iterator[VerifyFinding]:
    """Yield an error for each required field that is written where another API version has it."""
    for kind, version, old, new in MOVED_FIELDS:
        if not manifest.is_kind(kind):
            continue
        expected, misplaced = (new, old) if manifest.version == version else (old, new)
        if manifest.root.at(*misplaced) and not manifest.root.at(*expected):
            text = f"{manifest.version} has no field {'.'.join(misplaced)}, expected {'.'.join(expected)}"
            yield make_error("malformed", manifest, manifest.place(*misplaced), text)
