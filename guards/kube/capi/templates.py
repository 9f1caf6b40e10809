"""Compare the template fields whose difference makes Cluster API or the Talos provider replace a machine.

The comparison follows Cluster API's `MachineTemplateUpToDate` and the provider's `reflect.DeepEqual`. TalosConfigs
contain secrets, so only a fingerprint of each field leaves this module.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from guards.kube.capi.references import describe_mismatch, parse_reference
from guards.kube.fields import get_annotation, get_field, get_str
from guards.kube.ports import Object
from guards.shared.values import Reference

CLONED_FROM_NAME = "cluster.x-k8s.io/cloned-from-name"
CLONED_FROM_KIND = "cluster.x-k8s.io/cloned-from-groupkind"

_HASH_CHARS = 32  # 128 bits
SHORT_HASH_CHARS = 8
"""The number of characters of a fingerprint that a message shows."""


@dataclass(frozen=True, slots=True)
class Fingerprints:
    """A hash of each field of a TalosConfigSpec, used to compare specs without keeping their secrets.

    Equality ignores the difference between an empty field and an absent one. The Talos provider does not ignore it, so
    `empty_paths` lists the empty fields for callers that need to match the provider.
    """

    values: Mapping[str, str]
    """The hash of each field's value, by field name. Fields that are absent, null or empty are left out."""
    empty_paths: frozenset[str] = field(default=frozenset(), compare=False)
    """The names of the TalosConfigSpec's fields that are present but empty.

    They matter because the Talos provider's Go code treats an empty list, or a pointer to an empty object, as different
    from an absent one.
    """


def talos_fingerprints(spec: Mapping[str, Any]) -> Fingerprints:
    """Hash each top-level field of a TalosConfigSpec, and record which fields are present but empty."""
    hashes = {}
    empty_paths: set[str] = set()
    for key, value in sorted(spec.items()):
        normalized = _normalize_field(key, value)
        if not _is_empty(normalized):
            hashes[key] = _hash(normalized)
        empty_paths.update(_empty_paths(value, key))
    return Fingerprints(hashes, frozenset(empty_paths))


def _normalize_field(name: str, value: Any) -> Any:
    if name == "configPatches":
        return _normalize_patches(value)
    return _without_empty_fields(value)


def _hash(value: Any) -> str:
    return hashlib.sha256(_canonical_json(value).encode()).hexdigest()[:_HASH_CHARS]


def _canonical_json(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def _is_empty(value: Any) -> bool:
    return value is None or (isinstance(value, str | list | dict) and not value)


def _without_empty_fields(value: Any) -> Any:
    """Return the value without empty fields, which Go's typed structs treat as absent. Empty list elements are kept."""
    if isinstance(value, dict):
        fields = {key: _without_empty_fields(entry) for key, entry in value.items()}
        return {key: entry for key, entry in fields.items() if not _is_empty(entry)}
    if isinstance(value, list):
        return [_without_empty_fields(entry) for entry in value]
    return value


def _normalize_patches(value: Any) -> Any:
    """Normalize a list of JSON patches for comparison.

    An empty `op` or `path` counts as absent, as in the provider's Go struct. In `value`, which is raw JSON, "", [] and
    {} are kept.
    """
    if not isinstance(value, list):
        return value
    return [_normalize_patch(patch) for patch in value]


def _normalize_patch(patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    # An absent `value` equals null, because the provider's Go struct stores both as no bytes.
    return [_without_empty_fields(patch), _canonical_json(patch.get("value"))]


def _empty_paths(value: Any, path: str) -> Iterator[str]:
    """Yield the paths of the empty values that the provider distinguishes from absent ones.

    These are all empty lists, and the empty objects under `imageFactory`, which are pointers in the provider's Go
    struct.
    """
    is_pointer = _top_level_field(path) == "imageFactory"
    if value == [] or (is_pointer and value == {}):
        yield path
    elif isinstance(value, dict):
        for key, entry in value.items():
            yield from _empty_paths(entry, f"{path}.{key}")


def talos_differences(actual: Fingerprints, desired: Fingerprints) -> list[str]:
    """Compare two Talos configs by the hashes of their fields, and describe each field that differs.

    Example: `controlPlaneConfig.configPatches 1a2b3c4d, wanted 5e6f7a8b`.
    """
    return [
        f"controlPlaneConfig.{name} {_short_hash(actual, name)}, wanted {_short_hash(desired, name)}"
        for name in sorted({*actual.values, *desired.values})
        if actual.values.get(name) != desired.values.get(name)
    ]


def _short_hash(fingerprints: Fingerprints, name: str) -> str:
    return fingerprints.values.get(name, "absent")[:SHORT_HASH_CHARS]


def find_empty_field_mismatches(actual: Fingerprints, desired: Fingerprints) -> set[str]:
    """Return the Talos config fields that are empty in one of the two configs and absent from the other.

    The Talos provider treats an empty and an absent field as different. Comparing the fields' hashes in `actual` and
    `desired` would miss that difference.
    """
    empty_in_one = actual.empty_paths ^ desired.empty_paths
    # If the hashes differ, the field has really changed, and `talos_differences` reports it.
    return {path for path in empty_in_one if _field_hash(actual, path) == _field_hash(desired, path)}


def _field_hash(fingerprints: Fingerprints, path: str) -> str | None:
    return fingerprints.values.get(_top_level_field(path))


def _top_level_field(path: str) -> str:
    return path.partition(".")[0]


def read_source_template(infrastructure_machine: Object) -> Reference | None:
    """Return the template that an infrastructure machine was cloned from, or None if its annotations are missing."""
    name = get_annotation(infrastructure_machine, CLONED_FROM_NAME)
    kind_and_group = get_annotation(infrastructure_machine, CLONED_FROM_KIND)
    if name is None or kind_and_group is None:
        return None
    kind, _, group = kind_and_group.partition(".")
    return Reference(group, kind, name)


@dataclass(frozen=True, slots=True)
class MachineTemplate:
    """The fields of a MachineDeployment's or MachineSet's machine template whose change triggers a rollout.

    All others (labels, drain timeouts, minReadySeconds, readinessGates, taints …) are updated in place.
    """

    version: str
    bootstrap: Reference
    data_secret: str | None
    """The `bootstrap.dataSecretName`, or None if it is absent.

    Cluster API treats an empty string as different from an absent field.
    """
    infrastructure: Reference
    failure_domain: str


_SPEC_PATH = ("spec", "template", "spec")
_VERSION_PATH = (*_SPEC_PATH, "version")
_FAILURE_DOMAIN_PATH = (*_SPEC_PATH, "failureDomain")
_BOOTSTRAP_PATH = (*_SPEC_PATH, "bootstrap", "configRef")
_DATA_SECRET_PATH = (*_SPEC_PATH, "bootstrap", "dataSecretName")
_INFRASTRUCTURE_PATH = (*_SPEC_PATH, "infrastructureRef")


def parse_machine_template(owner: Object) -> MachineTemplate:
    """Return the machine template of `owner`, a MachineDeployment or MachineSet."""
    return MachineTemplate(
        version=get_str(owner, *_VERSION_PATH),
        bootstrap=parse_reference(owner, *_BOOTSTRAP_PATH),
        data_secret=_read_data_secret(owner),
        infrastructure=parse_reference(owner, *_INFRASTRUCTURE_PATH),
        failure_domain=get_str(owner, *_FAILURE_DOMAIN_PATH),
    )


def _read_data_secret(owner: Object) -> str | None:
    if get_field(owner, *_DATA_SECRET_PATH) is None:
        return None
    return get_str(owner, *_DATA_SECRET_PATH)


def template_fingerprint(template: MachineTemplate, rollout_after: datetime | None) -> str:
    """Return a hash that changes whenever Cluster API would replace the machines, whatever the API version."""
    references = [(ref.kind_and_group, ref.name) for ref in (template.bootstrap, template.infrastructure)]
    return _hash([template.version, template.data_secret, template.failure_domain, references, str(rollout_after)])


def template_differences(actual: MachineTemplate, desired: MachineTemplate) -> tuple[str, ...]:
    """Return one entry per differing template field, such as `version v1.35.0, wanted v1.35.1`."""
    return tuple(_template_differences(actual, desired))


def _template_differences(actual: MachineTemplate, desired: MachineTemplate) -> Iterator[str]:
    if actual.version != desired.version:
        yield f"version {actual.version or 'absent'}, wanted {desired.version or 'absent'}"
    if actual.bootstrap != desired.bootstrap:
        yield f"bootstrap {describe_mismatch(actual.bootstrap, desired.bootstrap)}"
    if actual.data_secret != desired.data_secret:
        actual_name = _format_secret_name(actual.data_secret)
        desired_name = _format_secret_name(desired.data_secret)
        yield f"dataSecretName {actual_name}, wanted {desired_name}"
    if actual.infrastructure != desired.infrastructure:
        yield f"infrastructure {describe_mismatch(actual.infrastructure, desired.infrastructure)}"
    if actual.failure_domain != desired.failure_domain:
        yield f"failureDomain {actual.failure_domain or 'absent'}, wanted {desired.failure_domain or 'absent'}"


def describe_revert_values(earlier: MachineTemplate, current: MachineTemplate) -> tuple[str, ...]:
    """Return what a revert to the earlier template must restore, in the words of the pool's manifest."""
    values = []
    if earlier.version != current.version:
        values.append(f"version {earlier.version or 'absent'}")
    if earlier.bootstrap != current.bootstrap and earlier.bootstrap.name:
        values.append(f"{earlier.bootstrap.kind} {earlier.bootstrap.name}")
    if earlier.data_secret != current.data_secret:
        values.append(f"dataSecretName {_format_secret_name(earlier.data_secret)}")
    if earlier.infrastructure != current.infrastructure:
        values.append(f"{earlier.infrastructure.kind} {earlier.infrastructure.name}")
    if earlier.failure_domain != current.failure_domain:
        values.append(f"failureDomain {earlier.failure_domain or 'absent'}")
    return tuple(values)


def _format_secret_name(name: str | None) -> str:
    """Format a `dataSecretName` for a message, keeping an absent name distinct from an empty one."""
    if name is None:
        return "absent"
    return name or '""'
