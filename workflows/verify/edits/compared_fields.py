"""Find edits of the fields that always replace a pool's machines, such as the version or a template reference.

A pool is a control plane, whose adapter knows the field paths, or else a MachineDeployment. Both manifests list
their fields in the same order. They are paired by position, because a path may differ between API versions.
"""

from collections.abc import Iterator
from typing import NamedTuple

from workflows.verify.edits.consequences import EditConsequence, Effect, short_field_name
from workflows.verify.edits.stored import defaulted_spec
from workflows.verify.edits.values import FieldPath, value_at
from workflows.verify.objects import Object

_MACHINE_SPEC_PATH = ("spec", "template", "spec")


class _Field(NamedTuple):
    path: FieldPath
    text: str
    """The value as it is compared and shown. Empty if the field is absent."""


def find_field_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    """Yield a consequence for each compared field that differs between two manifests of a pool."""
    for new_field, old_field in zip(_compared_fields(new), _compared_fields(old), strict=True):
        if new_field.text != old_field.text:
            text = f"{short_field_name(new_field.path)} {old_field.text or 'absent'} → {new_field.text or 'absent'}"
            yield EditConsequence(Effect.REPLACES, new_field.path, text)


def pool_version(pool: Object) -> str:
    """Return the pool's Kubernetes version as the API server stores it. Empty if it has none."""
    path_in_spec = _version_path(pool)[1:]
    version = value_at(defaulted_spec(pool), *path_in_spec)
    return str(version or "")


def _version_path(pool: Object) -> tuple[str, ...]:
    return pool.control_plane_adapter.version_path if pool.control_plane_adapter else (*_MACHINE_SPEC_PATH, "version")


def _compared_fields(pool: Object) -> Iterator[_Field]:
    """Yield the fields outside the bootstrap configuration that a controller compares with its machines."""
    yield _Field(_version_path(pool), pool_version(pool))

    if pool.control_plane_adapter:  # a control plane
        yield from _reference_fields(pool, pool.control_plane_adapter.infrastructure_path)
    else:
        yield from _deployment_fields(pool)


def _deployment_fields(pool: Object) -> Iterator[_Field]:
    yield from _reference_fields(pool, (*_MACHINE_SPEC_PATH, "bootstrap", "configRef"))
    yield from _reference_fields(pool, (*_MACHINE_SPEC_PATH, "infrastructureRef"))

    secret_path = (*_MACHINE_SPEC_PATH, "bootstrap", "dataSecretName")
    if pool.root.at(*secret_path):  # this field is a pointer in Go, so an empty name differs from an absent one
        yield _Field(secret_path, pool.root.text(*secret_path) or '""')
    else:
        yield _Field(secret_path, "")
    domain_path = (*_MACHINE_SPEC_PATH, "failureDomain")
    yield _Field(domain_path, pool.root.text(*domain_path))


def _reference_fields(pool: Object, path: tuple[str, ...]) -> Iterator[_Field]:
    if pool.root.at(*path, "apiVersion"):  # the controller compares only the group, not the version
        yield _Field((*path, "apiVersion"), pool.root.text(*path, "apiVersion").rpartition("/")[0])
    else:
        yield _Field((*path, "apiGroup"), pool.root.text(*path, "apiGroup"))
    for key in ("kind", "name"):
        yield _Field((*path, key), pool.root.text(*path, key))
