"""Write block-style YAML that Argo, kubelet and Flux leave unchanged.

They would treat `{{` and `$` as variables, and PyYAML cannot escape those. The text is ASCII without trailing spaces,
so that an exported file can hold it as a literal block.
"""

import json
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

from workflows.yamls.plain import is_safe_unquoted

_UNSAFE_CHARACTER = r"\{(?=\{)|\$|[^\x20-\x7e]"
"""Matches a character that must be escaped: the first brace of `{{`, a `$`, or one outside printable ASCII."""
_UNSAFE_IN_BLOCK = r"\{\{|\$|[^\x20-\x7e\n]"
"""The same for a literal block, which may also hold line breaks."""
_FRAGILE_WHITESPACE = r"^\s| \n| \Z|\n\n\Z"
"""Matches whitespace at the start of a text or at the end of a line, and a blank last line."""
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\t": "\\t"}


class Verbatim(str):
    """A string that is written to the YAML output without quoting or escaping: an anchored scalar, or an alias."""


def format_block(collection: dict[str, Any] | list[Any]) -> Iterator[str]:
    """Yield the lines of a mapping or a list in block style."""
    if isinstance(collection, dict):
        for key, value in collection.items():
            yield from _format_entry(f"{format_scalar(key)}:", value)
    else:
        for value in collection:
            yield from _format_list_item(value)


def _format_list_item(value: object) -> list[str]:
    if value and isinstance(value, dict | list):
        first_line, *other_lines = format_block(value)
        return [f"- {first_line}", *_indent(other_lines)]
    return _format_entry("-", value)


def _format_entry(prefix: str, value: object) -> list[str]:
    """Return the lines of a value that follows `KEY:` or a dash."""
    if value and isinstance(value, dict | list):
        return [prefix, *_indent(format_block(value))]
    if isinstance(value, str) and _can_be_literal_block(value):
        indicator = "|" if value.endswith("\n") else "|-"
        return [f"{prefix} {indicator}", *_indent(value.splitlines())]
    return [f"{prefix} {_format_inline_value(value)}"]


def _indent(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" if line else "" for line in lines]


def _format_inline_value(value: object) -> str:
    if isinstance(value, Verbatim):
        return value
    if type(value) is str:
        return format_scalar(value)
    return json.dumps(value)  # a number, a boolean, null or an empty collection


def _can_be_literal_block(text: str) -> bool:
    """Return whether a text has several lines, and can be a literal block, in which nothing can be escaped."""
    if re.search(_FRAGILE_WHITESPACE, text) or re.search(_UNSAFE_IN_BLOCK, text):
        return False
    return "\n" in text


@lru_cache(4096)
def format_scalar(text: str) -> str:
    """Return a string as a YAML scalar: plain if possible, and in double quotes if it needs escapes."""
    if is_safe_unquoted(text):
        return text
    if re.search(r'["\\]', text) and not re.search(_UNSAFE_CHARACTER, text):
        return "'" + text.replace("'", "''") + "'"
    return '"' + re.sub(rf'["\\]|{_UNSAFE_CHARACTER}', _escape, text) + '"'


def _escape(match: re.Match[str]) -> str:
    character = match[0]
    if character in _ESCAPES:
        return _ESCAPES[character]
    code = ord(character)
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
