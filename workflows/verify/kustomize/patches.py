"""Apply one patch of a kustomization to the objects of a build, as kustomize does.

A patch has one of two forms:

- A *JSON patch* is a list of operations, such as `{op: replace, path: /spec/replicas, value: 3}`. It needs a `target`,
  the selector that stands beside the patch in the kustomization.
- A *merge patch* is a partial object. With a `target`, it is merged into every object that matches. Without one, its
  own kind and name must identify exactly one object, by that object's current name or an earlier one.

A merge patch changes an object's name or kind only if its `options` set `allowNameChange` or `allowKindChange`.
"""

from workflows.verify.kustomize.merge import KustomizeError, MissingTarget, strategic_merge
from workflows.verify.kustomize.operations import apply_json6902_patch
from workflows.verify.kustomize.selectors import matches_target
from workflows.verify.kustomize.transforms import all_identities, object_identity, require_unique, stringify_metadata
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode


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
