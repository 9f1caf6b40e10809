"""Find the modules that a hook's program imports, or forgets to, without running it.

A missing module would fail the hook in the middle of a rollout, so `export` looks for it in the syntax tree. Only a
certain failure stops the export, so each import or undefined name gets an `ImportNeed` from its place in the code:

    import json              # ALWAYS
    if verbose:
        import rich          # SOMETIMES
    with suppress(ImportError):
        import yaml          # OPTIONAL

Each step down the tree can lower the need (`_need_of_child`), and none can raise it. A function's body counts as a
branch, unless the block that defines the function also calls it unconditionally.

A `template` is the hook's Argo template, which has the program in `script.source`. Only the hook's function is
exported, so the program must import everything that the function uses.
"""

import ast
import builtins
import re
import symtable
from collections.abc import Callable, Iterator
from enum import IntEnum

from workflows.manifests.hooks import step_image
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code_error import UserCodeError

CUSTOM_IMAGE_ADVICE = "name an image that has it with @script(image=...)"
UNDEFINED_NAME_ADVICE = "add the import inside the function, or correct the name"

_CODE_CHANGES_PATH = re.compile(r"sys\.(path|modules|meta_path)\b|from sys import .*\bpath\b|addsitedir|\bpip3?\b")
"""Matches code that may install modules, or change where Python looks for them."""
_DEFINES_NAMES_DYNAMICALLY = re.compile(r"import \*|\b(globals|vars|exec|builtins|__builtins__|NameError)\b")
_POD_CHANGES_PATH = re.compile(r"PYTHON(PATH|HOME|USERBASE)|envFrom|/opt/capi-rollout|(site|dist)-packages")
"""Matches a pod's variables and mount paths that may add modules to those of its image."""

_HOOK_WRAPPER = "_run_hook"  # the function that `program` appends to the user's function in order to call it
_IMPORT_ERRORS = {"ImportError", "ModuleNotFoundError", "Exception", "BaseException"}  # they catch a failed import
_IMPORT_GUARD = re.compile(r"TYPE_CHECKING|find_spec")
"""Matches the condition of an `if` whose body never runs, or runs only if a module exists."""
_LOOPS = (ast.For, ast.While, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_BRANCHES = (ast.If, ast.IfExp, ast.BoolOp, ast.Match, ast.ExceptHandler, ast.Lambda, *_LOOPS)
"""The syntax nodes whose children may not be executed."""


class ImportNeed(IntEnum):
    """How much a program depends on an import."""

    OPTIONAL = 0  # it goes on without the module
    SOMETIMES = 1  # it imports the module in a branch, or may provide the module itself
    ALWAYS = 2


def require_importable(template: Manifest, *, in_step_image: bool) -> None:
    """Raise `UserCodeError` if a template's script is certain to fail on an import.

    `in_step_image` says that the script runs in the standard step image, whose modules are known.
    """
    required_modules = _always_needed(find_imports(template))
    relative = [module for module in required_modules if module.startswith(".")]
    if relative:
        raise UserCodeError(
            f"it has a relative import ({relative[0]}), but only the function is exported",
            f"move that code into the function, or import it by its full name and {CUSTOM_IMAGE_ADVICE}",
        )

    undefined = _always_needed(find_undefined_names(template))
    if undefined:
        raise UserCodeError(f"it uses {', '.join(undefined)} without importing or defining it", UNDEFINED_NAME_ADVICE)

    missing = [module for module in required_modules if not step_image.may_have_module(module)]
    if in_step_image and missing:
        raise UserCodeError(
            f"it imports {', '.join(missing)}, which the step image lacks; no file beside the hook is exported either",
            f"{CUSTOM_IMAGE_ADVICE}, or move the code into the function",
        )


def _always_needed(needs: dict[str, ImportNeed]) -> list[str]:
    return [name for name, need in needs.items() if need is ImportNeed.ALWAYS]


def parse_script(template: Manifest) -> ast.Module | None:
    """Return the syntax tree of a template's Python script, or None if it has none that can be parsed."""
    script = template.get("script", {})
    command = script.get("command")
    if not command:
        return None
    _folder, _, executable = command[0].rpartition("/")
    if not executable.startswith("python"):
        return None
    try:
        return ast.parse(str(script.get("source", "")))
    except SyntaxError, ValueError:  # the source may be valid only after Argo has replaced its `{{...}}` tags
        return None


def find_imports(template: Manifest) -> dict[str, ImportNeed]:
    """Return the modules that a template's Python script imports, with statements or with literal names in calls.

    The names are dotted. That of a relative import starts with a dot.
    """
    program = parse_script(template)
    if program is None:
        return {}
    highest_need = ImportNeed.ALWAYS
    if _may_add_modules(template, program):  # then no import is certain to fail
        highest_need = ImportNeed.SOMETIMES
    return _collect_needs(program, highest_need, _imported_modules)


def find_undefined_names(template: Manifest) -> dict[str, ImportNeed]:
    """Return the names that a template's Python script reads, but neither imports nor defines."""
    program = parse_script(template)
    if program is None:
        return {}

    source = template["script"].get("source", "")
    if "{{" in source or _DEFINES_NAMES_DYNAMICALLY.search(source):
        return {}  # an Argo tag, `import *` or `exec` can define names that the syntax tree does not show
    try:
        undefined = _undefined_globals(symtable.symtable(source, "<hook>", "exec"))
    except SyntaxError:
        return {}

    def find_undefined(node: ast.AST) -> list[str]:
        return [node.id] if isinstance(node, ast.Name) and node.id in undefined else []

    user_code = [statement for statement in program.body if getattr(statement, "name", "") != _HOOK_WRAPPER]
    return _collect_needs(ast.Module(user_code, []), ImportNeed.ALWAYS, find_undefined)


def _may_add_modules(template: Manifest, program: ast.Module) -> bool:
    """Return whether the pod may find modules that are not in its image."""
    if _CODE_CHANGES_PATH.search(ast.unparse(program)):
        return True
    script_without_source = template["script"] | {"source": ""}
    pod_settings = template | {"script": script_without_source}
    return bool(_POD_CHANGES_PATH.search(str(pod_settings)))


def _undefined_globals(module: symtable.SymbolTable) -> set[str]:
    used = set()
    defined = set(dir(builtins))
    for symbol in _global_symbols(module):
        used.add(symbol.get_name())
        if symbol.is_assigned() or symbol.is_imported():
            defined.add(symbol.get_name())
    # Python itself provides names such as `__file__`.
    return {name for name in used - defined if not name.startswith("__")}


def _global_symbols(scope: symtable.SymbolTable) -> Iterator[symtable.Symbol]:
    for symbol in scope.get_symbols():
        if symbol.is_global():
            yield symbol
    for child in scope.get_children():
        yield from _global_symbols(child)


def _imported_modules(node: ast.AST) -> list[str]:
    """Return the modules that one node imports, as a statement or as a call such as `import_module("yaml")`."""
    match node:
        case ast.Import(names):
            return [alias.name for alias in names]
        case ast.ImportFrom(module, names, level):
            package = "." * level + (module or "")
            if package in step_image.PARTIAL_PACKAGES:  # the image has `google.protobuf`, but not `google.cloud`
                return [f"{package}.{alias.name}" for alias in names]
            return [package]
        case ast.Call(ast.Name(function_name) | ast.Attribute(attr=function_name)):
            if function_name in ("import_module", "__import__", "run_module"):
                return _literal_module_names(node)
    return []


def _literal_module_names(call: ast.Call) -> list[str]:
    """Return the absolute module names that a call passes literally, as its first argument or as `name=`."""
    arguments = call.args[:1]
    arguments += [keyword.value for keyword in call.keywords if keyword.arg == "name"]
    names = []
    for argument in arguments:
        match argument:
            case ast.Constant(str(name)) if not name.startswith("."):
                names.append(name)
    return names


def _collect_needs(
    node: ast.AST, need: ImportNeed, find_names: Callable[[ast.AST], list[str]]
) -> dict[str, ImportNeed]:
    """Return how much the code depends on each name that `find_names` sees in it.

    `need` is the need of `node` itself, which nothing inside it can exceed. A name that occurs several times gets its
    highest need.
    """
    needs = dict.fromkeys(find_names(node), need)
    for child in ast.iter_child_nodes(node):
        highest_need = min(need, _need_of_child(node, child))
        for name, child_need in _collect_needs(child, highest_need, find_names).items():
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
        is_certain = _calls_directly(parent, child.name)
    else:
        is_certain = not isinstance(parent, _BRANCHES)
    return ImportNeed.ALWAYS if is_certain else ImportNeed.SOMETIMES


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
    return _names_in(call) if name == _HOOK_WRAPPER else {name}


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
