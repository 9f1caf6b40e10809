"""Turn a hook's function into a program that receives its values as text.

Hera's inline constructor pastes parameters into the source and parses them as JSON: `1.10` becomes 1.1, and a quote
ends the literal. This program decodes them from one environment variable instead.

For `def silence(node, minutes)` and `with: {minutes: "30"}`, the program is that definition followed by the call
`silence(node=values["node"], minutes='30')`. A *value*, such as `node`, comes from the run. A *constant*, such as
`minutes`, comes from `with` in the config file.
"""

import ast
import inspect
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from guards.shared.hooks import DRY_RUN_INPUT, HOOK_INPUTS
from workflows.manifests.hook_definition import PROLOGUE, read_definition, require_self_contained
from workflows.manifests.hook_signature import accepts_keyword, require_text_keywords
from workflows.manifests.source_escaping import escape_source

VALUES_ENV_VAR = "ROLLOUT_VALUES"
"""The environment variable that passes a hook its input values (machine, pool and so on) as base64-encoded JSON."""
_EPILOGUE = """

def _run_hook(hook):
    import base64, json, os

    values = json.loads(base64.b64decode(os.environ["{variable}"]))
    stdout = open(os.dup(1), "w", encoding="utf-8")
{redirect}    result = hook({arguments})
    if result is not None:
        print(result if isinstance(result, str) else json.dumps(result), file=stdout)
    stdout.close()


_run_hook({name})
"""
"""The end of a generated script, which calls the user's function and prints its result."""
_REDIRECT_STDOUT = "    os.dup2(2, 1)  # only the return value is the result; other output goes to the log\n"


def build_hook_program(
    function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str] = HOOK_INPUTS
) -> str:
    """Return a Python program that calls the function and prints what it returns. Raises `UserCodeError`.

    `constants` is the hook's `with` mapping, which is written into the program. `values` names what a run passes to the
    hook, such as `machine` and `pool`.
    """
    function = inspect.unwrap(function)
    text, node = read_definition(function)
    require_self_contained(function, text, node)
    require_text_keywords(function, constants, values)

    epilogue = _EPILOGUE.format(
        variable=VALUES_ENV_VAR,
        redirect=_REDIRECT_STDOUT if find_return_values(node) else "",
        arguments=_format_argument_list(function, constants, values),
        name=node.name,
    )
    return escape_source(PROLOGUE + text + epilogue)


def _format_argument_list(function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str]) -> str:
    arguments = ""
    for argument in _format_arguments(function, constants, values):
        arguments += f"\n        {argument},"
    if arguments:
        arguments += "\n    "  # the closing parenthesis gets a line of its own
    return arguments


def _format_arguments(
    function: Callable[..., Any], constants: Mapping[str, str], values: Collection[str]
) -> Iterator[str]:
    """Yield the source text of each keyword argument in the call of the function."""
    parameters = inspect.signature(function).parameters
    for name in HOOK_INPUTS:
        if accepts_keyword(function, name):
            yield f'{name}=values["{name}"]'
    if DRY_RUN_INPUT in values:  # only a drill passes this value
        yield f'{DRY_RUN_INPUT}=values.get("{DRY_RUN_INPUT}", "")'
    for name, text in constants.items():
        if name in parameters:
            yield f"{name}={text!a}"
        elif accepts_keyword(function, name):  # through `**kwargs`; a key such as `max-wait` is not a valid keyword
            yield f"**{{{name!a}: {text!a}}}"


def find_return_values(node: ast.AST) -> list[ast.expr]:
    """Return the values that a function itself, not one nested in it, returns, except `None`."""
    if isinstance(node, ast.Return):
        if node.value is None or ast.unparse(node.value) == "None":
            return []
        return [node.value]
    values = []
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
            values += find_return_values(child)
    return values
