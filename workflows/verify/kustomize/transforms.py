"""kustomize's transformers as pure functions on objects: patch, set the namespace, rename, label and annotate."""

from dataclasses import dataclass
from typing import Any

from workflows.verify.kustomize.merge import KustomizeError, MissingTarget, strategic_merge
from workflows.verify.kustomize.operations import apply_operations
from workflows.verify.kustomize.selectors import CLUSTER_SCOPED, effective_namespace, matches_target
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode

CLUSTER_SCOPED_CUSTOM_KINDS = frozenset(("ServerClass", "Server", "Environment", "ClusterIssuer"))
"""Cluster-scoped custom resources. The API server drops the namespace that kustomize sets on them."""
NEVER_RENAMED_KINDS = frozenset(("CustomResourceDefinition", "APIService", "Namespace"))
SCALABLE_KINDS = frozenset(("Deployment", "ReplicationController", "ReplicaSet", "StatefulSet"))
"""The kinds that a kustomization's `replicas:` can scale."""


@dataclass(frozen=True, slots=True)
class NamespaceMove:
    """A record that a kustomization's `namespace:` overrode an object's explicit namespace."""

    item: Object
    namespace: YamlNode


Identity = tuple[str, str, str, str, str]
"""What tells objects apart in kustomize: (group, version, kind, namespace, name)."""


def all_identities(resource: Object) -> set[Identity]:
    """Return the object's current and earlier kustomize identities: (group, version, kind, namespace, name)."""
    names = [*resource.former_names, (resource.namespace, resource.name)]
    return {_identity(resource, namespace, name) for namespace, name in names}


def object_identity(resource: Object) -> Identity:
    return _identity(resource, resource.namespace, resource.name)


def _identity(resource: Object, namespace: str, name: str) -> Identity:
    return resource.group, resource.version, resource.kind, effective_namespace(resource, namespace), name


def apply_patch(
    resources: list[Object],
    target: YamlNode | None,
    patch: YamlNode,
    options: YamlNode | None = None,
    *,
    stringify: bool = False,
) -> list[Object]:
    """Apply a patch, and return all objects except those that `$patch: delete` removes. Raises KustomizeError.

    Like kustomize, this first converts the patch's label and annotation values (including null) to strings if the patch
    has a target. With `stringify=True`, they are converted even without a target.
    """
    if isinstance(patch.value, list):
        return _apply_json_patch(resources, target, patch)
    if not isinstance(patch.value, dict):
        raise KustomizeError("it is neither an object nor a list of operations")
    if not patch.text("kind") or not patch.text("metadata", "name"):
        raise KustomizeError("it has no kind or no metadata.name; a merge patch has both")

    if stringify or target is not None:
        patch = stringify_metadata(patch, "labels", "annotations")

    if target is None:
        selected = [_find_patch_target(resources, Object(patch))]
    else:
        selected = [resource for resource in resources if matches_target(target, resource)]
    selected_ids = {id(resource) for resource in selected}

    remaining = []
    for resource in resources:
        if id(resource) not in selected_ids:
            remaining.append(resource)
        elif patched := _apply_merge_patch(resource, patch, options):
            remaining.append(patched)
    return require_unique(remaining)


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
    """Return a copy of a YAML mapping in which `key` is set to `value`."""
    return YamlNode({**mapping.value, key: value}, mapping.place)


def _format_scalar(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    return str(value)


def _apply_json_patch(resources: list[Object], target: YamlNode | None, patch: YamlNode) -> list[Object]:
    if target is None:
        raise KustomizeError("it is a list of operations, and there is no target")

    patched = []
    for resource in resources:
        if matches_target(target, resource):
            root = apply_operations(resource.root, patch)
            patched.append(resource.with_root(stringify_metadata(root, "annotations")))
        else:
            patched.append(resource)
    return patched


def _find_patch_target(resources: list[Object], patch: Object) -> Object:
    """Return the one object that a patch without a `target` names by its own kind and name. Raises KustomizeError."""
    matches = [resource for resource in resources if object_identity(patch) in all_identities(resource)]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise KustomizeError(f"{len(matches)} objects are meant by {patch}")

    similar = [resource for resource in resources if (resource.kind, resource.name) == (patch.kind, patch.name)]
    hint = f"; there is {similar[0].root.text('apiVersion')} {similar[0]}" if similar else ""
    raise MissingTarget(f"there is no {patch.root.text('apiVersion')} {patch} to patch{hint}")


def _apply_merge_patch(resource: Object, patch: YamlNode, options: YamlNode | None) -> Object | None:
    """Return the patched object, or None if the patch deletes it."""
    may_rename = _is_enabled(options, "allowNameChange")
    may_change_kind = _is_enabled(options, "allowKindChange")
    changes = _without_identity(patch, keep_name=may_rename, keep_kind=may_change_kind)

    root = strategic_merge(resource.root, changes)
    if root is None or not root.value:
        return None
    root = stringify_metadata(root, "annotations")
    if may_rename or may_change_kind:
        # `with_root` records the old name, by which a later patch can still select the object.
        return resource.with_root(root)
    return Object(root, resource.former_names)


def _is_enabled(options: YamlNode | None, name: str) -> bool:
    option = options.at(name) if options else None
    return option is not None and option.value is True


def _without_identity(patch: YamlNode, *, keep_name: bool, keep_kind: bool) -> YamlNode:
    """Return the patch without its apiVersion, kind, namespace and name, which only select the object to patch."""
    content = dict(patch.value)
    content.pop("apiVersion", None)
    if not keep_kind:
        content.pop("kind", None)

    if metadata := dict(patch.entries("metadata")):
        metadata.pop("namespace", None)
        if not keep_name:
            metadata.pop("name", None)
        content["metadata"] = YamlNode(metadata, content["metadata"].place)
    return YamlNode(content, patch.place)


def set_namespace(resources: list[Object], namespace: YamlNode) -> tuple[list[Object], list[NamespaceMove]]:
    """Apply a kustomization's `namespace` field to the objects.

    Return the updated objects, and a NamespaceMove for each one that had specified a different namespace. As in
    kustomize, references inside custom resources are not changed. Raises KustomizeError if two objects end up with the
    same identity.
    """
    result, moves = [], []
    for resource in resources:
        if (resource.group, resource.kind) == ("", "Namespace"):
            result.append(resource.with_root(_with_metadata(resource, "name", namespace)))
        elif (resource.group, resource.kind) in CLUSTER_SCOPED:
            result.append(resource)
        else:
            result.append(resource.with_root(_with_metadata(resource, "namespace", namespace)))
            had_other_namespace = resource.namespace not in ("", str(namespace.value))
            if had_other_namespace and resource.kind not in CLUSTER_SCOPED_CUSTOM_KINDS:
                moves.append(NamespaceMove(resource, namespace))
    return require_unique(result), moves


def add_name_affixes(resource: Object, prefix: str, suffix: str) -> Object:
    old_name = resource.root.at("metadata", "name")
    if resource.kind in NEVER_RENAMED_KINDS or old_name is None:
        return resource
    new_name = YamlNode(f"{prefix}{old_name.value}{suffix}", old_name.place)
    return resource.with_root(_with_metadata(resource, "name", new_name))


def set_replicas(resources: list[Object], replica: YamlNode) -> list[Object]:
    """Apply one entry of a kustomization's `replicas:` list.

    Raises KustomizeError if no object that kustomize can scale has the entry's name. kustomize cannot scale
    MachineDeployments.
    """
    name = replica.text("name")
    count = replica.entries().get("count", YamlNode(0, replica.place))
    selected = [resource for resource in resources if resource.kind in SCALABLE_KINDS and _has_had_name(resource, name)]
    if not selected:
        raise MissingTarget(
            f"`replicas` of {name!r} fits none of {', '.join(sorted(SCALABLE_KINDS))}; patch other kinds"
        )
    return [_with_replicas(resource, count) if resource in selected else resource for resource in resources]


def _with_replicas(resource: Object, count: YamlNode) -> Object:
    old_spec = resource.root.at("spec") or YamlNode({}, resource.root.place)
    spec = _with_entry(old_spec, "replicas", count)
    return Object(_with_entry(resource.root, "spec", spec), resource.former_names)


def _has_had_name(resource: Object, name: str) -> bool:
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
    """Return a copy of the object's YAML in which `metadata.<key>` is set to `value`."""
    old_metadata = resource.root.at("metadata")
    place = old_metadata.place if old_metadata else resource.root.place
    entries = resource.root.entries("metadata") | {key: value}
    return _with_entry(resource.root, "metadata", YamlNode(entries, place))
