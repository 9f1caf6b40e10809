"""Find the modules that the Python script of an Argo template needs, without running the script.

A hook's trial (`trial_pods`) fails if the image lacks one of them. So an import is left out if the script can do
without it, as under `if TYPE_CHECKING:` or in a `try` that catches ImportError.
"""

import ast
import re
from collections.abc import Iterator

from workflows.manifests.metadata import Manifest

_PYTHON_COMMAND = re.compile(r"([^ ]*/)?python[\d.]*( -[BIOsSuE]+)*")
"""Matches an interpreter whose flags take no argument, such as `/usr/bin/python3.11 -u`."""
_INSTALLS_MODULES = re.compile(r"sys\.path|addsitedir|\bpip\b")
_IMPORT_GUARD = re.compile(r"TYPE_CHECKING|version_info|platform|suppress|find_spec")
"""Matches an `if` or `with` clause that makes the imports below it optional."""


def find_required_modules(template: Manifest) -> list[str] | None:
    """Return the modules that a Python script needs.

    Return None if the template is not a plain Python script, or if the pod may install further modules when it
    runs.
    """
    script = template.get("script", {})
    command = " ".join(script.get("command", []))
    if not _PYTHON_COMMAND.fullmatch(command) or script.get("args"):
        return None

    source = script.get("source", "")
    if "initContainers" in template or _INSTALLS_MODULES.search(source):
        return None
    try:
        return sorted(set(_unguarded_imports(ast.parse(source))))
    except (SyntaxError, ValueError):
        return None


def _unguarded_imports(node: ast.AST) -> Iterator[str]:
    """Yield the imported modules, except those whose absence the code expects."""
    match node:
        case ast.Import():
            yield from (alias.name for alias in node.names)
        case ast.ImportFrom(level=0, module=str(module)):
            for alias in node.names:
                yield module if alias.name == "*" else f"{module}.{alias.name}"
        case ast.Try() if any(map(_catches_import_errors, node.handlers)):
            pass
        case ast.If() if _IMPORT_GUARD.search(ast.unparse(node.test)):
            pass
        case ast.With() if any(_IMPORT_GUARD.search(ast.unparse(item)) for item in node.items):
            pass
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _unguarded_imports(child)


def _catches_import_errors(handler: ast.ExceptHandler) -> bool:
    return handler.type is None or bool(re.search("Import|NotFound|Exception", ast.unparse(handler.type)))
