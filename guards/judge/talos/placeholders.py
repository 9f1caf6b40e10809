"""Ask talosctl about patches with placeholders, and keep only the errors that are not due to those.

A patch in git can contain placeholders, such as `${VIP}` or a value that SOPS has encrypted, which are replaced before
it is applied. talosctl rejects `ip: ${VIP}` although it will be valid once it is filled in. Rejected patches are
therefore validated again *blanked*, and the errors are compared. Blanking turns
`{ip: "${VIP}", certSANs: [a, "${NAME}"]}` into `{ip: null, certSANs: [a]}`.

The *base* is the machine configuration to which the patches are applied.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

import yaml

from guards.talos.talosctl import BaseConfig, PatchRejection, Talosctl

_DECODING_ERROR = re.compile(r"unknown keys found|not registered|cannot unmarshal|cannot construct")
"""Errors about an invalid key or type. Blanking cannot cause these, unlike errors about a missing value."""
_PATH_ERROR = re.compile(r"rfc6902|failed to delete path|patch delete")
"""Errors about a patch that cannot be applied, for example because its path does not exist."""

NO_OP_PATCH = "machine: {}"
_DEFINING_KEYS = ("apiVersion", "kind", "op", "path", "from")
"""The keys without whose values the rest of a document, or of a JSON6902 operation, says nothing."""


def find_certain_rejection(
    talosctl: Talosctl, base: BaseConfig, originals: Sequence[str], blanked_texts: Sequence[str]
) -> PatchRejection | None:
    """Return talosctl's rejection, or None if it accepts the patches or the placeholders may be the only cause.

    `originals` has the base's data followed by the patches, and `blanked_texts` has the same without placeholders.
    Neither rejection alone is proof: `${VIP}` is an invalid address, and null in its place is a missing one.
    An error is certain if it concerns a key or a type, is in both rejections, or is due to a fully known patch.
    """
    original_data, *original_patches = originals
    blanked_data, *blanked_patches = blanked_texts

    original_rejection = talosctl.find_rejection(base, original_patches)
    if original_rejection is None or originals == blanked_texts:
        return original_rejection

    blanked_rejection = talosctl.find_rejection(replace(base, config_text=blanked_data), blanked_patches)
    if blanked_rejection is None:
        return None

    if _DECODING_ERROR.search(blanked_rejection.message):
        return _without_shifted_line_numbers(blanked_rejection, originals, blanked_texts)

    common_errors = [error for error in _error_lines(blanked_rejection) if error in _error_lines(original_rejection)]
    if common_errors:
        return replace(blanked_rejection, message="\n".join(common_errors))

    # A patch without placeholders may fail merely because it builds on something that blanking has removed.
    is_base_unknown = original_data != blanked_data
    is_a_patch_unknown = NO_OP_PATCH in blanked_texts
    if is_base_unknown or is_a_patch_unknown or _PATH_ERROR.search(blanked_rejection.message):
        return None
    return _blame_patch_without_placeholders(talosctl, base, original_patches, blanked_patches)


def _without_shifted_line_numbers(
    rejection: PatchRejection, originals: Sequence[str], blanked_texts: Sequence[str]
) -> PatchRejection:
    text_index = rejection.patch_index + 1  # the base's data precedes the patches
    if originals[text_index] == blanked_texts[text_index]:
        return rejection
    # Blanking has renumbered the lines, so talosctl's line numbers would mislead.
    return replace(rejection, message=re.sub(r"line \d+:", "", rejection.message))


def _blame_patch_without_placeholders(
    talosctl: Talosctl, base: BaseConfig, original_patches: Sequence[str], blanked_patches: Sequence[str]
) -> PatchRejection | None:
    """Return the errors that a patch without placeholders causes, and that no later patch fixes.

    This walks backwards through the rejected patches. It validates the patches before each one, and attributes an
    error to a patch only if the error was absent until then.
    """
    rejection = talosctl.find_rejection(base, blanked_patches)
    final_errors = _error_lines(rejection)
    while rejection and rejection.patch_index >= 0:  # -1 blames the base
        index = rejection.patch_index
        earlier_rejection = talosctl.find_rejection(base, blanked_patches[:index])
        earlier_errors = _error_lines(earlier_rejection)
        unfixed_errors = [error for error in _error_lines(rejection) if error in final_errors]
        new_errors = [error for error in unfixed_errors if error not in earlier_errors]

        has_placeholders = original_patches[index] != blanked_patches[index]
        if new_errors and not has_placeholders:
            return replace(rejection, message="\n".join(new_errors))
        rejection = earlier_rejection
    return None


def _error_lines(rejection: PatchRejection | None) -> list[str]:
    """Return the lines of the message, without warnings and headings such as `2 errors occurred:`."""
    if rejection is None:
        return []
    errors = []
    for bulleted_line in rejection.message.splitlines():
        line = bulleted_line.strip("\t* ")
        if line.endswith("occurred:") or line.startswith("WARNING: "):
            continue
        if line:
            errors.append(line)
    return errors


def blank_placeholders(text: str, placeholder: re.Pattern[str]) -> str:
    """Return the patch with null for each value that has a placeholder, so that talosctl still checks its key.

    It works on YAML's nodes, because loading and dumping would change values such as `off` and `0o644`.
    """
    if not placeholder.search(text):
        return text
    try:
        documents = list(yaml.compose_all(text, yaml.SafeLoader))
        known_documents = [document for document in documents if not _is_unknown_entry(document, placeholder)]
        for document in known_documents:
            if isinstance(document, yaml.SequenceNode):
                document.value = [entry for entry in document.value if not _is_unknown_entry(entry, placeholder)]
            _blank_in_place(document, placeholder, visited=set())
        if not known_documents:
            return NO_OP_PATCH
        return str(yaml.serialize_all(known_documents))
    except yaml.YAMLError, RecursionError:  # a placeholder may stand for several lines
        return NO_OP_PATCH


def _is_unknown_entry(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    """Return whether a document or operation is a placeholder itself, or has one in a key such as `kind` or `op`."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value in _DEFINING_KEYS and _is_placeholder(value, placeholder):
                return True
    return _is_placeholder(node, placeholder)


def _is_placeholder(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    if isinstance(node, yaml.MappingNode):  # YAML reads an unquoted `{{ .a }}` as a mapping whose key is a mapping
        return any(isinstance(key, yaml.MappingNode) for key, _ in node.value)
    return isinstance(node, yaml.ScalarNode) and bool(placeholder.search(node.value))


def _blank_in_place(node: yaml.Node, placeholder: re.Pattern[str], visited: set[int]) -> None:
    """Replace each placeholder below `node` with null, and drop the list items and keys that are placeholders."""
    if id(node) in visited:  # a YAML alias repeats a node, and can form a cycle
        return
    visited.add(id(node))

    if isinstance(node, yaml.SequenceNode):
        node.value = [item for item in node.value if not _is_placeholder(item, placeholder)]
        for item in node.value:
            _blank_in_place(item, placeholder, visited)
    elif isinstance(node, yaml.MappingNode):
        entries = []
        for key, value in node.value:
            if _is_placeholder(key, placeholder):
                continue
            if _is_placeholder(value, placeholder):
                entries.append((key, yaml.ScalarNode("tag:yaml.org,2002:null", "null")))
            else:
                _blank_in_place(value, placeholder, visited)
                entries.append((key, value))
        node.value = entries
