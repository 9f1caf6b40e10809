"""Ask talosctl about patches with placeholders, and keep only the errors that are not due to those.

talosctl rejects `ip: ${VIP}` although it will be valid once it is filled in. Rejected patches are therefore validated
again *blanked*, with null in place of each placeholder, and the errors are compared.

The *base* is the machine configuration to which the patches are applied.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from guards.judge.talos.placeholders import NO_OP_PATCH
from guards.talos.talosctl import BaseConfig, PatchRejection, Talosctl

_DECODING_ERROR = re.compile(r"unknown keys found|not registered|cannot unmarshal|cannot construct")
"""Errors about an invalid key or type. Blanking cannot cause these, unlike errors about a missing value."""
_PATH_ERROR = re.compile(r"rfc6902|failed to delete path|patch delete")
"""Errors about a patch that cannot be applied, for example because its path does not exist."""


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
