"""Find the parts of a function that only choose the words of a message. Their mutants are not tried.

No code reads a sentence (tests/workflows/cli/test_altered_sentences.py), but much code asks whether there is one. So
an expression is wording only if it is a sentence whatever its parts evaluate to, or if its value is used in nothing
but such sentences. A command is never wording, because an operator runs it.
"""

import ast
import re
from collections.abc import Iterator

from tests.meta.mutation.functions import Definition, Span

_PROSE = re.compile(r"[A-Za-z]{2} | [A-Za-z]{2}|[,;:.] ")
_COMMAND = re.compile(r"\b(kubectl|talosctl|clusterctl|argo|capi-rollout|ceph|linstor) |(^| )--?[a-z]")
_TAKES_DATA = re.compile(
    r"command|kubectl|format_change|^re\.|\.(\w+with|r?split|r?partition|remove\w+|replace|get|run|read)$"
)
"""The functions for which a string with spaces is a command, a key or a pattern."""
_FORMATTERS = {
    *("join", "len", "max", "min", "sorted", "str", "strip", "sum"),
    *("format_count", "format_duration", "format_names", "format_osds", "join_machine_names", "join_truncated"),
    *("escape_unprintable", "names_with_verb", "printable"),
}
"""The only functions that wording may call. Any other might change something."""


def wording_in(function: Definition) -> list[Span]:
    parts: list[ast.expr | ast.stmt] = list(_sentences(function, _compared_names(function)))
    while assignments := _assignments_only_for(parts, function):
        parts += assignments
    return [Span.of(part) for part in parts]


def _compared_names(function: Definition) -> set[str]:
    """Return the variables that are compared or looped over. They may hold the words of another program."""
    names = set()
    for node in ast.walk(function):
        if isinstance(node, ast.Compare):
            names.update(map(ast.unparse, (node.left, *node.comparators)))
        elif isinstance(node, ast.For | ast.comprehension):
            names.add(ast.unparse(node.iter))
    return names


def _sentences(node: ast.AST, compared: set[str]) -> Iterator[ast.expr]:
    if _holds_data(node, compared):
        return
    if _is_sentence(node) and _only_formats(node):
        yield node
    elif isinstance(node, ast.JoinedStr):  # its literal parts are no expressions of their own
        for part in node.values:
            if isinstance(part, ast.FormattedValue):
                yield from _sentences(part.value, compared)
    else:
        for child in ast.iter_child_nodes(node):
            if not _is_key(child, node):
                yield from _sentences(child, compared)


def _holds_data(node: ast.AST, compared: set[str]) -> bool:
    match node:
        case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
            return name in compared
        case ast.Call():
            return bool(_TAKES_DATA.search(ast.unparse(node.func)))
    return isinstance(node, ast.Compare | ast.MatchValue)


def _is_key(child: ast.AST, parent: ast.AST) -> bool:
    if isinstance(parent, ast.Dict):
        return child in parent.keys
    if isinstance(parent, ast.Subscript):
        return child is parent.slice
    return isinstance(parent, ast.keyword) and parent.arg in ("key", "subject", "command")


def _is_sentence(node: ast.AST) -> bool:
    match node:
        case ast.Constant(value=str(text)):
            return bool(_PROSE.search(text))
        case ast.JoinedStr(values=parts):
            return any(map(_is_sentence, parts))
        case ast.BinOp(op=ast.Add()):
            return _is_sentence(node.left) or _is_sentence(node.right)
        case ast.IfExp():
            return _is_sentence(node.body) and _is_sentence(node.orelse)
    return False


def _only_formats(expression: ast.AST) -> bool:
    for node in ast.walk(expression):
        if isinstance(node, ast.Name) and node.id in ("kubectl", "talosctl"):  # the beginning of a command
            return False
        if isinstance(node, ast.NamedExpr | ast.Yield | ast.YieldFrom | ast.Await):
            return False
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] not in _FORMATTERS:
            return False
        if isinstance(node, ast.Constant) and _COMMAND.search(str(node.value)):
            return False
    return True


def _assignments_only_for(wording: list[ast.expr | ast.stmt], function: Definition) -> list[ast.Assign]:
    """Return the assignments, not yet in `wording`, of the local variables that nothing else reads."""
    covered = set()
    for part in wording:
        covered.update(ast.walk(part))
    used_elsewhere = set()
    for node in set(ast.walk(function)) - covered:
        match node:
            case ast.Name(id=name, ctx=ast.Load()) | ast.AugAssign(target=ast.Name(id=name)):
                used_elsewhere.add(name)
            case ast.Global(names=names):
                used_elsewhere.update(names)

    assignments = []
    for node in ast.walk(function):
        match node:
            case ast.Assign(targets=[ast.Name(id=name)]):
                if name not in used_elsewhere and node not in covered and _only_formats(node):
                    assignments.append(node)
    return assignments
