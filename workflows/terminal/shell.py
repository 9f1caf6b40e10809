"""Quote values for the shell commands that `verify` and `plan` suggest.

Users paste these commands, and text from the verified repository may be malicious.
"""

import re
from shlex import quote

_OBJECT_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?")


def quote_word(text: str) -> str:
    """Quote any text as a single word on one line, for bash and zsh."""
    if text.isprintable():
        return quote(text)
    return "$'" + "".join(map(_escape_byte, text.encode(errors="surrogateescape"))) + "'"


def _escape_byte(byte: int) -> str:
    char = chr(byte)
    return char if " " <= char <= "~" and char not in "'\\" else f"\\x{byte:02x}"


def quote_path(text: str) -> str:
    """Quote a path so that it cannot be read as an option or as an editor's `+` command."""
    return quote_word(f"./{text}" if text[:1] in ("-", "+", "") else text)


def name_or_placeholder(text: str, instead: str = "NAME") -> str:
    """Return the text if it is a valid Kubernetes object name, else the placeholder `instead`."""
    return text if _OBJECT_NAME.fullmatch(text) else instead


def escape_unprintable(text: str) -> str:
    """Escape control characters, line breaks and bidirectional overrides, for output to a terminal or a log."""
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)


def escape_non_utf8(text: str) -> str:
    """Escape the bytes of a file name that are not UTF-8, which git accepts and JSON does not."""
    return text.encode(errors="backslashreplace").decode()
