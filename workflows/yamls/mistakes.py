"""Turn pydantic validation errors into readable messages with the line, key, and actual and expected value."""

from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from pydantic import BaseModel, ValidationError

from guards.shared.text import did_you_mean
from workflows.yamls.located import SourceLocation, YamlNode

Keys = Sequence[str | int]

EXPECTED_BY_ERROR_TYPE = {
    "string_type": "a string (quote it if it looks like a number)",
    "int_type": "an integer",
    "bool_type": "true or false",
    "dict_type": "a mapping",
    "tuple_type": "a list",
    "greater_than_equal": "{ge} or more",
    "less_than_equal": "{le} or less",
}
"""A description of the expected value, by pydantic error type."""


class Mistake(NamedTuple):
    """An error at a line of an input file."""

    place: SourceLocation
    text: str

    def __str__(self) -> str:
        return f"{self.place.path}:{self.place.line}: {self.text}"


def format_validation_errors(
    root: YamlNode,
    model: type[BaseModel],
    error: ValidationError,
    pattern_descriptions: Mapping[str, str],
    parent_keys: Mapping[str, str] | None = None,
) -> list[Mistake]:
    """Return the errors in file order, like `site.yaml:7: clusters[0].name: seen 'Home', expected …`.

    A value that is used in several places is reported once, at its definition. `pattern_descriptions` says in words
    what each regex accepts. `parent_keys` maps a key that users often put one level too high to its correct parent.
    """
    mistakes: list[Mistake] = []
    reported = set()
    # Shortest paths first, so that the outermost use of a repeated value is the one that is reported.
    for problem in sorted(error.errors(), key=lambda problem: len(problem["loc"])):
        node, path = _locate(root, problem["loc"])
        description = _describe_problem(problem, node, model, pattern_descriptions, parent_keys or {})
        last_key = problem["loc"][-1:]
        identity = (node.place, last_key, description)
        if identity not in reported:
            reported.add(identity)
            mistakes.append(Mistake(node.place, f"{path}: {description}"))

    return sorted(mistakes, key=attrgetter("place"))


def _describe_problem(
    problem: Any,
    node: YamlNode,
    model: type[BaseModel],
    pattern_descriptions: Mapping[str, str],
    parent_keys: Mapping[str, str],
) -> str:
    """Describe one item of `ValidationError.errors()`. Its "loc" is the path of keys to the invalid value."""
    error_type = problem["type"]
    context = problem.get("ctx", {})
    if error_type == "missing":
        return "missing"
    if error_type == "value_error":
        return str(context["error"])
    if error_type == "extra_forbidden":
        *parents, key = problem["loc"]
        return _describe_unknown_key(str(key), _valid_keys_at(model, parents), parent_keys)

    if error_type == "model_type":
        expected = f"a mapping; its keys are {', '.join(_valid_keys_at(model, problem['loc']))}"
    elif error_type == "string_pattern_mismatch":
        expected = pattern_descriptions[context["pattern"]]
    else:
        expected = EXPECTED_BY_ERROR_TYPE[error_type].format(**context)
    # Show what the user typed: YAML has already turned a version such as 1.10 into the number 1.1.
    seen = node.raw_text if error_type == "string_type" and node.raw_text else _describe_value(problem["input"])
    return f"seen {seen}, expected {expected}"


def _describe_unknown_key(key: str, valid_keys: list[str], parent_keys: Mapping[str, str]) -> str:
    parent = parent_keys.get(key)
    if parent in valid_keys:
        return f"unknown key here; move it under `{parent}`"
    if hint := did_you_mean(key, valid_keys):
        return f"unknown key{hint}"
    return f"unknown key, expected one of {', '.join(valid_keys)}"


def _describe_value(value: object) -> str:
    if value is None:
        return "nothing"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    return repr(value)


def _locate(root: YamlNode, keys: Keys) -> tuple[YamlNode, str]:
    """Return the YAML node nearest to a pydantic error location, and its dotted path.

    A list index that does not exist in the file is left out of the path. This happens if the user wrote a single value
    where the model has a one-item list.
    """
    node = root
    path = ""
    for key in keys:
        node, missing_keys = node.find_nearest(key)
        if not isinstance(key, int):
            path += f".{key}"
        elif not missing_keys:
            path += f"[{key}]"
    return node, path.removeprefix(".") or "the file"


def _valid_keys_at(model: type[BaseModel], keys: Keys) -> list[str]:
    """Return the valid keys of the mapping that `keys` lead to."""
    for key in keys:
        if isinstance(key, str):  # skip list indexes, because `_model_of` has already unwrapped the list
            field = next(info for name, info in model.model_fields.items() if key in (info.alias, name))
            model = _model_of(field.annotation)
    return [str(info.alias) for info in model.model_fields.values()]


def _model_of(annotation: Any) -> type[BaseModel]:
    """Return the model class inside an optional or list annotation, such as `Pool` in `tuple[Pool, ...] | None`."""
    return annotation if isinstance(annotation, type) else _model_of(annotation.__args__[0])
