"""Generate docs/python-reference.md from the signatures and docstrings of the public names."""

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from dataclasses import is_dataclass
from importlib import import_module
from itertools import pairwise
from operator import attrgetter
from typing import Any, get_args

from pydantic import BaseModel

MARKER = "<!-- Generated from the docstrings by `python -m ci.reference`. Do not edit below this line. -->\n"
_WIDTH = 100


def python_api(page: str) -> str:
    """Return the page with the part after the MARKER comment regenerated from docstrings."""
    workflows = import_module("workflows")
    guards = import_module("guards")
    of_workflows = _public(
        workflows,
        "Site.load",
        "Site.with_hooks",
        "Fault.never_boots",
        "Fault.broken_daemon_set",
        "Fault.power_off",
        "Fault.failing_check",
    )
    sections = _find_sections(workflows.Site)
    for name in sections.keys() - {"Hook", "Storage"}:  # those two have more to say than their keys
        del of_workflows[name]
    of_workflows["Exported"] = import_module("workflows.exporter").Exported
    of_guards = _public(guards, "Cluster.connect", "Cluster.from_objects", "Cluster.machines", "Result.raise_if_failed")
    text = page[: page.index(MARKER)] + MARKER
    for package, public in (("workflows", of_workflows), ("guards", of_guards)):
        text += f"\n## {package}\n"
        for name in sorted(public, key=lambda name: (_rank(name, public), name)):
            text += f"\n{_entry(name, public[name])}\n"
    return text + _section_table(sections)


def _find_sections(site: type[BaseModel]) -> dict[str, list[str]]:
    """Return the name of each class that a Site is built from, with the arguments that take it."""
    arguments: dict[str, list[str]] = {}
    models = [site]
    for model in models:  # grows as classes are found
        for name, field in model.model_fields.items():
            for section in _models_in(field.annotation):
                arguments.setdefault(section.__name__, []).append(f"{model.__name__}.{name}")
                if section not in models:
                    models.append(section)
    return arguments


def _models_in(annotation: Any) -> Iterator[type[BaseModel]]:
    if not get_args(annotation) and inspect.isclass(annotation) and issubclass(annotation, BaseModel):
        yield annotation
    for argument in get_args(annotation):
        yield from _models_in(argument)


def _section_table(sections: dict[str, list[str]]) -> str:
    lines = [
        "\n## Sections of a Site\n",
        "Import these classes from `workflows`. Their keyword arguments are the [keys](configuration.md) of the config "
        "file in snake case, as in [this example](python.md#a-site-in-python).\n",
        "| Class | Argument that takes it |",
        "|---|---|",
    ]
    for name, arguments in sorted(sections.items()):
        lines.append(f"| `{name}` | {', '.join(f'`{argument}`' for argument in arguments)} |")
    return "\n".join(lines) + "\n"


def _public(package: Any, *methods: str) -> dict[str, Any]:
    return {name: attrgetter(name)(package) for name in (*package.__all__, *methods)}


def _rank(name: str, public: dict[str, Any]) -> int:
    """Return the sort key of an entry: classes to build first, then functions, results and exceptions.

    A method follows its class.
    """
    value = public[name.partition(".")[0]]
    if not inspect.isclass(value):
        return 1
    if issubclass(value, Exception):
        return 3
    return 2 if is_dataclass(value) else 0


def _entry(name: str, value: Any) -> str:
    (node,) = ast.parse(textwrap.dedent(inspect.getsource(value))).body
    assert isinstance(node, ast.FunctionDef | ast.ClassDef)
    text = re.sub(r"^(Args|Raises):$", r"\1:\n", ast.get_docstring(node) or "", flags=re.MULTILINE)
    text = re.sub(r"^    (\w+): ", r"- `\1`: ", text, flags=re.MULTILINE)
    if isinstance(node, ast.FunctionDef):
        parts = [f"```python\n{_signature(name, node)}\n```", text]
    elif is_dataclass(value):
        parts = [text, "\n".join(_attributes(node))]
    elif issubclass(value, Exception):
        parts = [text, f"Subclass of `{value.__base__.__name__}`."]
    else:
        parts = [text]
    return "\n\n".join([f"### `{name}`", *filter(None, parts)])


def _signature(name: str, node: ast.FunctionDef) -> str:
    assert node.returns
    declared = node.args
    required = [None] * (len(declared.args) - len(declared.defaults))
    defaults = [*required, *declared.defaults, *declared.kw_defaults]
    arguments = []
    for argument, default in zip([*declared.args, *declared.kwonlyargs], defaults, strict=True):
        if default:
            arguments.append(f"{_code(argument)} = {ast.unparse(default)}")
        elif argument.arg not in ("cls", "self"):
            arguments.append(_code(argument))
    if declared.kwonlyargs:
        arguments.insert(-len(declared.kwonlyargs), "*")
    if declared.kwarg:
        arguments.append(f"**{_code(declared.kwarg)}")
    inner = ", ".join(arguments)
    if len(inner) > _WIDTH:
        inner = "".join(f"\n    {argument}," for argument in arguments) + "\n"
    return f"{name}({inner}) -> {_code(node.returns)}"


def _attributes(node: ast.ClassDef) -> Iterator[str]:
    for member, below in pairwise([*node.body, None]):
        if isinstance(member, ast.AnnAssign) and not _code(member.target).startswith("_"):
            text = f": {ast.literal_eval(below.value)}" if isinstance(below, ast.Expr) else ""
            yield f"- `{_code(member.target)}: {_code(member.annotation)}`{text}"
        elif isinstance(member, ast.FunctionDef) and member.returns and "property" in map(_code, member.decorator_list):
            yield f"- `{member.name}: {_code(member.returns)}`: {ast.get_docstring(member)}"


def _code(node: ast.AST) -> str:
    """Return the source of a node, without the quotes of forward references."""
    source = ast.unparse(node)
    return source.replace("'", '"' if "Literal[" in source else "").replace("Manifest", "dict[str, Any]")
