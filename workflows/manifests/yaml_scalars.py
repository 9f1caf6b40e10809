"""Choose the quotes and the style of a scalar in an exported WorkflowTemplate."""

import json
import re
from functools import lru_cache
from typing import Any

from workflows.yamls import plain

_FRAGILE_WHITESPACE = re.compile(r"\A\s|[ \t]\n|[ \t]\Z|\n\n\Z")
"""Matches whitespace at the start of a text or at the end of a line, and a blank last line."""


def can_be_literal_block(text: str) -> bool:
    """Return whether a text of several lines survives as a literal block, also if an editor trims trailing spaces."""
    is_printable = re.sub(r"[\n\t]", "", text).isprintable()
    return "\n" in text and is_printable and not _FRAGILE_WHITESPACE.search(text)


def format_scalar(value: Any, *, in_flow: bool) -> str:
    """Return a scalar as YAML. `in_flow` says that it stands inside `[...]` or `{...}`."""
    return _format_string(value, in_flow) if isinstance(value, str) else _dump_scalar(value)


@lru_cache(4096)
def _format_string(text: str, in_flow: bool) -> str:
    """Return a string with the quotes that it needs. `in_flow` says that it stands inside `[...]` or `{...}`."""
    has_flow_separator = in_flow and re.search("[,:]", text) is not None
    if plain.is_safe_unquoted(text) and not has_flow_separator:
        return text
    if '"' in text and text.isprintable():
        return "'" + text.replace("'", "''") + "'"
    if re.fullmatch(r"[ -~\n]*", text):  # printable ASCII and line breaks, which JSON quotes as YAML does
        return json.dumps(text)
    return _dump_scalar(text)


def _dump_scalar(value: Any) -> str:
    """Return a scalar as PyYAML writes it in a list, without the leading dash and the line break."""
    return plain.dump([value])[len("- ") : -1]
