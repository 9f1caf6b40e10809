"""The faults that one document of a Talos patch shows by itself. No message quotes a value, which may be a secret."""

import difflib
import re
from collections.abc import Collection, Iterator

from guards.judge.talos.releases import FIELDS, TESTED
from guards.shared.located import Node
from guards.talos.versions import minor

VERBS = ("add", "replace", "remove", "move", "copy", "test")
"""The operations of a JSON6902 patch."""
SECTIONS = ("version", "debug", "persist", "machine", "cluster")
"""The top-level keys of the main document. All other documents have apiVersion and kind."""
_WHOLE = ("", "/", "/machine", "/cluster")
_EMPTIED = "removes the generated configuration, so no machine could boot"
_KEY = re.compile(r"[a-z][A-Za-z]{0,39}")

Fault = tuple[Node, str]


def faults(document: Node, talos_version: str) -> Iterator[Fault]:
    """Yield the errors in a partial machine configuration, or in a list of JSON6902 operations."""
    if not isinstance(document.value, list):
        yield from _part(document, known=(minor(talos_version) or TESTED) <= TESTED)
    for operation in document.items():
        yield from _operation(operation)


def _part(document: Node, *, known: bool) -> Iterator[Fault]:
    """Yield the errors in a strategic merge patch. `known` means that FIELDS is complete for its Talos version."""
    keys = document.entries()
    if not keys:
        yield document, f"the strategic patch has no keys, expected a mapping of {', '.join(SECTIONS)}"
    elif "kind" in keys or "apiVersion" in keys:
        if not document.text("apiVersion") or not document.text("kind"):
            yield document, "a Talos document needs both apiVersion and kind; this patch has only one"
    elif document.text("$patch"):
        yield document, f"$patch of everything {_EMPTIED}"
    else:
        for key, node in keys.items():
            if key not in SECTIONS:
                yield node, f"unknown key {_shown(key, node)}; expected {', '.join(SECTIONS)}, or apiVersion and kind"
            elif key in FIELDS:
                yield from _section(key, node, known=known)


def _section(name: str, section: Node, *, known: bool) -> Iterator[Fault]:
    if section.text("$patch"):
        yield section, f"$patch of {name} {_EMPTIED}"
    elif section.value is not None and not isinstance(section.value, dict):
        yield section, f"{name} is not a mapping"
    for key, node in section.entries().items() if known else ():
        if key not in FIELDS[name] and key != "$patch":
            yield node, f"unknown key {name}.{_shown(key, node)}{_hint(key, FIELDS[name])}"


def _shown(key: str, node: Node) -> str:
    """Mask a key that may be part of a value: in `{token: a,b}` and `token:a: b`, YAML reads the value as a key."""
    return key if _KEY.fullmatch(key) and node.value is not None else "*"


def _hint(key: str, known: Collection[str]) -> str:
    return "".join(f"; the closest is {each}" for each in difflib.get_close_matches(key, known, 1))


def _operation(entry: Node) -> Iterator[Fault]:
    verb, path = entry.text("op"), entry.text("path")
    if verb not in VERBS or "path" not in entry.entries():
        yield entry, f"an operation needs an op ({', '.join(VERBS)}) with a path"
    elif path and not path.startswith("/"):
        yield entry, "the path of an operation must begin with /"
    elif verb in ("add", "replace") and "value" not in entry.entries():
        yield entry, f"the {verb} operation has no value"
    elif verb == "move" and entry.at("from") and entry.text("from") in _WHOLE:
        yield entry, f"move of {entry.text('from') or 'everything'} {_EMPTIED}"
    elif path in _WHOLE and verb in ("add", "replace", "remove", "move"):
        yield entry, f"{verb} of {path or 'everything'} {_EMPTIED}"
