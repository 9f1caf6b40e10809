"""kustomize's transformers as pure functions on objects: set the namespace, rename, label, annotate and scale.

`builder` calls them in that order for each kustomization. Patches are in `patches`.

An `Object` holds its YAML in `root`, a tree of `YamlNode`s. Each node has a `place`, the file and line that it came
from. The functions carry the places along, so that a finding can point to the line that set a value.

An object also remembers its `former_names`. If a base renames `web` to `prod-web`, an overlay can still refer to `web`.
`resource.with_root(...)` adds the current name to that list, whereas `Object(..., resource.former_names)` does not.
"""

from dataclasses import dataclass

from guards.shared.located import YamlNode
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget
from workflows.gitops.kustomize.selectors import CLUSTER_SCOPED_KINDS, effective_namespace
from workflows.gitops.objects import Object

_CLUSTER_SCOPED_CUSTOM_KINDS = frozenset(("ServerClass", "Server", "Environment", "ClusterIssuer"))
"""Cluster-scoped custom resources. The API server drops the namespace that kustomize sets on them."""
NEVER_RENAMED_KINDS = frozenset(("CustomResourceDefinition", "APIService", "Namespace"))
_SCALABLE_KINDS = frozenset(("Deployment", "ReplicationController", "ReplicaSet", "StatefulSet"))
"""The kinds that a kustomization's `replicas:` can scale."""


@dataclass(frozen=True, slots=True)
class NamespaceOverride:
    """A record that a kustomization's `namespace:` overrode an object's explicit namespace."""

    manifest: Object
    namespace_node: YamlNode


Identity = tuple[str, str, str, str, str]  # in kustomize: (group, version, kind, namespace, name)


def set_namespace(resources: list[Object], namespace: YamlNode) -> tuple[list[Object], list[NamespaceOverride]]:
    """Apply a kustomization's `namespace` field to the objects.

    Return the updated objects, and a NamespaceOverride for each one that had specified a different namespace. As in
    kustomize, references inside custom resources are not changed. Raises KustomizeError if two objects end up with the
    same identity.
    """
    updated = []
    overrides = []
    for resource in resources:
        if (resource.group, resource.kind) == ("", "Namespace"):
            updated.append(resource.with_root(_with_metadata(resource, "name", namespace)))
        elif resource.kind in CLUSTER_SCOPED_KINDS.get(resource.group, ()):
            updated.append(resource)
        else:
            updated.append(resource.with_root(_with_metadata(resource, "namespace", namespace)))
            had_other_namespace = resource.namespace not in ("", str(namespace.value))
            if had_other_namespace and resource.kind not in _CLUSTER_SCOPED_CUSTOM_KINDS:
                overrides.append(NamespaceOverride(resource, namespace))
    return require_unique(updated), overrides


def add_name_affixes(resource: Object, prefix: str, suffix: str) -> Object:
    old_name = resource.root.at("metadata", "name")
    if resource.kind in NEVER_RENAMED_KINDS or old_name is None:
        return resource
    new_name = YamlNode(f"{prefix}{old_name.value}{suffix}", old_name.place)
    return resource.with_root(_with_metadata(resource, "name", new_name))


def set_replicas(resources: list[Object], replica: YamlNode) -> list[Object]:
    """Apply one entry of a kustomization's `replicas:` list.

    Raises KustomizeError if no object that kustomize can scale has the entry's name, or if its spec is no mapping.
    kustomize cannot scale MachineDeployments.
    """
    name = replica.text("name")
    count = replica.entries().get("count", YamlNode(0, replica.place))
    updated = []
    has_match = False
    for resource in resources:
        if resource.kind in _SCALABLE_KINDS and _has_current_or_former_name(resource, name):
            resource = _with_replicas(resource, count)
            has_match = True
        updated.append(resource)
    if not has_match:
        raise MissingTarget(
            f"`replicas` of {name!r} fits none of {', '.join(sorted(_SCALABLE_KINDS))}; patch other kinds"
        )
    return updated


def _with_replicas(resource: Object, count: YamlNode) -> Object:
    old_spec = resource.root.at("spec") or YamlNode({}, resource.root.place)
    if not isinstance(old_spec.value, dict):
        place = old_spec.place
        raise KustomizeError(f"`replicas` cannot scale {resource}: its spec at {place.path}:{place.line} is no mapping")
    spec = _with_entry(old_spec, "replicas", count)
    return Object(_with_entry(resource.root, "spec", spec), resource.former_names)


def _has_current_or_former_name(resource: Object, name: str) -> bool:
    return name == resource.name or any(name == earlier for _, earlier in resource.former_names)


def add_labels(resource: Object, kustomization: YamlNode) -> Object:
    for entry in kustomization.items("labels"):
        resource = add_metadata_entries(resource, "labels", entry.entries("pairs"))
    return add_metadata_entries(resource, "labels", kustomization.entries("commonLabels"))


def add_metadata_entries(resource: Object, field: str, pairs: dict[str, YamlNode]) -> Object:
    """Return the object with `pairs` added to a metadata field, which is "labels" or "annotations"."""
    if not pairs:
        return resource
    old_pairs = resource.root.entries("metadata", field)
    merged = YamlNode(old_pairs | pairs, resource.place("metadata", field))
    return Object(_with_metadata(resource, field, merged), resource.former_names)


def _with_metadata(resource: Object, key: str, value: YamlNode) -> YamlNode:
    old_metadata = resource.root.at("metadata")
    place = old_metadata.place if old_metadata else resource.root.place
    entries = resource.root.entries("metadata") | {key: value}
    return _with_entry(resource.root, "metadata", YamlNode(entries, place))


def all_identities(resource: Object) -> set[Identity]:
    """Return the object's current and earlier identities."""
    names = [*resource.former_names, (resource.namespace, resource.name)]
    return {_identity(resource, namespace, name) for namespace, name in names}


def object_identity(resource: Object) -> Identity:
    return _identity(resource, resource.namespace, resource.name)


def _identity(resource: Object, namespace: str, name: str) -> Identity:
    return resource.group, resource.version, resource.kind, effective_namespace(resource, namespace), name


def require_unique(resources: list[Object]) -> list[Object]:
    """Return the objects unchanged, or raise KustomizeError if two have the same identity."""
    seen = set[Identity]()
    for resource in resources:
        if object_identity(resource) in seen:
            raise KustomizeError(f"two objects become {resource}")
        seen.add(object_identity(resource))
    return resources


def stringify_metadata(root: YamlNode, *fields: str) -> YamlNode:
    """Convert the values of the given metadata fields to strings, as kustomize does: -1 to "-1", and null to "null"."""
    metadata = dict(root.entries("metadata"))
    for field in fields:
        if pairs := root.entries("metadata", field):
            content = {key: YamlNode(_format_scalar(node.value), node.place) for key, node in pairs.items()}
            metadata[field] = YamlNode(content, metadata[field].place)
    if not metadata:
        return root
    metadata_node = YamlNode(metadata, root.value["metadata"].place)
    return _with_entry(root, "metadata", metadata_node)


def _with_entry(mapping: YamlNode, key: str, value: YamlNode) -> YamlNode:
    return YamlNode({**mapping.value, key: value}, mapping.place)


def _format_scalar(value: object) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    return str(value)
