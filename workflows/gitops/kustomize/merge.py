"""Strategic merge patches, as kustomize applies them to custom resources: no list has merge keys there."""

from guards.shared.located import YamlNode


class KustomizeError(Exception):
    """Raised where kustomize would fail. The message gives the reason."""


class MissingTarget(KustomizeError):
    """Raised if a target object is missing from the build. It may come from a source that verify does not read."""


def strategic_merge(base: YamlNode, patch: YamlNode) -> YamlNode | None:
    """Apply a strategic merge patch to a value. Return None if the patch deletes it. Raises KustomizeError."""
    if not isinstance(patch.value, dict):
        return _replace_value(base, patch)

    directive = patch.text("$patch")
    if directive not in ("", "delete", "replace", "merge"):
        raise KustomizeError(f"$patch is {directive!r}, expected delete, replace or merge")
    if directive == "delete":
        return None

    content = {key: node for key, node in patch.value.items() if key != "$patch"}
    if base.value is not None and not isinstance(base.value, dict):
        raise KustomizeError(f"the patch has a mapping at line {patch.place.line}, the object has {_type_name(base)}")
    if directive == "replace":
        return YamlNode(content, patch.place)
    return _merge_fields(base, content)


def _merge_fields(base: YamlNode, fields: dict[str, YamlNode]) -> YamlNode:
    result = dict(base.value or {})
    for key, node in fields.items():
        old = result.pop(key, None)
        if node.value is None:  # null deletes the field
            continue
        # A new field is merged too, which drops the nulls and the directives in it.
        new = strategic_merge(old or YamlNode(None, node.place), node)
        if new is not None:
            result[key] = new
    return YamlNode(result, base.place)


def _replace_value(base: YamlNode, patch: YamlNode) -> YamlNode:
    """Return the scalar or list of a patch as it takes the place of `base`."""
    if patch.value is None:
        return patch
    if base.value is not None and _type_name(patch) != _type_name(base):
        raise KustomizeError(
            f"the patch has {_type_name(patch)} at line {patch.place.line}, the object has {_type_name(base)}"
        )
    if base.is_quoted and not isinstance(patch.value, str | list):  # a quoted value stays a string
        return YamlNode(str(patch.value).lower(), patch.place, '"')
    return patch


def _type_name(node: YamlNode) -> str:
    if isinstance(node.value, dict):
        return "a mapping"
    if isinstance(node.value, list):
        return "a list"
    return "a single value"
