"""Read the source of a hook's function, and check that it can run without the rest of its file."""

import ast
import dis
import inspect
import textwrap
from collections.abc import Callable
from types import CodeType
from typing import Any

from workflows.manifests.source_escaping import parses_to
from workflows.manifests.user_code_error import UserCodeError

PROLOGUE = "from __future__ import annotations\n\n\n"
"""The first lines of a generated hook script.

They disable the evaluation of type annotations, so the script does not need their imports.
"""
_BLOCK_HEADER = "if True:\n"
"""A line without effect, below which indented code is valid."""


def read_definition(function: Callable[..., Any]) -> tuple[str, ast.FunctionDef]:
    """Return the hook function's source code without its decorator, and its syntax tree.

    The source is copied from the file, so its comments and formatting are kept.
    """
    try:
        lines, _ = inspect.getsourcelines(function)
        # A nested function is indented, so it can be parsed only inside a block.
        is_indented = lines[0][0].isspace()
        if is_indented:
            lines = [_BLOCK_HEADER, *lines]
        outer = ast.parse("".join(lines)).body[0]
    except (OSError, TypeError, SyntaxError) as error:
        raise UserCodeError(f"its source cannot be read ({error})", "define it with `def` in a file") from error

    node = outer.body[0] if isinstance(outer, ast.If) else outer
    if not isinstance(node, ast.FunctionDef) or inspect.isgeneratorfunction(function):
        raise UserCodeError("it is a lambda, a coroutine or a generator", "use an ordinary function")
    if len(node.decorator_list) > 1:
        raise UserCodeError("it has a decorator besides @script, which would not be exported", "remove that decorator")

    lines_from_def = lines[node.lineno - 1 :]
    text = "".join(lines_from_def).rstrip() + "\n"
    if not is_indented:
        return text, node

    # Removing the indentation can change a multi-line string. In that case, the function stays inside the block.
    node.decorator_list = []
    original_tree = ast.dump(ast.Module([node], []))
    dedented = textwrap.dedent(text)
    if parses_to(dedented, original_tree):
        return dedented, node
    return _BLOCK_HEADER + text, node


def require_self_contained(function: Callable[..., Any], text: str, node: ast.FunctionDef) -> None:
    code = compile(PROLOGUE + text, "<hook>", "exec")
    external_names = sorted(_find_external_names(function, code) - {node.name})
    if external_names:
        raise UserCodeError(
            f"it uses {', '.join(external_names)} from outside the function, but only the function is exported",
            "move the imports and definitions into the function, or pass constants in `with`. "
            "A module that the step image lacks also needs @script(image=...)",
        )


def _find_external_names(function: Callable[..., Any], code: CodeType) -> set[str]:
    """Return the names that the compiled code takes from the function's module or from an enclosing function."""
    outer_names = {*function.__globals__, *function.__code__.co_freevars}
    outer_names.discard("__name__")  # the generated program has its own

    loaded_names: set[str] = set()
    stored_names: set[str] = set()
    for instruction in dis.get_instructions(code):
        if instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME"):
            loaded_names.add(instruction.argval)
        elif instruction.opname == "STORE_NAME":
            stored_names.add(instruction.argval)

    external_names = (loaded_names - stored_names) & outer_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):  # the body of a nested function or class
            external_names |= _find_external_names(function, constant)
    return external_names
