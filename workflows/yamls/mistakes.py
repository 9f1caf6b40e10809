"""Turn pydantic validation errors into readable messages with the line, key, and actual and expected value."""

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple, get_args, get_origin

from pydantic import BaseModel, ValidationError

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.messages.text import did_you_mean

Keys = Sequence[str | int]
Section = tuple[str, ...]
"""The path of a mapping, without list indexes."""

_EXPECTED_BY_ERROR_TYPE = {
    "string_type": "a string (quote it if it looks like a number)",
    "int_type": "an integer",
    "bool_type": "true or false",
    "dict_type": "a mapping",
    "tuple_type": "a list",
    "greater_than_equal": "{ge} or more",
    "less_than_equal": "{le} or less",
}
"""A description of the expected value, by pydantic error type."""
_FEW_KEYS = 6
"""Up to this many valid keys are listed even for a key that is known elsewhere, since it may only share the name."""
_TYPO_SIMILARITY = 0.85
"""How similar to a valid key, from 0 to 1, a key that is known elsewhere must be to count as a possible typo."""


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
    what each regex accepts. `parent_keys` gives the parent of each key that belongs in a dict, not in a model.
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
        section = tuple(name for name in parents if isinstance(name, str))
        places = _describe_places(str(key), section, model, parent_keys)
        return _describe_unknown_key(str(key), _valid_keys_at(model, parents), places)

    if error_type == "model_type":
        expected = f"a mapping; its keys are {', '.join(_valid_keys_at(model, problem['loc']))}"
    elif error_type == "string_pattern_mismatch":
        expected = pattern_descriptions[context["pattern"]]
    else:
        expected = _EXPECTED_BY_ERROR_TYPE[error_type].format(**context)
    if error_type == "string_type" and node.raw_text:
        # Show what the user typed: YAML has already turned a version such as 1.10 into the number 1.1.
        return f"seen {node.raw_text}, expected {expected}"
    return f"seen {describe_value(problem['input'])}, expected {expected}"


def _describe_unknown_key(key: str, valid_keys: list[str], places: list[str]) -> str:
    hint = did_you_mean(key, valid_keys)
    expected = f", expected one of {', '.join(valid_keys)}"
    if not places:
        return f"unknown key{hint or expected}"

    advice = f"move it {' or '.join(places)}"
    if len(valid_keys) <= _FEW_KEYS:
        return f"unknown key here{expected}; {advice}"
    if typo_hint := did_you_mean(key, valid_keys, _TYPO_SIMILARITY):
        return f"unknown key{typo_hint} If not, {advice}"
    return f"unknown key here; {advice}"


def _describe_places(key: str, section: Section, model: type[BaseModel], parent_keys: Mapping[str, str]) -> list[str]:
    """Return the places nearest to `section` where the key is valid, such as "under `preconditions`"."""
    homes_by_distance: dict[int, list[Section]] = {}
    for home, keys in _nearby_sections(model, section):
        if key in keys:
            valid_in = home
        elif parent_keys.get(key) in keys:
            valid_in = (*home, parent_keys[key])
        else:
            continue
        homes_by_distance.setdefault(_distance(valid_in, section), []).append(valid_in)
    if not homes_by_distance:
        return []

    places = []
    for home in homes_by_distance[min(homes_by_distance)]:
        if not home:
            places.append("to the top level")
        elif home[: len(section)] == section:
            places.append(f"under `{'.'.join(home[len(section) :])}`")
        else:
            places.append(f"under the top-level `{'.'.join(home)}`")
    return places


def _distance(first: Section, second: Section) -> int:
    """Return the number of levels up and down from one section to the other."""
    while first and second and first[0] == second[0]:
        first, second = first[1:], second[1:]
    return len(first) + len(second)


def _nearby_sections(
    model: type[BaseModel], section: Section, path: Section = ()
) -> Iterator[tuple[Section, list[str]]]:
    """Yield each mapping from which a key may have strayed into `section`, with its valid keys.

    The entries of an unrelated list are left out, because they have common keys such as `name` and `kind`.
    """
    yield path, _valid_keys_at(model, ())
    for field in model.model_fields.values():
        nested_model = _model_of(field.annotation)
        nested_path = (*path, str(field.alias))
        is_related = nested_path[: len(section)] == section[: len(nested_path)]
        if nested_model and (is_related or get_origin(field.annotation) is not tuple):
            yield from _nearby_sections(nested_model, section, nested_path)


def describe_value(value: object) -> str:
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
            model = _model_of(field.annotation) or model
    return [str(info.alias) for info in model.model_fields.values()]


def _model_of(annotation: object) -> type[BaseModel] | None:
    """Return the model class inside an optional or list annotation, such as `Pool` in `tuple[Pool, ...] | None`."""
    if arguments := get_args(annotation):
        return _model_of(arguments[0])
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    return None
