"""Check that a hook's parameters fit the arguments that it will receive.

All arguments are strings, passed by keyword. They come from the run, such as `machine`, or from the constants under
`with` in the config file.
"""

import inspect
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from guards.shared.hooks import HOOK_INPUTS
from guards.shared.text import did_you_mean
from workflows.manifests.user_code_error import UserCodeError

_TYPO_SIMILARITY = 0.86
"""The string similarity above which a hook's parameter name is reported as a misspelt built-in input.

The value catches `prepard` (for `prepared`), but allows names such as `rook_namespace` and `mode`.
"""


def require_matching_parameters(
    parameters: Mapping[str, bool], constants: Collection[str], values: Collection[str] = HOOK_INPUTS
) -> None:
    """Raise `UserCodeError` if a hook function's parameters do not match the values that it would receive.

    Each key under `with` in the hook's config must be a parameter of the function. A parameter that receives no value
    must have a default, and its name must not look like a misspelling of a value that the run provides.

    `parameters` maps each parameter name to whether it is required. `constants` holds the keys under `with`.
    """
    unsupplied_names = [name for name in parameters if name not in (*values, *constants)]
    for key in constants:
        if key not in parameters:
            hint = did_you_mean(key, unsupplied_names).rstrip("?")
            raise UserCodeError(f"it has no parameter {key}{hint}", "correct or remove the key in `with`")

    for name in unsupplied_names:
        undeclared_values = (value for value in HOOK_INPUTS if value not in parameters)
        hint = did_you_mean(name, undeclared_values, _TYPO_SIMILARITY).rstrip("?")
        is_required = parameters[name]
        if is_required:
            raise UserCodeError(
                f"its parameter {name} is not a value of the run, is not in `with`, and has no default{hint}",
                f"add it to `with`, give it a default, or rename it to one of {', '.join(HOOK_INPUTS)}",
            )
        if hint:
            raise UserCodeError(
                f"its parameter {name} is not a value of the run and would always keep its default{hint}",
                "correct the name; if it is intended, set it in `with`",
            )


def require_text_keywords(function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str]) -> None:
    """Raise `UserCodeError` unless the function can take its values as keyword arguments of type `str`."""
    parameters = inspect.signature(function).parameters
    for name, parameter in parameters.items():
        if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.VAR_POSITIONAL):
            raise UserCodeError(f"its parameter {name} is positional", "declare it so that it can be passed by keyword")
        gets_a_value = name in (*values, *constants) or parameter.kind is parameter.VAR_KEYWORD
        if gets_a_value and not _is_string_annotation(parameter.annotation, function.__globals__):
            type_name = inspect.formatannotation(parameter.annotation)
            raise UserCodeError(
                f"its parameter {name} is annotated as {type_name}, but it receives text, "
                'and even "false" or "0" is true',
                "annotate it as str, and convert it inside the function",
            )


def accepts_keyword(function: Callable[..., Any], name: str) -> bool:
    """Return whether the function takes this keyword argument, by name or through `**kwargs`."""
    parameters = inspect.signature(function).parameters
    return name in parameters or any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())


def inspect_parameters(function: Callable[..., Any]) -> dict[str, bool]:
    """Map the name of each of the function's parameters, except `**kwargs`, to whether it is required."""
    parameters = inspect.signature(function).parameters.values()
    named = [parameter for parameter in parameters if parameter.kind is not parameter.VAR_KEYWORD]
    return {parameter.name: parameter.default is parameter.empty for parameter in named}


def resolve_annotation(annotation: Any, names: dict[str, Any]) -> Any:
    """Return the value of an annotation that is quoted, or postponed by a __future__ import, if it has one."""
    if isinstance(annotation, str):
        with suppress(Exception):
            return eval(annotation, dict(names))  # noqa: S307 - the file has been executed already
    return annotation


def _is_string_annotation(annotation: Any, names: dict[str, Any]) -> bool:
    """Return whether a type annotation is absent, `str`, an optional `str`, `Any` or `object`."""
    annotation = resolve_annotation(annotation, names)
    if get_origin(annotation) is Annotated:
        return _is_string_annotation(get_args(annotation)[0], names)
    if get_origin(annotation) in (Union, UnionType):
        return all(member is NoneType or _is_string_annotation(member, names) for member in get_args(annotation))
    return annotation in (inspect.Parameter.empty, str, Any, object)
