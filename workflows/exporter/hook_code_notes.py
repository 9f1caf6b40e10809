"""Warn about Python code that works on its author's computer, but not as a hook. The code is never run.

It may import a module, or start a program, that its image lacks. The *step image* is this project's own image, which
hooks use by default, and whose contents are known. For any other image, only two mistakes are recognized: importing a
file that lies beside the hook, and importing a third-party package in the official Python image.

It may return a *status*: a value that looks like a verdict, such as a boolean or an exit code. A hook fails only by
raising an exception or by exiting with a code other than 0. An author who writes `return False` probably wants to stop
the rollout, but the hook succeeds and the rollout goes on.

Such a value often passes through a variable or a helper function first, so `_trace_origins` follows it back.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from textwrap import shorten

from guards.shared.argo.hooks import HOOK_INPUTS
from workflows.manifests.hooks import step_image
from workflows.manifests.hooks.imports import CUSTOM_IMAGE_ADVICE, ImportNeed, find_imports, parse_script
from workflows.manifests.hooks.program import find_return_values
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.sections.hooks import Hook

_OFFICIAL_PYTHON_IMAGE = re.compile(r"(docker\.io/)?(library/)?python([:@].*)?")
_UNAVAILABLE_PROGRAMS = re.compile(
    r"\s*(argo|aws|ceph|clusterctl|curl|etcdctl|flux|git|helm|jq|kubectl|ssh|talosctl|wget)(\s|$)"
)
"""Commands that start a program which hooks often want, and which the step image lacks."""
_STARTS_A_PROCESS = re.compile(r"run|call|check_call|check_output|[Pp]open|system")

_STATUS_TYPE = re.compile(r"bool|int")
_STATUS_CALL = re.compile(r"bool|all|any|isinstance|(os\.)?system|(subprocess\.)?(call|run)|\w*(Error|Exception|Exit)")
_STATUS_WORD = re.compile(r"\s*(false|error|fail(ed|ure)?|abort(ed)?|unsafe|unhealthy|not (ok|ready|safe))\b", re.I)
_STATUS_KEYS = ("ok", "success", "error", "failed")  # as in {"ok": False}
_MAX_QUOTED_CODE_CHARS = 60


def missing_module_warnings(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    """Warn about each import that the hook's image may not be able to satisfy."""
    folder = site.hook_files.folder
    if isinstance(hook.python, str):
        file = hook.python.rpartition(":")[0]  # the setting is FILE:FUNCTION
        folder = (folder / file).parent

    image = template.get("script", {}).get("image", "")
    for module, need in find_imports(template).items():
        if need is ImportNeed.OPTIONAL:
            continue
        if image == site.image.reference:
            cause = _why_not_in_step_image(module)
        else:
            cause = _why_not_in_other_image(module, image, folder)
        if cause:
            yield f"it imports {module}, {cause}. Next: {CUSTOM_IMAGE_ADVICE}"


def _why_not_in_step_image(module: str) -> str:
    """Return a clause that says why the step image may lack the module, or "" if it has the module."""
    package = module.partition(".")[0]
    if package in step_image.BUILD_DEPENDENT_MODULES:
        return "which only some builds of the step image have"
    if not step_image.may_have_module(module):
        return "which the step image lacks"
    return ""


def _why_not_in_other_image(module: str, image: str, hook_folder: Path) -> str:
    """Return a clause that says why the hook's own image may lack the module, or "" if no reason is known."""
    package = module.partition(".")[0]  # empty for a relative import
    if step_image.is_standard_module(module) or package in step_image.BUILD_DEPENDENT_MODULES:
        return ""
    if not package or _is_local_package(package, hook_folder):
        return "but no file beside the hook is exported"
    if _OFFICIAL_PYTHON_IMAGE.fullmatch(image):
        return f"which {image} may lack"
    return ""


def _is_local_package(package: str, folder: Path) -> bool:
    return (folder / f"{package}.py").exists() or any((folder / package).glob("*.py"))


def missing_program_warnings(site: Site, template: Manifest) -> Iterator[str]:
    """Warn about a call such as `subprocess.run(["kubectl", ...])` in a hook that uses the step image."""
    script = parse_script(template)
    if not script or template["script"].get("image") != site.image.reference:
        return

    for call in _calls_with_arguments(script):
        function_name = ast.unparse(call.func).rpartition(".")[2]
        if not _STARTS_A_PROCESS.fullmatch(function_name):
            continue
        for command in _trace_origins(call.args[0], script):
            if isinstance(command, ast.List | ast.Tuple) and command.elts:
                command = command.elts[0]  # the executable, without its arguments
            if match := _UNAVAILABLE_PROGRAMS.match(_leading_text(command)):
                yield f"it runs {match[1]}, which the step image lacks. Next: {CUSTOM_IMAGE_ADVICE}"


def status_warnings(function: ast.FunctionDef, *, is_result_read: bool) -> Iterator[str]:
    """Yield the warnings about a hook's function. `is_result_read` is true if another hook can read its result."""
    status = _find_returned_status(function, is_result_read=is_result_read)
    if status:
        yield (
            f"it returns {status}, but a hook that returns succeeds, even with False. "
            "Next: raise an exception to fail, and return only text"
        )

    for call in _calls_with_arguments(function):
        if ast.unparse(call.func) not in ("sys.exit", "exit", "SystemExit"):
            continue
        if any(ast.unparse(code) == "False" for code in _trace_origins(call.args[0], function)):
            yield "it exits with False, which is exit code 0. Next: raise an exception to fail"


def _find_returned_status(function: ast.FunctionDef, *, is_result_read: bool) -> str | None:
    """Return the declared type or the returned expression that looks like a status, or None."""
    returned_values: list[ast.expr] = []
    for expression in find_return_values(function):
        returned_values += _trace_origins(expression, function)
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
            return any(key is not None and _leading_text(key) in _STATUS_KEYS for key in keys)
    return bool(_STATUS_WORD.match(_leading_text(value)))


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


def _calls_with_arguments(scope: ast.AST) -> Iterator[ast.Call]:
    """Yield the calls in `scope` that have a positional argument."""
    for node in ast.walk(scope):
        if isinstance(node, ast.Call) and node.args:
            yield node


def _trace_origins(value: ast.expr, scope: ast.AST, visited: frozenset[str] = frozenset()) -> Iterator[ast.expr]:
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
        yield from _trace_origins(source, scope, visited)


def _find_definitions(name: str, scope: ast.AST, *, is_called: bool) -> Iterator[ast.expr]:
    """Yield what is assigned to a variable of this name, and what a function of this name returns."""
    for node in ast.walk(scope):
        match node:
            case ast.Assign([ast.Name(target)], value) | ast.AnnAssign(ast.Name(target), _, value):
                if value and target == name and not is_called:
                    yield value
            case ast.FunctionDef(target) if target == name:
                yield from find_return_values(node)


def _leading_text(value: ast.expr) -> str:
    """Return a string literal's text, or the literal start of an f-string. It is empty for any other expression."""
    if isinstance(value, ast.JoinedStr) and value.values:
        value = value.values[0]
    if isinstance(value, ast.Constant) and isinstance(value.value, str):
        return value.value
    return ""
