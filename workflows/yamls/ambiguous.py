"""Detect a change in YAML that kubectl, kustomize and Helm do not all read alike.

For example, an unquoted `on` is a boolean in YAML 1.1 and a string in YAML 1.2. If a commit adds or removes such a
form, two versions of a file can look equal to our parser and still differ for the tool that applies them.
"""

import re
from collections import Counter, deque
from collections.abc import Iterator
from typing import NamedTuple

import yaml

from guards.shared.yaml_reading import SAFE_LOADER

# What precedes an unquoted scalar on its line, and what follows it.
_SCALAR_START = r"(?:^\s*|[:,-]\s+|[\[{,]\s*)(?:&\S+\s+)?"
_SCALAR_END = r"(?=\s*(?:$|[,\]}]|:(?:\s|$))|\s#)"
_AMBIGUOUS_FORMS = {
    "an unquoted y, n, yes, no, on or off": rf"{_SCALAR_START}(?i:y|n|yes|no|on|off){_SCALAR_END}",
    "an unquoted date": rf"{_SCALAR_START}\d{{4}}-\d\d?-\d\d?{_SCALAR_END}",
    "this form of a number": rf"{_SCALAR_START}[-+]?(?:0\d*[89]\d*|0[oObBX]\w+|\d+_[\d_]*){_SCALAR_END}",
    "a tag": r"(?:^\s*|[:-]\s+)!(?!!str\b)[!\w<]",
    "this marker of a document": r"^(?:\.\.\.|---\s+[^#\s]|%YAML|%TAG)",
    "this line break": "[\x85\u2028\u2029]|\r(?!$)",
}
_PATTERNS = {description: re.compile(pattern) for description, pattern in _AMBIGUOUS_FORMS.items()}
_MERGE_TAG = "tag:yaml.org,2002:merge"


class Ambiguity(NamedTuple):
    line: int
    description: str


def find_ambiguous_change(new: str, old: str) -> Ambiguity | None:
    """Return the first ambiguity that only one of two versions of a file has."""
    return _ambiguous_line(new, old) or _ambiguous_merge(new, old)


def _ambiguous_line(new: str, old: str) -> Ambiguity | None:
    """Compare the lines as text, so that patches in strings and Helm templates count too."""
    new_counts = Counter(new.split("\n"))
    old_counts = Counter(old.split("\n"))
    for text in (new, old):
        for number, line in enumerate(text.split("\n"), 1):
            if new_counts[line] == old_counts[line] or line.lstrip().startswith("#"):
                continue
            for description, pattern in _PATTERNS.items():
                if pattern.search(line):
                    return Ambiguity(number, description)
    return None


def _ambiguous_merge(new: str, old: str) -> Ambiguity | None:
    new_overrides = dict(_find_merge_overrides(new))
    old_overrides = dict(_find_merge_overrides(old))
    changed_fingerprints = new_overrides.keys() ^ old_overrides.keys()
    if not changed_fingerprints:
        return None
    line_by_fingerprint = new_overrides | old_overrides
    return Ambiguity(line_by_fingerprint[min(changed_fingerprints)], "a merge key after a key that it sets too")


def _find_merge_overrides(text: str) -> Iterator[tuple[str, int]]:
    """Yield a fingerprint and the line of each key that a later `<<` in the same mapping sets again.

    In `{a: 1, <<: {a: 2}}`, YAML keeps the explicit 1, but kubectl lets the merge win. The fingerprint consists of the
    key and both values.
    """
    if "<<" not in text:
        return

    for mapping in _walk_mappings(text):
        earlier_values: dict[str, yaml.Node] = {}
        for key, value in mapping.value:
            if key.tag != _MERGE_TAG:
                earlier_values[str(key.value)] = value
                continue
            merged = _merged_entries(value)
            for name in merged.keys() & earlier_values.keys():
                fingerprint = f"{name} {_source_text(text, earlier_values[name])} {_source_text(text, merged[name])}"
                yield fingerprint, key.start_mark.line + 1
            earlier_values |= merged


def _walk_mappings(text: str) -> Iterator[yaml.MappingNode]:
    """Yield each mapping of a file."""
    try:
        roots = list(yaml.compose_all(text, Loader=SAFE_LOADER))
    except yaml.YAMLError:
        return  # a template, or a file that is reported as invalid
    yield from _reachable_mappings(roots, only_merges=False)


def _merged_entries(merged: yaml.Node) -> dict[str, yaml.Node]:
    """Return the entries that a merge key adds, including those of nested merges. The nearest mapping wins."""
    entries: dict[str, yaml.Node] = {}
    for mapping in _reachable_mappings([merged], only_merges=True):
        entries = {str(key.value): value for key, value in mapping.value if key.tag != _MERGE_TAG} | entries
    return entries


def _reachable_mappings(roots: list[yaml.Node], *, only_merges: bool) -> Iterator[yaml.MappingNode]:
    """Yield the mappings breadth first, each once, however many aliases refer to it.

    With `only_merges`, follow no other key than `<<`.
    """
    pending = deque(roots)
    visited = set()
    while pending:
        node = pending.popleft()
        if node in visited:
            continue
        visited.add(node)
        if isinstance(node, yaml.SequenceNode):
            pending.extend(node.value)
        elif isinstance(node, yaml.MappingNode):
            yield node
            pending.extend(value for key, value in node.value if key.tag == _MERGE_TAG or not only_merges)


def _source_text(text: str, node: yaml.Node) -> str:
    return text[node.start_mark.index : node.end_mark.index]
