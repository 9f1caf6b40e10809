"""Turn pydantic validation errors into readable messages with the line, key, and actual and expected value."""

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import BaseModel, ValidationError

from guards.shared.text import did_you_mean
from workflows.yamls.located import Node, Place

Keys = Sequence[str | int]

EXPECTED = {
    "string_type": "a string (quote it if it looks like a number)",
    "int_type": "an integer",
    "bool_type": "true or false",
    "dict_type": "a mapping",
    "tuple_type": "a list",
    "greater_than_equal": "{ge} or more",
    "less_than_equal": "{le} or less",
}
"""A description of the expected value, by pydantic error type."""


def mistakes(
    root: Node,
    model: type[BaseModel],
    error: ValidationError,
    forms: Mapping[str, str],
    nested: Mapping[str, str] | None = None,
) -> list[str]:
    """Return the errors in file order, like `site.yaml:7: clusters[0].name: seen 'Home', expected …`.

    A value that is used in several places is reported once, at its definition. `forms` maps a regex pattern to its
    description. `nested` maps a key that users often put one level too high to its correct parent.
    """
    found: dict[tuple[Place, str], str] = {}
    for problem in sorted(error.errors(), key=lambda problem: len(problem["loc"])):
        node, path = _found(root, problem["loc"])
        place, key, complaint = node.place, problem["loc"][-1:], _complaint(problem, node, model, forms, nested or {})
        found.setdefault((place, f"{key} {complaint}"), f"{place.path}:{place.line}: {path}: {complaint}")
    return [found[each] for each in sorted(found, key=lambda each: each[0])]


def _complaint(
    problem: Any, node: Node, model: type[BaseModel], forms: Mapping[str, str], nested: Mapping[str, str]
) -> str:
    kind, context = problem["type"], problem.get("ctx", {})
    if kind == "missing":
        return "missing"
    if kind == "value_error":
        return str(context["error"])
    if kind == "extra_forbidden":
        known = _keys_at(model, problem["loc"][:-1])
        if (parent := nested.get(problem["loc"][-1])) in known:
            return f"unknown key here; move it under `{parent}`"
        return "unknown key" + (did_you_mean(str(problem["loc"][-1]), known) or f", expected one of {', '.join(known)}")
    if kind == "model_type":
        known = _keys_at(model, problem["loc"])
        return f"seen {_seen(problem['input'])}, expected a mapping; its keys are {', '.join(known)}"
    expected = forms[context["pattern"]] if kind == "string_pattern_mismatch" else EXPECTED[kind].format(**context)
    seen = node.typed if kind == "string_type" and node.typed else _seen(problem["input"])
    return f"seen {seen}, expected {expected}"


def _seen(value: Any) -> str:
    if value is None or isinstance(value, bool):
        return {None: "nothing", True: "true", False: "false"}[value]
    if isinstance(value, dict | list):
        return "a mapping" if isinstance(value, dict) else "a list"
    return repr(value)


def _found(root: Node, keys: Keys) -> tuple[Node, str]:
    """Return the YAML node nearest to a pydantic error location, and its dotted path.

    A list index that does not exist in the file is left out of the path. This happens if the user wrote a single value
    where the model has a one-item list.
    """
    here, path = root, ""
    for key in keys:
        below, absent = here.nearest(key)
        if not (absent and isinstance(key, int)):
            path += f"[{key}]" if isinstance(key, int) else f".{key}"
        here = below
    return here, path.removeprefix(".") or "the file"


def _keys_at(model: type[BaseModel], keys: Keys) -> list[str]:
    """Return the valid keys of the mapping that `keys` lead to."""
    for key in keys:
        if isinstance(key, str):
            field = next(info for name, info in model.model_fields.items() if key in (info.alias, name))
            model = _model_of(field.annotation)
    return [str(info.alias) for info in model.model_fields.values()]


def _model_of(annotation: Any) -> type[BaseModel]:
    """Return the model class inside an optional or list annotation."""
    return annotation if isinstance(annotation, type) else _model_of(annotation.__args__[0])
