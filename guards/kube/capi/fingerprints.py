"""Compare TalosConfigs as the Talos control plane provider does, without keeping their secrets.

The provider replaces a machine whose TalosConfig differs from the control plane's under Go's `reflect.DeepEqual`.
`talos_fingerprints` reduces each of the two specs to one hash per field, and two functions compare the results:

- `talos_config_differences` reports the real changes, such as an edited patch.
- `find_empty_field_mismatches` reports a field such as `configPatches: []` that the other spec omits. Both mean the
  same, but the provider sees a change, and would replace the machines again and again.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

_HASH_CHARS = 32  # 128 bits
_SHORT_HASH_CHARS = 8  # shown in a message
_KUBEADM_FIELDS_WITHOUT_ROLLOUT = (
    ("clusterConfiguration", "controlPlaneEndpoint"),
    ("clusterConfiguration", "dns"),
    ("clusterConfiguration", "apiServer", "timeoutForControlPlane"),
    ("initConfiguration", "timeouts", "controlPlaneComponentHealthCheckSeconds"),
    ("joinConfiguration", "timeouts", "controlPlaneComponentHealthCheckSeconds"),
    ("joinConfiguration", "discovery"),
)


@dataclass(frozen=True, slots=True)
class Fingerprints:
    """A hash of each field of a TalosConfigSpec, used to compare specs without keeping their secrets.

    Equality ignores the difference between an empty field and an absent one. The Talos provider does not ignore it, so
    `empty_paths` lists the empty fields for callers that need to match the provider.
    """

    hash_by_field: Mapping[str, str]  # without the fields that are absent, null, false or empty
    empty_paths: frozenset[str] = field(default=frozenset(), compare=False)  # the fields that are present but empty


def talos_fingerprints(spec: Mapping[str, object]) -> Fingerprints:
    """Hash each top-level field of a TalosConfigSpec, and record which fields are present but empty."""
    hashes = {}
    empty_paths: set[str] = set()
    for key, value in sorted(spec.items()):
        normalized = _normalize_field(key, value)
        if not _is_empty(normalized) and normalized is not False:  # Go's plain booleans are false if absent
            hashes[key] = hash_json(normalized)
        empty_paths.update(_empty_paths(value, key))
    return Fingerprints(hashes, frozenset(empty_paths))


def kubeadm_config_hash(config: dict[str, Any]) -> str:
    """Hash a KubeadmConfigSpec, without the fields that Cluster API's `PrepareKubeadmConfigsForDiff` ignores."""
    spec = _without_empty_fields(config)  # a copy
    for *parents, name in _KUBEADM_FIELDS_WITHOUT_ROLLOUT:
        parent = spec
        for key in parents:
            parent = parent.get(key, {})
        parent.pop(name, None)

    # Older releases store these defaults, and newer ones apply them only for the comparison.
    spec.setdefault("format", "cloud-config")
    for name in ("initConfiguration", "joinConfiguration"):
        registration = spec.setdefault(name, {}).setdefault("nodeRegistration", {})
        registration.setdefault("imagePullPolicy", "IfNotPresent")
    return hash_json(_without_empty_fields(spec))


def _normalize_field(name: str, value: object) -> object:
    if name == "configPatches":
        return _normalize_patches(value)
    return _without_empty_fields(value)


def hash_json(value: object) -> str:
    return hashlib.sha256(_canonical_json(value).encode()).hexdigest()[:_HASH_CHARS]


def _canonical_json(value: object) -> str:
    return json.dumps(value, sort_keys=True)


def _is_empty(value: object) -> bool:
    return value is None or (isinstance(value, str | list | dict) and not value)


def _without_empty_fields(value: Any) -> Any:
    """Return the value without empty fields, which Go's typed structs treat as absent. Empty list elements are kept."""
    if isinstance(value, dict):
        fields = {}
        for key, entry in value.items():
            kept = _without_empty_fields(entry)
            if not _is_empty(kept):
                fields[key] = kept
        return fields
    if isinstance(value, list):
        return [_without_empty_fields(entry) for entry in value]
    return value


def _normalize_patches(value: object) -> object:
    """Normalize a list of JSON patches for comparison.

    An empty `op` or `path` counts as absent, as in the provider's Go struct. The raw JSON in `value` keeps "", [], {}.
    """
    if not isinstance(value, list):
        return value
    return [_normalize_patch(patch) for patch in value]


def _normalize_patch(patch: object) -> object:
    if not isinstance(patch, dict):
        return patch
    # An absent `value` equals null, because the provider's Go struct stores both as no bytes.
    return [_without_empty_fields(patch), _canonical_json(patch.get("value"))]


def _empty_paths(value: object, path: str) -> Iterator[str]:
    """Yield the paths of the empty values that the provider distinguishes from absent ones.

    These are all empty lists, and the empty objects under `imageFactory`, which are pointers in its Go struct.
    """
    is_pointer = _top_level_field(path) == "imageFactory"
    if value == [] or (is_pointer and value == {}):
        yield path
    elif isinstance(value, dict):
        for key, entry in value.items():
            yield from _empty_paths(entry, f"{path}.{key}")


def talos_config_differences(actual: Fingerprints, desired: Fingerprints) -> list[str]:
    """Describe each field that differs, as in `controlPlaneConfig.configPatches 1a2b3c4d, wanted 5e6f7a8b`."""
    differences = []
    for name in sorted({*actual.hash_by_field, *desired.hash_by_field}):
        if actual.hash_by_field.get(name) != desired.hash_by_field.get(name):
            hashes = f"{_short_hash(actual, name)}, wanted {_short_hash(desired, name)}"
            differences.append(f"controlPlaneConfig.{name} {hashes}")
    return differences


def _short_hash(fingerprints: Fingerprints, name: str) -> str:
    return fingerprints.hash_by_field.get(name, "absent")[:_SHORT_HASH_CHARS]


def find_empty_field_mismatches(actual: Fingerprints, desired: Fingerprints) -> set[str]:
    """Return the Talos config fields that are empty in one of the two configs and absent from the other."""
    empty_in_one = actual.empty_paths ^ desired.empty_paths
    # If the hashes differ, the field has really changed, and `talos_config_differences` reports it.
    return {path for path in empty_in_one if _field_hash(actual, path) == _field_hash(desired, path)}


def _field_hash(fingerprints: Fingerprints, path: str) -> str | None:
    return fingerprints.hash_by_field.get(_top_level_field(path))


def _top_level_field(path: str) -> str:
    return path.partition(".")[0]
