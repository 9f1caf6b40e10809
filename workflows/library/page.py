"""Generate the reference part of docs/python.md from the signatures and docstrings of the public names."""

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from dataclasses import is_dataclass
from importlib import import_module
from itertools import pairwise
from typing import Any

MARKER = "<!-- Generated from the docstrings by `python -m workflows.reference`. Do not edit below this line. -->\n"
_WIDTH = 100


def python_api(page: str) -> str:
    """Return the text of docs/python.md with its API reference, the part after the MARKER comment, regenerated from
    docstrings.
    """
    package = import_module("workflows")
    public = {name: getattr(package, name) for name in package.__all__}
    public |= {"Site.load": package.Site.load, "Site.with_hooks": package.Site.with_hooks}
    public["Exported"] = import_module("workflows.exporter").Exported
    names = sorted(public, key=lambda name: (_rank(name, public[name]), name))
    return page[: page.index(MARKER)] + MARKER + "".join(f"\n{_entry(name, public[name])}\n" for name in names)


def _rank(name: str, value: Any) -> int:
    """Return the sort key of an entry in the API reference: config classes and their methods first, then functions,
    results and exceptions.
    """
    if not inspect.isclass(value):
        return 0 if "." in name else 1
    return 3 if issubclass(value, Exception) else 2 if is_dataclass(value) else 0


def _entry(name: str, value: Any) -> str:
    (node,) = ast.parse(textwrap.dedent(inspect.getsource(value))).body
    assert isinstance(node, ast.FunctionDef | ast.ClassDef)
    text = re.sub(r"^(Args|Raises):$", r"\1:\n", ast.get_docstring(node) or "", flags=re.MULTILINE)
    text = re.sub(r"^    (\w+): ", r"- `\1`: ", text, flags=re.MULTILINE)
    if isinstance(node, ast.FunctionDef):
        parts = [f"```python\n{_signature(name, node)}\n```", text]
    elif is_dataclass(value):
        parts = [text, "\n".join(_attributes(node))]
    else:
        parts = [text, *([f"Subclass of `{value.__base__.__name__}`."] if issubclass(value, Exception) else [])]
    return "\n\n".join([f"### `{name}`", *parts])


def _signature(name: str, node: ast.FunctionDef) -> str:
    assert node.returns
    given = node.args
    defaults = [*[None] * (len(given.args) - len(given.defaults)), *given.defaults, *given.kw_defaults]
    arguments = [
        _code(argument) + (f" = {_code(default)}" if default else "")
        for argument, default in zip([*given.args, *given.kwonlyargs], defaults, strict=True)
        if argument.arg not in ("cls", "self")
    ]
    if given.kwonlyargs:
        arguments.insert(-len(given.kwonlyargs), "*")
    inner = ", ".join(arguments)
    if len(inner) > _WIDTH:
        inner = "".join(f"\n    {argument}," for argument in arguments) + "\n"
    return f"{name}({inner}) -> {_code(node.returns)}"


def _attributes(node: ast.ClassDef) -> Iterator[str]:
    for member, below in pairwise([*node.body, None]):
        if isinstance(member, ast.AnnAssign) and not _code(member.target).startswith("_"):
            text = f": {ast.literal_eval(below.value)}" if isinstance(below, ast.Expr) else ""
            yield f"- `{_code(member.target)}: {_code(member.annotation)}`{text}"
        elif isinstance(member, ast.FunctionDef) and member.returns and not member.name.startswith("_"):
            yield f"- `{member.name}: {_code(member.returns)}`: {ast.get_docstring(member)}"


def _code(node: ast.AST) -> str:
    """Return the source of a node, without the quotes of forward references."""
    return ast.unparse(node).replace("'", "").replace("Manifest", "dict[str, Any]")
