"""Decide from its place in a hook's syntax tree whether a failed import is certain to fail the hook.

    import json              # ALWAYS
    if verbose:
        import rich          # SOMETIMES
    with suppress(ImportError):
        import yaml          # OPTIONAL

`collect_requirement_levels` walks down the tree. Each step from a node to its child can lower the need
(`_need_of_child`), and none can raise it. A function's body counts as a branch, unless the block that defines the
function also calls it unconditionally. The same walk rates the use of an undefined name.
"""

import ast
import re
from collections.abc import Callable
from enum import IntEnum

HOOK_WRAPPER = "_run_hook"
"""The function that `hook_source` appends to the user's function in order to call it."""
_IMPORT_ERRORS = {"ImportError", "ModuleNotFoundError", "Exception", "BaseException"}
"""The exception classes that catch a failed import."""
_IMPORT_GUARD = re.compile(r"TYPE_CHECKING|find_spec")
"""Matches the condition of an `if` whose body never runs, or runs only if a module exists."""
_LOOPS = (ast.For, ast.While, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_BRANCHES = (ast.If, ast.IfExp, ast.BoolOp, ast.Match, ast.ExceptHandler, ast.Lambda, *_LOOPS)
"""The syntax nodes whose children may not be executed."""


class ImportNeed(IntEnum):
    """How much a program depends on an import."""

    OPTIONAL = 0
    """It goes on without the module."""
    SOMETIMES = 1
    """It imports the module in a branch, or may provide the module itself."""
    ALWAYS = 2


def collect_requirement_levels(
    node: ast.AST, need: ImportNeed, find_names: Callable[[ast.AST], list[str]]
) -> dict[str, ImportNeed]:
    """Return how much the code depends on each name that `find_names` sees in it.

    `need` is the need of `node` itself, which nothing inside it can exceed. A name that occurs several times gets its
    highest need.
    """
    needs = dict.fromkeys(find_names(node), need)
    for child in ast.iter_child_nodes(node):
        highest_need = min(need, _need_of_child(node, child))
        for name, child_need in collect_requirement_levels(child, highest_need, find_names).items():
            needs[name] = max(child_need, needs.get(name, child_need))
    return needs


def _need_of_child(parent: ast.AST, child: ast.AST) -> ImportNeed:
    """Return how much the code of `parent` depends on an import in `child`."""
    match parent:
        case ast.If(test, body) if child in body and _IMPORT_GUARD.search(ast.unparse(test)):
            return ImportNeed.OPTIONAL
        case ast.Try(body, handlers) | ast.TryStar(body, handlers) if child in body:
            for handler in handlers:
                if _catches_import_errors(handler):
                    return _need_if_caught(handler)
            return ImportNeed.ALWAYS
        case ast.With(items) if any(map(_suppresses_import_errors, items)):
            return ImportNeed.OPTIONAL

    if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
        return ImportNeed.ALWAYS if _calls_directly(parent, child.name) else ImportNeed.SOMETIMES
    return ImportNeed.SOMETIMES if isinstance(parent, _BRANCHES) else ImportNeed.ALWAYS


def _catches_import_errors(handler: ast.ExceptHandler) -> bool:
    if handler.type is None:  # a bare `except:`
        return True
    return bool(_names_in(handler.type) & _IMPORT_ERRORS)


def _suppresses_import_errors(item: ast.withitem) -> bool:
    names = _names_in(item)
    return "suppress" in names and bool(names & _IMPORT_ERRORS)


def _calls_directly(block: ast.AST, function_name: str) -> bool:
    """Return whether a statement of the block itself, and so one without a further condition, calls the function."""
    for statement in ast.iter_child_nodes(block):
        if not isinstance(statement, ast.Expr | ast.Assign | ast.Return):
            continue
        if isinstance(statement.value, ast.Call) and function_name in _called_functions(statement.value):
            return True
    return False


def _called_functions(call: ast.Call) -> set[str]:
    """Return the function that a call certainly runs. A generated program passes the hook to `_run_hook`."""
    name = ast.unparse(call.func)
    return _names_in(call) if name == HOOK_WRAPPER else {name}


def _need_if_caught(handler: ast.ExceptHandler) -> ImportNeed:
    """Return the need for an import whose failure is caught. It is optional unless the handler raises or exits."""
    raises = any(isinstance(node, ast.Raise) for node in ast.walk(handler))
    if raises or "exit" in _names_in(handler):
        return ImportNeed.SOMETIMES
    return ImportNeed.OPTIONAL


def _names_in(node: ast.AST) -> set[str]:
    """Return all variable and attribute names below a node."""
    names = set()
    for descendant in ast.walk(node):
        if isinstance(descendant, ast.Name):
            names.add(descendant.id)
        elif isinstance(descendant, ast.Attribute):
            names.add(descendant.attr)
    return names
