"""Detect a change in YAML that kubectl, kustomize and Helm do not all read alike."""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import yaml

_VALUE = r"(?:^\s*|[:,-]\s+|[\[{,]\s*)(?:&\S+\s+)?"
_END = r"(?=\s*(?:$|[,\]}]|:(?:\s|$))|\s#)"
_FORMS = {
    "an unquoted y, n, yes, no, on or off": rf"{_VALUE}(?i:y|n|yes|no|on|off){_END}",
    "an unquoted date": rf"{_VALUE}\d{{4}}-\d\d?-\d\d?{_END}",
    "this form of a number": rf"{_VALUE}[-+]?(?:0\d*[89]\d*|0[oObBX]\w+|\d+_[\d_]*){_END}",
    "a tag": r"(?:^\s*|[:-]\s+)!(?!!str\b)[!\w<]",
    "this marker of a document": r"^(?:\.\.\.|---\s+[^#\s]|%YAML|%TAG)",
    "this line break": "[\x85\u2028\u2029]|\r(?!$)",
}
_PATTERNS = {what: re.compile(pattern) for what, pattern in _FORMS.items()}
_MERGE = "tag:yaml.org,2002:merge"


class Ambiguity(NamedTuple):
    line: int
    what: str


def ambiguous_change(new: str, old: str) -> Ambiguity | None:
    """Return the first ambiguity that only one of two versions of a file has.

    Lines are compared as text, so that patches in strings and Helm templates count too.
    """
    lines = [Counter(text.split("\n")) for text in (new, old)]
    changed = (lines[0] - lines[1]) | (lines[1] - lines[0])
    for text in (new, old):
        for number, line in enumerate(text.split("\n"), 1):
            if line in changed and not line.lstrip().startswith("#"):
                for what in (what for what, pattern in _PATTERNS.items() if pattern.search(line)):
                    return Ambiguity(number, what)
    now, was = (dict(_overrides(text)) if "<<" in text else {} for text in (new, old))
    for key in sorted(now.keys() ^ was.keys()):
        return Ambiguity(now.get(key) or was[key], "a merge key after a key that it sets too")
    return None


def _overrides(text: str) -> Iterator[tuple[str, int]]:
    """Yield the two values of each key that a later `<<` sets again, with its line. kubectl lets the merge win."""
    ahead, seen = [], set()
    with suppress(yaml.YAMLError):  # a template, or a file that is reported as invalid
        ahead = list(yaml.compose_all(text, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader)))
    for node in ahead:
        if id(node) in seen or isinstance(node, yaml.ScalarNode):
            continue
        seen.add(id(node))
        if isinstance(node, yaml.SequenceNode):
            ahead += node.value
            continue
        earlier: dict[str, yaml.Node] = {}
        for key, value in node.value:
            ahead.append(value)
            given = _entries(value) if key.tag == _MERGE else {str(key.value): value}
            for name in given.keys() & earlier.keys() if key.tag == _MERGE else ():
                yield f"{name} {_source(text, earlier[name])} {_source(text, given[name])}", key.start_mark.line + 1
            earlier |= given


def _entries(merged: yaml.Node) -> dict[str, yaml.Node]:
    """Return the entries that a merge key brings, also those that it has merged itself."""
    found: dict[str, yaml.Node] = {}
    ahead, seen = [merged], set()
    for node in ahead:
        if id(node) not in seen and isinstance(node, yaml.SequenceNode):
            ahead += node.value
        elif id(node) not in seen and isinstance(node, yaml.MappingNode):
            ahead += [value for key, value in node.value if key.tag == _MERGE]
            found = {str(key.value): value for key, value in node.value if key.tag != _MERGE} | found
        seen.add(id(node))
    return found


def _source(text: str, node: yaml.Node) -> str:
    return text[node.start_mark.index : node.end_mark.index]
