"""The faults that one document of a Talos patch shows by itself. No message quotes a value, which may be a secret.

A patch is either a *strategic merge* patch, which is a partial configuration, or a list of *JSON6902* operations.
Typical faults are a misspelt key such as `machine.instal`, or an operation that replaces all of `/machine`, and with it
the keys and certificates that the bootstrap provider has generated.
"""

import difflib
import re
from collections.abc import Iterator
from typing import NamedTuple

from guards.judge.talos.releases import SECTION_FIELDS, TESTED_TALOS
from guards.shared.located import YamlNode
from guards.shared.releases import TALOS
from guards.shared.versions import parse_minor_version

JSON6902_VERBS = ("add", "replace", "remove", "move", "copy", "test")
SECTIONS = ("version", "debug", "persist", "machine", "cluster")
"""The top-level keys of the main document. All other documents have apiVersion and kind."""
_ROOT_PATHS = ("", "/", "/machine", "/cluster")
_REMOVES_CONFIG_TEXT = "removes the generated configuration, so no machine could boot"
_PLAUSIBLE_KEY = re.compile(r"[a-z][A-Za-z]{0,39}")  # like Talos' own keys; any other text may be a secret


class PatchFault(NamedTuple):
    node: YamlNode
    description: str


def find_patch_faults(document: YamlNode, talos_version: str) -> Iterator[PatchFault]:
    """Yield the errors in a partial machine configuration, or in a list of JSON6902 operations."""
    if isinstance(document.value, list):
        for operation in document.items():
            yield from _operation_faults(operation)
    else:
        version = parse_minor_version(talos_version) or TESTED_TALOS
        # A newer Talos can have keys that SECTION_FIELDS lacks.
        yield from _strategic_faults(document, check_keys=not TALOS.is_newer(version))


def _strategic_faults(document: YamlNode, *, check_keys: bool) -> Iterator[PatchFault]:
    """Yield the faults of a strategic merge patch. `check_keys` also checks the keys within each section."""
    entries = document.entries()
    if not entries:
        yield PatchFault(document, f"the strategic patch has no keys, expected a mapping of {', '.join(SECTIONS)}")
    elif "kind" in entries or "apiVersion" in entries:
        if not document.text("apiVersion") or not document.text("kind"):
            yield PatchFault(document, "a Talos document needs both apiVersion and kind; this patch has only one")
    elif document.text("$patch"):
        yield PatchFault(document, f"$patch of everything {_REMOVES_CONFIG_TEXT}")
    else:
        for key, node in entries.items():
            if key not in SECTIONS:
                sections = ", ".join(SECTIONS)
                yield PatchFault(
                    node, f"unknown key {_mask_key(key, node)}; expected {sections}, or apiVersion and kind"
                )
            elif key in SECTION_FIELDS:
                yield from _section_faults(key, node, check_keys=check_keys)


def _section_faults(name: str, section: YamlNode, *, check_keys: bool) -> Iterator[PatchFault]:
    """Yield the faults of the section `machine` or `cluster` of a patch."""
    if section.text("$patch"):
        yield PatchFault(section, f"$patch of {name} {_REMOVES_CONFIG_TEXT}")
    elif section.value is not None and not isinstance(section.value, dict):
        yield PatchFault(section, f"{name} is not a mapping")

    if not check_keys:
        return
    for key, node in section.entries().items():
        if key not in SECTION_FIELDS[name] and key != "$patch":
            text = f"unknown key {name}.{_mask_key(key, node)}"
            closest = difflib.get_close_matches(key, SECTION_FIELDS[name], n=1)
            if closest:
                text += f"; the closest is {closest[0]}"
            yield PatchFault(node, text)


def _mask_key(key: str, node: YamlNode) -> str:
    """Mask a key that may be part of a value: in `{token: a,b}` and `token:a: b`, YAML reads the value as a key."""
    if _PLAUSIBLE_KEY.fullmatch(key) and node.value is not None:
        return key
    return "*"


def _operation_faults(operation: YamlNode) -> Iterator[PatchFault]:
    """Yield the first fault of one JSON6902 operation, if it has any."""
    verb = operation.text("op")
    path = operation.text("path")
    from_node = operation.at("from")
    if verb not in JSON6902_VERBS or "path" not in operation.entries():
        yield PatchFault(operation, f"an operation needs an op ({', '.join(JSON6902_VERBS)}) with a path")
    elif path and not path.startswith("/"):
        yield PatchFault(operation, "the path of an operation must begin with /")
    elif verb in ("add", "replace") and "value" not in operation.entries():
        yield PatchFault(operation, f"the {verb} operation has no value")
    elif verb == "move" and from_node and from_node.text() in _ROOT_PATHS:  # a move also removes its source
        yield PatchFault(operation, f"move of {from_node.text() or 'everything'} {_REMOVES_CONFIG_TEXT}")
    elif path in _ROOT_PATHS and verb in ("add", "replace", "remove", "move"):
        yield PatchFault(operation, f"{verb} of {path or 'everything'} {_REMOVES_CONFIG_TEXT}")
