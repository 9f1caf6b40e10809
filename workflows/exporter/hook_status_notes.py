"""The warnings of `export` about a hook that seems to report failure in a way that does not fail it.

A hook fails only by raising an exception or by exiting with a code other than 0. An author who writes `return False`
probably wants to stop the rollout, but the hook succeeds and the rollout goes on. This module searches the function's
syntax tree for a returned *status*: a value that looks like a verdict, such as a boolean or an exit code.
"""

import ast
import re
from collections.abc import Iterator
from textwrap import shorten

from guards.shared.hooks import HOOK_INPUTS
from workflows.exporter.hook_expressions import calls_with_arguments, leading_text, trace_origins
from workflows.manifests.hook_source import find_return_values

_STATUS_TYPE = re.compile(r"bool|int")
_STATUS_CALL = re.compile(r"bool|all|any|isinstance|(os\.)?system|(subprocess\.)?(call|run)|\w*(Error|Exception|Exit)")
_STATUS_WORD = re.compile(r"\s*(false|error|fail(ed|ure)?|abort(ed)?|unsafe|unhealthy|not (ok|ready|safe))\b", re.I)
_STATUS_KEYS = ("ok", "success", "error", "failed")
"""The keys that make a returned dict look like a status, as in `{"ok": False}`."""
_MAX_QUOTED_CODE_CHARS = 60


def status_warnings(function: ast.FunctionDef, *, is_result_read: bool) -> Iterator[str]:
    """Yield the warnings about a hook's function. `is_result_read` is true if another hook can read its result."""
    status = _find_returned_status(function, is_result_read=is_result_read)
    if status:
        yield (
            f"it returns {status}, but a hook that returns succeeds, even with False. "
            "Next: raise an exception to fail, and return only text"
        )

    for call in calls_with_arguments(function):
        if ast.unparse(call.func) not in ("sys.exit", "exit", "SystemExit"):
            continue
        if any(ast.unparse(code) == "False" for code in trace_origins(call.args[0], function)):
            yield "it exits with False, which is exit code 0. Next: raise an exception to fail"


def _find_returned_status(function: ast.FunctionDef, *, is_result_read: bool) -> str | None:
    """Return the declared type or the returned expression that looks like a status, or None."""
    returned_values: list[ast.expr] = []
    for expression in find_return_values(function):
        returned_values += trace_origins(expression, function)
    declared_type = ast.unparse(function.returns) if function.returns else ""
    if returned_values and _STATUS_TYPE.fullmatch(declared_type.removesuffix(" | None")):
        return declared_type

    suspects = [value for value in returned_values if _looks_like_status(value)]
    # If no other hook can read the result, a value that is not clearly text can only be meant as a status.
    may_be_a_result = is_result_read or re.search(r"\bstr\b", declared_type)
    if not suspects and not may_be_a_result:
        suspects = [value for value in returned_values if not _looks_like_text(value)]
    if not suspects:
        return None
    source_code = shorten(ast.unparse(suspects[0]), _MAX_QUOTED_CODE_CHARS)
    return f"`{source_code}`"


def _looks_like_status(value: ast.expr) -> bool:
    """Return whether an expression looks like a status, such as `False`, `a == b` or `process.returncode`."""
    match value:
        case ast.Constant(int()) | ast.Compare() | ast.UnaryOp():  # a bool is an int too
            return True
        case ast.Attribute(attr="returncode" | "ok" | "status" | "status_code"):
            return True
        case ast.Call(callee):
            return bool(_STATUS_CALL.fullmatch(ast.unparse(callee)))
        case ast.Tuple([first, *_]):  # such as `return False, "reason"`
            return _looks_like_status(first)
        case ast.Dict(keys):
            # The key of a `**spread` entry is None.
            return any(key is not None and leading_text(key) in _STATUS_KEYS for key in keys)
    return bool(_STATUS_WORD.match(leading_text(value)))


def _looks_like_text(value: ast.expr) -> bool:
    """Return whether an expression is evidently a string or None."""
    match value:
        case ast.Constant(str() | None) | ast.JoinedStr():
            return True
        case ast.Name(name):
            return name in HOOK_INPUTS  # a run passes its inputs as strings
        case ast.BinOp(left, _, right):
            return _looks_like_text(left) or _looks_like_text(right)
        case ast.Call(ast.Name(callee) | ast.Attribute(attr=callee)):
            return callee in ("str", "dumps", "join", "format", "decode", "strip", "isoformat")
    return False
