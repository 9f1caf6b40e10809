"""Trace the values in a hook's source code, without running it.

`export` warns about a hook that returns False, or that runs `kubectl` in an image without it. Such a value often
passes through a variable or a helper function first, so the warnings follow it back through the syntax tree.
"""

import ast
from collections.abc import Iterator

from workflows.manifests.hook_source import find_return_values


def calls_with_arguments(scope: ast.AST) -> Iterator[ast.Call]:
    """Yield the calls in `scope` that have a positional argument."""
    for node in ast.walk(scope):
        if isinstance(node, ast.Call) and node.args:
            yield node


def trace_origins(value: ast.expr, scope: ast.AST, visited: frozenset[str] = frozenset()) -> Iterator[ast.expr]:
    """Yield the expressions that a value may come from, through variables, branches and functions in `scope`.

    After `code = 1 if failed else 0`, the origins of `code` are `1` and `0`. `visited` holds the names that are being
    traced already, so that a cycle ends.
    """
    sources: list[ast.expr] = []
    match value:
        case ast.IfExp(_, if_true, if_false):
            sources = [if_true, if_false]
        case ast.BoolOp(_, operands):
            sources = operands
        case ast.Name(name) | ast.Call(ast.Name(name)) if name not in visited:
            visited |= {name}
            sources = list(_find_definitions(name, scope, is_called=isinstance(value, ast.Call)))

    if not sources:
        yield value
    for source in sources:
        yield from trace_origins(source, scope, visited)


def _find_definitions(name: str, scope: ast.AST, *, is_called: bool) -> Iterator[ast.expr]:
    """Yield what is assigned to a variable of this name, and what a function of this name returns."""
    for node in ast.walk(scope):
        match node:
            case ast.Assign([ast.Name(target)], value) | ast.AnnAssign(ast.Name(target), _, value):
                if value and target == name and not is_called:
                    yield value
            case ast.FunctionDef(target) if target == name:
                yield from find_return_values(node)


def leading_text(value: ast.expr) -> str:
    """Return a string literal's text, or the literal start of an f-string. It is empty for any other expression."""
    if isinstance(value, ast.JoinedStr) and value.values:
        value = value.values[0]
    if isinstance(value, ast.Constant) and isinstance(value.value, str):
        return value.value
    return ""
