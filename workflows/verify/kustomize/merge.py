"""Strategic merge patches, as kustomize applies them to custom resources: no list has merge keys there."""

from workflows.yamls.located import Node


class NoFit(Exception):
    """Raised where kustomize would fail. The message gives the reason."""


class Absent(NoFit):
    """Raised if a target object is missing from the build. It may come from a source that verify does not read."""


def merged(below: Node, patch: Node) -> Node | None:
    """Apply a strategic merge patch to a value. Return None if the patch deletes it. Raises NoFit."""
    if not isinstance(patch.value, dict):
        if patch.value is not None and below.value is not None and _shape(patch) != _shape(below):
            raise NoFit(f"the patch has {_shape(patch)} at line {patch.place.line}, the object has {_shape(below)}")
        return _in_quotes(patch) if below.quoted else patch
    directive = patch.text("$patch")
    if directive not in ("", "delete", "replace", "merge"):
        raise NoFit(f"$patch is {directive!r}, expected delete, replace or merge")
    if directive == "delete":
        return None
    content = {key: node for key, node in patch.value.items() if key != "$patch"}
    if below.value is not None and not isinstance(below.value, dict):
        raise NoFit(f"the patch has a mapping at line {patch.place.line}, the object has {_shape(below)}")
    if directive == "replace":
        return Node(content, patch.place)
    return _merged_fields(below, content)


def _merged_fields(below: Node, fields: dict[str, Node]) -> Node:
    result = dict(below.value or {})
    for key, node in fields.items():
        old = result.pop(key, None)
        if node.value is None:  # null deletes the field
            continue
        # A new field is merged too, which drops the nulls and the directives in it.
        new = merged(old or Node(None, node.place), node)
        if new is not None:
            result[key] = new
    return Node(result, below.place)


def _in_quotes(patch: Node) -> Node:
    """Convert a scalar to a string, as kustomize does when it patches a quoted value."""
    if patch.value is None or isinstance(patch.value, str | list):
        return patch
    return Node(str(patch.value).lower(), patch.place, '"')


def _shape(node: Node) -> str:
    if isinstance(node.value, dict | list):
        return "a mapping" if isinstance(node.value, dict) else "a list"
    return "a single value"
