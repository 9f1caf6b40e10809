"""Apply one patch of a kustomization to the objects of a build, as kustomize does.

A patch has one of two forms:

- A *JSON patch* is a list of operations, such as `{op: replace, path: /spec/replicas, value: 3}`. It needs a `target`,
  the selector that stands beside the patch in the kustomization.
- A *merge patch* is a partial object. With a `target`, it is merged into every object that matches. Without one, its
  own kind and name must identify exactly one object, by that object's current name or an earlier one.

A merge patch changes an object's name or kind only if its `options` set `allowNameChange` or `allowKindChange`.

JSON patches follow kustomize's library, evanphx/json-patch 4. Source locations are kept.
"""

from guards.judge.talos.patches import JSON6902_VERBS
from guards.shared.located import YamlNode
from guards.shared.yaml_reading import YamlLimitExceeded
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget, strategic_merge
from workflows.gitops.kustomize.selectors import matches_target
from workflows.gitops.kustomize.transforms import all_identities, object_identity, require_unique, stringify_metadata
from workflows.gitops.objects import Object

MAX_COPIED_VALUES = 100_000
"""The limit for one JSON patch operation. Repeatedly copying a value into itself doubles its size each time."""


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

    # All objects are selected before any is patched, so that an error in the target is the one reported.
    if target is None:
        named_resource = _find_named_resource(resources, Object(patch))
        selection = [resource is named_resource for resource in resources]
    else:
        selection = [matches_target(target, resource) for resource in resources]

    remaining = []
    for resource, is_selected in zip(resources, selection, strict=True):
        if not is_selected:
            remaining.append(resource)
        elif patched := _apply_merge_patch(resource, patch, options):
            remaining.append(patched)
    return require_unique(remaining)


def _apply_json_patch(resources: list[Object], target: YamlNode | None, patch: YamlNode) -> list[Object]:
    if target is None:
        raise KustomizeError("it is a list of operations, and there is no target")

    patched = []
    for resource in resources:
        if matches_target(target, resource):
            root = apply_json6902_patch(resource.root, patch)
            patched.append(resource.with_root(stringify_metadata(root, "annotations")))
        else:
            patched.append(resource)
    return patched


def _find_named_resource(resources: list[Object], patch: Object) -> Object:
    """Return the one object that a patch without a `target` names by its own kind and name. Raises KustomizeError."""
    matches = [resource for resource in resources if object_identity(patch) in all_identities(resource)]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise KustomizeError(f"{len(matches)} objects are meant by {patch}")

    problem = f"there is no {patch.root.text('apiVersion')} {patch} to patch"
    for resource in resources:
        if (resource.kind, resource.name) == (patch.kind, patch.name):
            raise MissingTarget(f"{problem}; there is {resource.root.text('apiVersion')} {resource}")
    raise MissingTarget(problem)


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


def apply_json6902_patch(target: YamlNode, operations: YamlNode) -> YamlNode:
    """Apply JSON6902 operations to an object and return the result. Raises KustomizeError."""
    for operation in operations.value:
        target = _apply_operation(target, operation)
    return target


def _apply_operation(target: YamlNode, operation: YamlNode) -> YamlNode:
    verb = operation.text("op")
    if verb not in JSON6902_VERBS or "path" not in operation.entries():
        raise KustomizeError(
            f"operation {verb!r} on {operation.text('path')!r}, expected {', '.join(JSON6902_VERBS)} and a path"
        )

    path = _parse_pointer(operation.text("path"))
    value = operation.entries().get("value", YamlNode(None, operation.place))

    # Both are an `add` of the value at `from`. A `move` first removes it there.
    if verb in ("move", "copy"):
        origin = _parse_pointer(operation.text("from"))
        value = _get(target, origin)
        if _count_values(value) > MAX_COPIED_VALUES:
            raise YamlLimitExceeded(f"{MAX_COPIED_VALUES:,} values that one operation copies")
        if verb == "move":
            target = _set_or_remove(target, origin, None)
        verb = "add"

    if verb == "test":
        if not path or not _is_json_equal(_get(target, path), value):
            raise KustomizeError(f"test of {operation.text('path')!r} fails")
        return target

    if not path:
        raise KustomizeError(f"operation {verb!r} on the whole object is not one that verify can follow")
    if verb == "remove":
        return _set_or_remove(target, path, None)
    return _set_or_remove(target, path, value, insert=verb == "add")


def _count_values(node: YamlNode) -> int:
    children = node.items() or node.entries().values()
    return 1 + sum(_count_values(child) for child in children)


def _parse_pointer(path: str) -> list[str]:
    """Split a JSON pointer such as `/spec/a~1b` into keys. In a key, `~1` stands for `/` and `~0` for `~`."""
    return [part.replace("~1", "/").replace("~0", "~") for part in path.split("/")[1:]]


def _get(node: YamlNode, path: list[str]) -> YamlNode:
    """Return the node at the path. A missing last key gives null, as in evanphx/json-patch."""
    for depth, key in enumerate(path, start=1):
        is_last = depth == len(path)
        if isinstance(node.value, list):
            node = node.value[_parse_index(node, key)]
        elif isinstance(node.value, dict) and (key in node.value or is_last):
            node = node.value.get(key, YamlNode(None, node.place))
        else:
            raise KustomizeError(f"there is nothing at {key!r}")
    return node


def _parse_index(node: YamlNode, key: str, *, allow_end: bool = False) -> int:
    """Parse a list index; negative ones count from the end. `allow_end` admits the position after the last item."""
    size = len(node.value) + 1 if allow_end else len(node.value)
    try:
        index = int(key)
    except ValueError as error:
        raise KustomizeError(f"there is no item {key!r}") from error
    if not -size <= index < size:
        raise KustomizeError(f"there is no item {key!r}")
    return index % size


def _set_or_remove(node: YamlNode, path: list[str], value: YamlNode | None, *, insert: bool = False) -> YamlNode:
    """Return a copy of the YAML node with `value` set at `path`. If `value` is None, remove the entry at `path`.

    In a list, the value replaces an item unless `insert` is true.

    As in evanphx/json-patch, the JSON patch operation `replace` also works on a key that does not exist.
    """
    key, *rest = path
    if isinstance(node.value, list):
        return _set_or_remove_item(node, key, rest, value, insert)

    key_must_exist = bool(rest) or value is None
    if not isinstance(node.value, dict) or (key_must_exist and key not in node.value):
        raise KustomizeError(f"there is nothing at {key!r}")

    content = dict(node.value)
    if rest:
        content[key] = _set_or_remove(content[key], rest, value, insert=insert)
    elif value is None:
        del content[key]
    else:
        content[key] = value
    return YamlNode(content, node.place)


def _set_or_remove_item(node: YamlNode, key: str, rest: list[str], value: YamlNode | None, insert: bool) -> YamlNode:
    """Do what `_set_or_remove` does, for a list. The key `-` means the position after the last item."""
    content = list(node.value)
    if rest:
        index = _parse_index(node, key)
        content[index] = _set_or_remove(content[index], rest, value, insert=insert)
    elif value is None:
        del content[_parse_index(node, key)]
    elif insert:
        index = len(content) if key == "-" else _parse_index(node, key, allow_end=True)
        content.insert(index, value)
    else:
        content[_parse_index(node, key)] = value
    return YamlNode(content, node.place)


def _is_json_equal(node: YamlNode, other: YamlNode) -> bool:
    """Return whether two nodes are equal as JSON, where 1 differs from true."""
    return _tag_booleans(node.to_python()) == _tag_booleans(other.to_python())


def _tag_booleans(value: object) -> object:
    """Pair each scalar with whether it is a boolean, because in Python `True == 1`."""
    if isinstance(value, dict):
        return {key: _tag_booleans(child) for key, child in value.items()}
    if isinstance(value, list):
        return [_tag_booleans(child) for child in value]
    return isinstance(value, bool), value
