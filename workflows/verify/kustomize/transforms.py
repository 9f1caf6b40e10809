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


def all_identities(item: Object) -> set[Identity]:
    """Return the object's current and earlier kustomize identities: (group, version, kind, namespace, name)."""
    return {_identity(item, namespace, name) for namespace, name in (*item.former_names, (item.namespace, item.name))}


def object_identity(item: Object) -> Identity:
    return _identity(item, item.namespace, item.name)


def _identity(item: Object, namespace: str, name: str) -> Identity:
    return item.group, item.version, item.kind, effective_namespace(item, namespace), name


def apply_patch(
    items: list[Object],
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
        return _apply_json_patch(items, target, patch)
    if not isinstance(patch.value, dict):
        raise KustomizeError("it is neither an object nor a list of operations")
    if not patch.text("kind") or not patch.text("metadata", "name"):
        raise KustomizeError("it has no kind or no metadata.name; a merge patch has both")

    if stringify or target is not None:
        patch = stringify_metadata(patch, "labels", "annotations")

    if target is None:
        selected = _find_patch_target(items, Object(patch))
    else:
        selected = [item for item in items if matches_target(target, item)]
    selected_ids = {id(item) for item in selected}
    changed = [_apply_merge_patch(item, patch, options) if id(item) in selected_ids else item for item in items]
    return require_unique([item for item in changed if item is not None])


def require_unique(items: list[Object]) -> list[Object]:
    """Return the objects unchanged, or raise KustomizeError if two have the same identity."""
    seen = set[Identity]()
    for item in items:
        if object_identity(item) in seen:
            raise KustomizeError(f"two objects become {item}")
        seen.add(object_identity(item))
    return items


def stringify_metadata(root: YamlNode, *fields: str) -> YamlNode:
    """Convert the values of the given metadata fields to strings, as kustomize does: -1 to "-1", and null to "null"."""
    metadata = dict(root.entries("metadata"))
    for field in fields:
        if pairs := root.entries("metadata", field):
            content = {key: YamlNode(_format_scalar(node.value), node.place) for key, node in pairs.items()}
            metadata[field] = YamlNode(content, metadata[field].place)
    if not metadata:
        return root
    return YamlNode({**root.value, "metadata": YamlNode(metadata, root.value["metadata"].place)}, root.place)


def _format_scalar(value: Any) -> str:
    if value is None or isinstance(value, bool):
        return "null" if value is None else str(value).lower()
    return str(value)


def _apply_json_patch(items: list[Object], target: YamlNode | None, patch: YamlNode) -> list[Object]:
    if target is None:
        raise KustomizeError("it is a list of operations, and there is no target")

    patched = []
    for item in items:
        if matches_target(target, item):
            root = apply_operations(item.root, patch)
            patched.append(item.with_root(stringify_metadata(root, "annotations")))
        else:
            patched.append(item)
    return patched


def _find_patch_target(items: list[Object], patch: Object) -> list[Object]:
    """Return the one object that a patch without a `target` names by its own kind and name. Raises KustomizeError."""
    matches = [item for item in items if object_identity(patch) in all_identities(item)]
    if len(matches) == 1:
        return matches
    if matches:
        raise KustomizeError(f"{len(matches)} objects are meant by {patch}")

    similar = [item for item in items if (item.kind, item.name) == (patch.kind, patch.name)]
    hint = f"; there is {similar[0].root.text('apiVersion')} {similar[0]}" if similar else ""
    raise MissingTarget(f"there is no {patch.root.text('apiVersion')} {patch} to patch{hint}")


def _apply_merge_patch(item: Object, patch: YamlNode, options: YamlNode | None) -> Object | None:
    """Return the patched object, or None if the patch deletes it."""
    allowed = () if options is None else tuple(key for key in ("allowNameChange", "allowKindChange") if options.at(key))
    root = strategic_merge(item.root, _without_identity(patch, allowed))
    if root is None or not root.value:
        return None
    root = stringify_metadata(root, "annotations")
    return item.with_root(root) if allowed else Object(root, item.former_names)


def _without_identity(patch: YamlNode, allowed: tuple[str, ...]) -> YamlNode:
    """Return the patch without its apiVersion, kind, namespace and name, which only select the object to patch.

    The kind stays if `allowed` contains `allowKindChange`, and the name if it contains `allowNameChange`.
    """
    identity_keys = {"apiVersion"} | (set() if "allowKindChange" in allowed else {"kind"})
    content = {key: node for key, node in patch.value.items() if key not in identity_keys}
    if metadata := patch.entries("metadata"):
        names = {"namespace"} | (set() if "allowNameChange" in allowed else {"name"})
        rest = {key: node for key, node in metadata.items() if key not in names}
        content["metadata"] = YamlNode(rest, patch.value["metadata"].place)
    return YamlNode(content, patch.place)


def set_namespace(items: list[Object], namespace: YamlNode) -> tuple[list[Object], list[NamespaceMove]]:
    """Apply a kustomization's `namespace` field to the objects.

    Return the updated objects, and a NamespaceMove for each one that had specified a different namespace. As in
    kustomize, references inside custom resources are not changed. Raises KustomizeError if two objects end up with the
    same identity.
    """
    result, moves = [], []
    for item in items:
        if (item.group, item.kind) == ("", "Namespace"):
            result.append(item.with_root(_with_metadata(item, "name", namespace)))
        elif (item.group, item.kind) in CLUSTER_SCOPED:
            result.append(item)
        else:
            result.append(item.with_root(_with_metadata(item, "namespace", namespace)))
            if item.namespace not in ("", str(namespace.value)) and item.kind not in CLUSTER_SCOPED_CUSTOM_KINDS:
                moves.append(NamespaceMove(item, namespace))
    return require_unique(result), moves


def add_name_affixes(item: Object, prefix: str, suffix: str) -> Object:
    old = item.root.at("metadata", "name")
    if item.kind in NEVER_RENAMED_KINDS or old is None:
        return item
    return item.with_root(_with_metadata(item, "name", YamlNode(f"{prefix}{old.value}{suffix}", old.place)))


def set_replicas(items: list[Object], replica: YamlNode) -> list[Object]:
    """Apply one entry of a kustomization's `replicas:` list.

    Raises KustomizeError if no object that kustomize can scale has the entry's name. kustomize cannot scale
    MachineDeployments.
    """
    name = replica.text("name")
    count = replica.entries().get("count", YamlNode(0, replica.place))
    selected = [item for item in items if item.kind in SCALABLE_KINDS and _has_had_name(item, name)]
    if not selected:
        raise MissingTarget(
            f"`replicas` of {name!r} fits none of {', '.join(sorted(SCALABLE_KINDS))}; patch other kinds"
        )
    return [_with_replicas(item, count) if item in selected else item for item in items]


def _with_replicas(item: Object, count: YamlNode) -> Object:
    old_spec = item.root.at("spec") or YamlNode({}, item.root.place)
    spec = YamlNode({**old_spec.value, "replicas": count}, old_spec.place)
    return Object(YamlNode({**item.root.value, "spec": spec}, item.root.place), item.former_names)


def _has_had_name(item: Object, name: str) -> bool:
    return name == item.name or any(name == earlier for _, earlier in item.former_names)


def add_labels(item: Object, content: YamlNode) -> Object:
    for entry in content.items("labels"):
        item = add_metadata_entries(item, "labels", entry.entries("pairs"))
    return add_metadata_entries(item, "labels", content.entries("commonLabels"))


def add_metadata_entries(item: Object, field: str, pairs: dict[str, YamlNode]) -> Object:
    """Return the object with `pairs` added to a metadata field, which is "labels" or "annotations"."""
    if not pairs:
        return item
    old = item.root.entries("metadata", field)
    return Object(_with_metadata(item, field, YamlNode(old | pairs, item.place("metadata", field))), item.former_names)


def _with_metadata(item: Object, key: str, value: YamlNode) -> YamlNode:
    old = item.root.at("metadata")
    metadata = YamlNode({**item.root.entries("metadata"), key: value}, old.place if old else item.root.place)
    return YamlNode({**item.root.value, "metadata": metadata}, item.root.place)
