"""The schema of a kustomization.yaml: its keys and their types (api/types of kustomize 5.8)."""

from collections.abc import Iterator
from typing import Any

from guards.shared.located import SourceLocation, YamlNode

# The names of the basic types, as error messages print them.
TEXT = "text"
_BOOLEAN = "true or false"
NUMBER = "a whole number"
ANY = "anything"
_TEXT_MAP = "a mapping of text to text"

Shape = Any
"""The expected type of a value in a kustomization.yaml.

It is a type name such as TEXT, a list that holds the type of its items, or a dict that maps each key to its type.
"""

_GROUP_VERSION_KIND = {"group": TEXT, "version": TEXT, "kind": TEXT}
_SELECTOR = {**_GROUP_VERSION_KIND, "name": TEXT, "namespace": TEXT, "annotationSelector": TEXT, "labelSelector": TEXT}
_PATCH = {
    "path": TEXT,
    "patch": TEXT,
    "target": _SELECTOR,
    "options": {"allowNameChange": _BOOLEAN, "allowKindChange": _BOOLEAN},
}
_GENERATOR_OPTIONS = {
    "labels": _TEXT_MAP,
    "annotations": _TEXT_MAP,
    "disableNameSuffixHash": _BOOLEAN,
    "immutable": _BOOLEAN,
}
_GENERATOR = {
    "namespace": TEXT,
    "name": TEXT,
    "behavior": TEXT,
    "env": TEXT,
    "literals": [TEXT],
    "files": [TEXT],
    "envs": [TEXT],
    "options": _GENERATOR_OPTIONS,
}
_IMAGE = dict.fromkeys(("name", "newName", "tagSuffix", "newTag", "digest"), TEXT)
_FIELD = {**_GROUP_VERSION_KIND, "path": TEXT, "create": _BOOLEAN}

KUSTOMIZATION_SCHEMA: dict[str, Shape] = {
    "apiVersion": TEXT,
    "kind": TEXT,
    "metadata": {"name": TEXT, "namespace": TEXT, "labels": _TEXT_MAP, "annotations": _TEXT_MAP},
    "openapi": _TEXT_MAP,
    "namePrefix": TEXT,
    "nameSuffix": TEXT,
    "namespace": TEXT,
    "commonLabels": _TEXT_MAP,
    "commonAnnotations": _TEXT_MAP,
    "labels": [{"pairs": _TEXT_MAP, "includeSelectors": _BOOLEAN, "includeTemplates": _BOOLEAN, "fields": [_FIELD]}],
    "patchesStrategicMerge": [TEXT],
    "patchesJson6902": [_PATCH],
    "patches": [_PATCH],
    "images": [_IMAGE],
    "imageTags": [_IMAGE],
    "replacements": [ANY],
    "replicas": [{"name": TEXT, "count": NUMBER}],
    "vars": [ANY],
    "sortOptions": ANY,
    "resources": [TEXT],
    "components": [TEXT],
    "crds": [TEXT],
    "bases": [TEXT],
    "configurations": [TEXT],
    "generators": [TEXT],
    "transformers": [TEXT],
    "validators": [TEXT],
    "buildMetadata": [TEXT],
    "configMapGenerator": [_GENERATOR],
    "secretGenerator": [{**_GENERATOR, "type": TEXT}],
    "helmGlobals": ANY,
    "helmCharts": [ANY],
    "helmChartInflationGenerator": [ANY],
    "generatorOptions": _GENERATOR_OPTIONS,
}
_CANONICAL_KEYS = {key.lower(): key for key in KUSTOMIZATION_SCHEMA}
API_VERSIONS = {"Kustomization": "kustomize.config.k8s.io/v1beta1", "Component": "kustomize.config.k8s.io/v1alpha1"}

_MAX_QUOTED_LENGTH = 60

SchemaViolation = tuple[SourceLocation, str]  # the location of a mistake, and the message about it


def normalize_keys(content: YamlNode) -> YamlNode:
    """Return the kustomization with its top-level keys in canonical case. kustomize ignores the case of keys."""
    entries = {}
    for key, node in content.entries().items():
        canonical_key = _CANONICAL_KEYS.get(key.lower(), key)
        entries[canonical_key] = node
    return YamlNode(entries, content.place)


def find_violations(content: YamlNode) -> Iterator[SchemaViolation]:
    """Yield the reasons why kustomize would reject this normalized kustomization."""
    yield from _check_value(content, KUSTOMIZATION_SCHEMA, key_path="")

    kind = content.text("kind") or "Kustomization"
    if kind not in API_VERSIONS:
        kind_node = content.find_nearest("kind")[0]
        yield kind_node.place, f"kind is {kind!r}, expected {' or '.join(API_VERSIONS)}"
    elif content.text("apiVersion") not in ("", API_VERSIONS[kind]):
        message = f"apiVersion is {content.text('apiVersion')!r}, expected {API_VERSIONS[kind]} for a {kind}"
        version_node = content.find_nearest("apiVersion")[0]
        yield version_node.place, message

    settings = [node for key, node in content.entries().items() if key not in ("apiVersion", "kind")]
    if all(node.value is None for node in settings):
        yield content.place, "is empty"


def _check_value(node: YamlNode, shape: Shape, key_path: str) -> Iterator[SchemaViolation]:
    if node.value is None or shape == ANY:
        return
    if isinstance(shape, dict):
        yield from _check_mapping(node, shape, key_path)
    elif isinstance(shape, list):
        if not isinstance(node.value, list):
            yield node.place, f"{key_path} is not a list"
            return
        (item_shape,) = shape
        for item in node.value:
            yield from _check_value(item, item_shape, key_path)
    elif not _has_type(node, shape):
        yield node.place, f"{key_path} is {_describe_value(node)}, expected {shape}"


def _check_mapping(node: YamlNode, shape: dict[str, Shape], key_path: str) -> Iterator[SchemaViolation]:
    if not isinstance(node.value, dict):
        yield node.place, f"{key_path} is {_describe_value(node)}, expected a mapping"
        return

    field_shapes = {key.lower(): field_shape for key, field_shape in shape.items()}
    for key, child in node.value.items():
        field_shape = field_shapes.get(key.lower())
        child_path = f"{key_path}.{key}" if key_path else key
        if field_shape is None:
            yield child.place, f"{child_path} is not a field of a kustomization"
        else:
            yield from _check_value(child, field_shape, child_path)


def _has_type(node: YamlNode, shape: str) -> bool:
    value = node.value
    if shape == _TEXT_MAP:
        return isinstance(value, dict) and all(isinstance(child.value, str | None) for child in value.values())
    if shape == NUMBER:
        return isinstance(value, int) and not isinstance(value, bool)
    if shape == _BOOLEAN:
        return isinstance(value, bool)
    return isinstance(value, str)


def _describe_value(node: YamlNode) -> str:
    if isinstance(node.value, dict):
        return "a mapping"
    if isinstance(node.value, list):
        return "a list"
    return repr(node.value)[:_MAX_QUOTED_LENGTH]
