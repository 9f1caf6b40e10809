"""Ask talosctl about patches of which some values are not known yet, and keep the errors that are not due to them.

A patch in git can contain *placeholders*, such as `${VIP}` or a value that SOPS has encrypted, which are replaced
before it is applied. talosctl may reject a placeholder as an invalid value. If it rejects the patches *as written*,
they are therefore validated again *blanked*, with null in place of each such value, and the errors are compared.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

import yaml

from guards.talos.talosctl import Base, Rejection, Talosctl

NO_CHANGE = "machine: {}"
_DECODING_ERROR = re.compile(r"unknown keys found|not registered|cannot unmarshal|cannot construct")
"""Errors about what a patch contains. All others may be about what it lacks."""
_PATH_ERROR = re.compile(r"rfc6902|failed to delete path|patch delete")
_DEFINING_KEYS = ("apiVersion", "kind", "op", "path", "from")
"""The keys without whose values the rest of a document, or of a JSON6902 operation, says nothing."""


def blanked(text: str, placeholder: re.Pattern[str]) -> str:
    """Return the patch with null for each value that has a placeholder, so that talosctl still checks its key.

    It works on YAML's nodes, because loading and dumping would change values such as `off` and `0o644`.
    """
    if not placeholder.search(text):
        return text
    try:
        documents = list(yaml.compose_all(text, yaml.SafeLoader))
        known = [document for document in documents if not _is_unknown_entry(document, placeholder)]
        for document in known:
            if isinstance(document, yaml.SequenceNode):
                document.value = [entry for entry in document.value if not _is_unknown_entry(entry, placeholder)]
            _blank(document, placeholder, set())
        return str(yaml.serialize_all(known)) if known else NO_CHANGE
    except (yaml.YAMLError, RecursionError):  # a placeholder may stand for several lines
        return NO_CHANGE


def _is_unknown_entry(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    """Return whether a whole document or operation is unknown."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value in _DEFINING_KEYS and _is_unknown(value, placeholder):
                return True
    return _is_unknown(node, placeholder)


def _is_unknown(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    if isinstance(node, yaml.MappingNode):  # YAML reads an unquoted `{{ .a }}` as a mapping whose key is a mapping
        return any(isinstance(key, yaml.MappingNode) for key, _ in node.value)
    return isinstance(node, yaml.ScalarNode) and bool(placeholder.search(node.value))


def _blank(node: yaml.Node, placeholder: re.Pattern[str], seen: set[int]) -> None:
    if id(node) in seen:  # an alias
        return
    seen.add(id(node))
    if isinstance(node, yaml.SequenceNode):
        node.value = [item for item in node.value if not _is_unknown(item, placeholder)]
        for item in node.value:
            _blank(item, placeholder, seen)
    elif isinstance(node, yaml.MappingNode):
        entries = []
        for key, value in node.value:
            if _is_unknown(key, placeholder):
                continue
            if _is_unknown(value, placeholder):
                entries.append((key, yaml.ScalarNode("tag:yaml.org,2002:null", "null")))
            else:
                _blank(value, placeholder, seen)
                entries.append((key, value))
        node.value = entries


def certain_rejection(talosctl: Talosctl, base: Base, written: Sequence[str], blank: Sequence[str]) -> Rejection | None:
    """Return a rejection that the unknown values do not explain.

    `written` are the base's data and then the patches, and `blank` are the same after `blanked`. A placeholder can be
    an invalid value, and a blank a missing one, so neither version's rejection counts as such.
    """
    as_written = talosctl.rejection_of(base, written[1:])
    if as_written is None or written == blank:
        return as_written
    rejection = talosctl.rejection_of(replace(base, data=blank[0]), blank[1:])
    if rejection is None:
        return None
    if _DECODING_ERROR.search(rejection.message):
        is_complete = written[rejection.patch + 1] == blank[rejection.patch + 1]
        # Blanking has renumbered the lines of an incomplete patch.
        return rejection if is_complete else replace(rejection, message=re.sub(r"line \d+:", "", rejection.message))
    common_errors = [error for error in _errors(rejection) if error in _errors(as_written)]
    if common_errors:
        return replace(rejection, message="\n".join(common_errors))
    # Even a complete patch may build on an unknown configuration, patch or path.
    if written[0] != blank[0] or NO_CHANGE in blank or _PATH_ERROR.search(rejection.message):
        return None
    return _rejection_of_a_complete_patch(talosctl, base, written[1:], blank[1:])


def _rejection_of_a_complete_patch(
    talosctl: Talosctl, base: Base, written: Sequence[str], blank: Sequence[str]
) -> Rejection | None:
    """Return the errors that a patch without placeholders brings about, and that no later patch fixes."""
    rejection = talosctl.rejection_of(base, blank)
    lasting = _errors(rejection)
    while rejection and rejection.patch >= 0:
        earlier = talosctl.rejection_of(base, blank[: rejection.patch])
        added = [error for error in _errors(rejection) if error in lasting and error not in _errors(earlier)]
        if added and written[rejection.patch] == blank[rejection.patch]:
            return replace(rejection, message="\n".join(added))
        rejection = earlier
    return None


def _errors(rejection: Rejection | None) -> list[str]:
    """Return the lines of the message, without the headings that count them."""
    lines = [line.strip("\t* ") for line in rejection.message.splitlines()] if rejection else []
    return [line for line in lines if line and not line.endswith("occurred:") and not line.startswith("WARNING: ")]
