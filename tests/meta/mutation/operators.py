"""Make the mutants of a function with mutmut's operators."""

from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

import libcst
from libcst.metadata import CodePosition, MetadataWrapper, PositionProvider, WhitespaceInclusivePositionProvider
from mutmut.mutation.mutators import mutation_operators

from tests.meta.mutation.cache import Cache, digest
from tests.meta.mutation.functions import Function, Mutant, Span

_REDUNDANT = ("string.lower", "string.upper")  # "string.wrap" changes the same strings
_VERSION = digest(version("mutmut"), Path(__file__).read_text())


def mutants_of(function: Function, cache: Cache) -> list[Mutant]:
    key = digest(_VERSION, function.source)
    spans = cache.get("mutations", key)
    if spans is None:
        spans = dict(_mutations(function.source))
        cache.put("mutations", key, spans)
    return [Mutant(function, source, Span(tuple(start), tuple(end))) for source, (start, end) in spans.items()]


def _mutations(source: str) -> Iterator[tuple[str, Span]]:
    module = libcst.parse_module(source)
    wrapper = MetadataWrapper(module, unsafe_skip_copy=True)
    positions = wrapper.resolve(PositionProvider)
    extents = wrapper.resolve(WhitespaceInclusivePositionProvider)
    lines = source.splitlines(keepends=True)

    def offset(position: CodePosition) -> int:
        return sum(map(len, lines[: position.line - 1])) + position.column

    def in_bytes(position: CodePosition) -> tuple[int, int]:
        return position.line, len(lines[position.line - 1][: position.column].encode())

    for node, replacement in _replacements(module):
        if isinstance(node, libcst.Match):  # only a whole block needs its indentation, and this way is far slower
            mutated = module.deep_replace(node, replacement).code
        else:
            extent = extents[node]
            mutated = source[: offset(extent.start)] + module.code_for_node(replacement) + source[offset(extent.end) :]
        if _compiles(mutated):
            yield mutated, Span(in_bytes(positions[node].start), in_bytes(positions[node].end))


def _replacements(node: libcst.CSTNode) -> Iterator[tuple[libcst.CSTNode, libcst.CSTNode]]:
    if isinstance(node, libcst.Annotation | libcst.Decorator | libcst.BaseParenthesizableWhitespace):
        return
    if isinstance(node, libcst.Param) and isinstance(node.default, libcst.Call):  # it would fail at import
        return
    for node_type, name, operator in mutation_operators:
        if name not in _REDUNDANT and isinstance(node, node_type):
            for replacement in operator(node):
                yield node, replacement
    for child in node.children:
        yield from _replacements(child)


def _compiles(source: str) -> bool:
    try:
        compile(source, "mutant", "exec")
    except SyntaxError:
        return False
    return True
