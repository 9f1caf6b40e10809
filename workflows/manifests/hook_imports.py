"""Find the modules that a hook's program imports, or forgets to, without running it."""

import ast
import builtins
import re
import symtable
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import IntEnum

from workflows.manifests import step_image
from workflows.manifests.hook_source import Unusable
from workflows.manifests.metadata import Manifest

OWN_IMAGE = "name an image that has it with @script(image=...)"
DEFINE = "add the import inside the function, or correct the name"
_CATCH = {"ImportError", "ModuleNotFoundError", "Exception", "BaseException"}
_LOOPS = (ast.For, ast.While, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_BRANCHES = (ast.If, ast.IfExp, ast.BoolOp, ast.Match, ast.ExceptHandler, ast.Lambda, *_LOOPS)
_CHANGES_PATH = re.compile(r"sys\.(path|modules|meta_path)\b|from sys import .*\bpath\b|addsitedir|\bpip3?\b")
_MAKES_NAMES = re.compile(r"import \*|\b(globals|vars|exec|builtins|__builtins__|NameError)\b")
_SETS_PATH = re.compile(r"PYTHON(PATH|HOME|USERBASE)|envFrom|/opt/capi-rollout|(site|dist)-packages")


class Need(IntEnum):
    """How much a program depends on an import."""

    OPTIONAL = 0
    """It goes on without the module."""
    SOMETIMES = 1
    """It imports the module in a branch, or may provide the module itself."""
    ALWAYS = 2


@dataclass(frozen=True, slots=True)
class Import:
    module: str
    """The dotted name. That of a relative import starts with a dot."""
    need: Need


def program_of(template: Manifest) -> ast.Module | None:
    """Return the syntax tree of a template's Python script, or None if it has none that can be parsed."""
    script = template.get("script", {})
    if not (script.get("command") or [""])[0].rpartition("/")[2].startswith("python"):
        return None
    try:
        return ast.parse(str(script.get("source", "")))
    except (SyntaxError, ValueError):  # Argo may fill in tags first
        return None


def imports_of(template: Manifest) -> list[Import]:
    """Return what a template's Python script imports, with statements or with literal names in calls."""
    if (program := program_of(template)) is None:
        return []
    needs = _needs(program, Need.SOMETIMES if _adds_modules(template, program) else Need.ALWAYS, _modules)
    return [Import(module, need) for module, need in needs.items()]


def undefined_names(template: Manifest) -> dict[str, Need]:
    """Return the names that a template's Python script reads, but neither imports nor defines."""
    program = program_of(template)
    if program is None or "{{" in (source := template["script"].get("source", "")) or _MAKES_NAMES.search(source):
        return {}
    try:
        used = list(_globals(symtable.symtable(source, "<hook>", "exec")))
    except SyntaxError:
        return {}
    defined = {each.get_name() for each in used if each.is_assigned() or each.is_imported()} | set(dir(builtins))
    lacking = {each.get_name() for each in used if not each.get_name().startswith("__")} - defined
    own = ast.Module([each for each in program.body if getattr(each, "name", "") != "_run_hook"], [])
    return _needs(own, Need.ALWAYS, lambda node: list(_names(node) & lacking) if isinstance(node, ast.Name) else [])


def require_importable(template: Manifest, *, in_step_image: bool) -> None:
    """Raise Unusable if a template's script is certain to fail on an import."""
    needed = [each.module for each in imports_of(template) if each.need is Need.ALWAYS]
    if relative := [module for module in needed if module.startswith(".")]:
        raise Unusable(
            f"it has a relative import ({relative[0]}), but only the function is exported",
            f"move that code into the function, or import it by its full name and {OWN_IMAGE}",
        )
    if undefined := [name for name, need in undefined_names(template).items() if need is Need.ALWAYS]:
        raise Unusable(f"it uses {', '.join(undefined)} without importing or defining it", DEFINE)
    if in_step_image and (lacking := [module for module in needed if not step_image.may_have(module)]):
        raise Unusable(
            f"it imports {', '.join(lacking)}, which the step image lacks; no file beside the hook is exported either",
            f"{OWN_IMAGE}, or move the code into the function",
        )


def _adds_modules(template: Manifest, program: ast.Module) -> bool:
    """Return whether the pod may find modules that are not in its image."""
    settings = template | {"script": template["script"] | {"source": ""}}
    return bool(_CHANGES_PATH.search(ast.unparse(program)) or _SETS_PATH.search(str(settings)))


def _globals(scope: symtable.SymbolTable) -> Iterator[symtable.Symbol]:
    yield from (each for each in scope.get_symbols() if each.is_global())
    yield from (each for child in scope.get_children() for each in _globals(child))


def _needs(node: ast.AST, need: Need, find: Callable[[ast.AST], list[str]]) -> dict[str, Need]:
    """Return how much the code depends on each name that `find` sees in it."""
    needs = dict.fromkeys(find(node), need)
    for child in ast.iter_child_nodes(node):
        for name, own in _needs(child, min(need, _need(node, child)), find).items():
            needs[name] = max(own, needs.get(name, own))
    return needs


def _modules(node: ast.AST) -> list[str]:
    match node:
        case ast.Import(names):
            return [each.name for each in names]
        case ast.ImportFrom(module, names, level):
            package = "." * level + (module or "")
            return [f"{package}.{each.name}" for each in names] if package in step_image.SHARED else [package]
        case ast.Call(ast.Name(called) | ast.Attribute(attr=called), arguments, keywords):
            given = [*arguments[:1], *(each.value for each in keywords if each.arg == "name")]
            names_given = [each.value for each in given if isinstance(each, ast.Constant)]
            literal = [each for each in names_given if isinstance(each, str) and not each.startswith(".")]
            return literal if called in ("import_module", "__import__", "run_module") else []
    return []


def _need(parent: ast.AST, child: ast.AST) -> Need:
    """Return how much the code of `parent` depends on an import in `child`."""
    match parent:
        case ast.If(test, body) if child in body and re.search(r"TYPE_CHECKING|find_spec", ast.unparse(test)):
            return Need.OPTIONAL
        case ast.Try(body, handlers) | ast.TryStar(body, handlers) if child in body:
            handler = next((each for each in handlers if not each.type or _names(each.type) & _CATCH), None)
            return _despite(handler) if handler else Need.ALWAYS
        case ast.With(items) if any("suppress" in _names(each) and _names(each) & _CATCH for each in items):
            return Need.OPTIONAL
    if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
        beside = (each for each in ast.iter_child_nodes(parent) if isinstance(each, ast.Expr | ast.Assign | ast.Return))
        calls = (each.value for each in beside if isinstance(each.value, ast.Call))
        is_called = any(child.name in _called(call) for call in calls)
        return Need.ALWAYS if is_called else Need.SOMETIMES
    return Need.SOMETIMES if isinstance(parent, _BRANCHES) else Need.ALWAYS


def _called(call: ast.Call) -> set[str]:
    """Return the function that a call certainly runs. A generated program passes the hook to `_run_hook`."""
    name = ast.unparse(call.func)
    return _names(call) if name == "_run_hook" else {name}


def _despite(handler: ast.ExceptHandler) -> Need:
    """Return the need for an import whose failure is caught: a handler may itself end the hook."""
    ends = any(isinstance(each, ast.Raise) for each in ast.walk(handler)) or "exit" in _names(handler)
    return Need.SOMETIMES if ends else Need.OPTIONAL


def _names(node: ast.AST) -> set[str]:
    named = (each for each in ast.walk(node) if isinstance(each, ast.Name | ast.Attribute))
    return {each.id if isinstance(each, ast.Name) else each.attr for each in named}
