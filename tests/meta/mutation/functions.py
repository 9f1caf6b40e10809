"""The functions of a module and their mutants, and how to replace a function's code in a running process."""

import ast
import difflib
import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from importlib import import_module
from types import FunctionType
from typing import NamedTuple

from tests.meta.mutation.cache import digest
from tests.meta.mutation.tables import Change, change_of

Definition = ast.FunctionDef | ast.AsyncFunctionDef
_PLAIN_DECORATORS = {"property", "cached_property", "classmethod", "staticmethod"}


class Span(NamedTuple):
    """A part of a source text. Both ends are a line, counted from 1, and a column in bytes, as in `ast`."""

    start: tuple[int, int]
    end: tuple[int, int]

    @classmethod
    def of(cls, node: ast.stmt | ast.expr) -> Span:
        return cls((node.lineno, node.col_offset), (node.end_lineno, node.end_col_offset))

    def contains(self, other: Span) -> bool:
        return self.start <= other.start and other.end <= self.end


@dataclass(frozen=True)
class Function:
    """A function or method. The source of a method begins with a line for its class, so that it can be compiled."""

    path: str
    owner: str
    """The name of its class, if it has one."""
    name: str
    source: str
    last_line: int

    @cached_property
    def key(self) -> str:
        return digest(self.path, self.source)

    @cached_property
    def definition(self) -> Definition:
        return _definition(ast.parse(self.source))

    @property
    def imported(self) -> FunctionType:
        return self._find(self._namespace())

    def statement_at(self, span: Span) -> int:
        """Return the line of the innermost statement around `span`. The signature counts as the first statement."""
        lines = [self.definition.body[0].lineno]
        for node in ast.walk(self.definition):
            if isinstance(node, ast.stmt) and Span.of(node).contains(span):
                lines.append(node.lineno)
        return max(lines)

    def replace(self, tree: ast.Module, *, with_defaults: bool = False) -> None:
        """Give the imported function the code of `tree`. That reaches every module that has imported it by name."""
        definitions: dict[str, object] = {}
        exec(compile(tree, self.path, "exec"), self._namespace(), definitions)
        original = self.imported
        replacement = self._find(definitions)
        original.__code__ = replacement.__code__
        if with_defaults:
            original.__defaults__ = replacement.__defaults__
            original.__kwdefaults__ = replacement.__kwdefaults__

    def trace(self, reached: set[tuple[str, int]]) -> None:
        """Make the imported function add its key and the line of each statement that it runs to `reached`."""
        tree = ast.parse(self.source)
        for node in list(ast.walk(_definition(tree))):
            for field in ("body", "orelse", "finalbody"):
                block = getattr(node, field, None)
                if isinstance(block, list):
                    setattr(node, field, list(self._with_probes(block)))
        self._namespace()["_reach_statement"] = reached.add
        self.replace(tree)

    def _with_probes(self, block: list[ast.stmt]) -> Iterator[ast.stmt]:
        for statement in block:
            yield ast.parse(f"_reach_statement({(self.key, statement.lineno)})").body[0]
            yield statement

    def _namespace(self) -> dict[str, object]:
        module = self.path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        return vars(import_module(module))

    def _find(self, namespace: dict[str, object]) -> FunctionType:
        member = vars(namespace[self.owner])[self.name] if self.owner else namespace[self.name]
        if isinstance(member, property):
            return member.fget
        if isinstance(member, cached_property):
            return member.func
        return inspect.unwrap(member)


@dataclass(frozen=True)
class Mutant:
    """A function with one small mistake. `span` is the part of the original source that it changes."""

    function: Function
    source: str
    span: Span

    @cached_property
    def key(self) -> str:
        return digest(self.function.key, self.source)

    @property
    def change(self) -> Change:
        old = [line.strip() for line in self.function.source.splitlines()]
        new = [line.strip() for line in self.source.splitlines()]
        return change_of("\n".join(difflib.unified_diff(old, new, n=0, lineterm="")))

    @cached_property
    def statement(self) -> tuple[str, int]:
        return self.function.key, self.function.statement_at(self.span)

    @contextmanager
    def active(self) -> Iterator[None]:
        imported = self.function.imported
        original = imported.__code__, imported.__defaults__, imported.__kwdefaults__
        in_signature = self.span.start < Span.of(self.function.definition.body[0]).start
        self.function.replace(ast.parse(self.source), with_defaults=in_signature)
        try:
            yield
        finally:
            imported.__code__, imported.__defaults__, imported.__kwdefaults__ = original


def functions_in(path: str, source: str) -> Iterator[Function]:
    """Yield the functions, methods and properties of a module, except those that a decorator wraps or registers."""
    lines = source.splitlines(keepends=True)
    for owner, node in _members(ast.parse(source)):
        if not isinstance(node, Definition) or not set(map(ast.unparse, node.decorator_list)) <= _PLAIN_DECORATORS:
            continue
        first_line = min(part.lineno for part in (node, *node.decorator_list))
        header = f"class {owner}:\n" if owner else ""
        text = header + "".join(lines[first_line - 1 : node.end_lineno])
        yield Function(path, owner, node.name, text, node.end_lineno)


def _members(module: ast.Module) -> Iterator[tuple[str, ast.stmt]]:
    for statement in module.body:
        if not isinstance(statement, ast.ClassDef):
            yield "", statement
        elif not any(ast.unparse(base).startswith("Protocol") for base in statement.bases):
            for member in statement.body:
                yield statement.name, member


def _definition(tree: ast.Module) -> Definition:
    return next(node for node in ast.walk(tree) if isinstance(node, Definition))
