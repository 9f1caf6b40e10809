"""Fit text from elsewhere into a message.

Messages quote names, conditions, responses and the user's own input. Such text can have any length, and can contain
control characters, whereas a terminal needs short lines, and the Lease and Argo's outputs have size limits. The
functions here shorten it, split it into lines, or word it for an error message.
"""

import difflib
import re
from collections.abc import Iterable

_ELLIPSIS = "…"
_MAX_HEADLINE_CHARS = 110
_MAX_CLAUSE_CHARS = 1000
_MAX_REPR_CHARS = 80  # of a value that an error message quotes
_JSON_BYTES_PER_COMMAND = 3  # commands are stored in a JSON list, which adds two quotation marks and a comma to each

_CLAUSE_TOKEN = re.compile(
    r"""
      (?<!\w)'[^']*'    # a quotation in single quotes; an apostrophe within a word does not start one
    | "[^"]*"           # a quotation in double quotes
    | [()]
    | ;[ ]              # the end of a clause
    | \.[ ](?=[A-Z])    # the end of a sentence
    """,
    re.VERBOSE,
)
"""The tokens that `split_clauses` looks at. A quotation is a single token, so the punctuation inside it is skipped."""


def printable(text: str, limit: int) -> str:
    """Return the text as one line of at most `limit` characters, with unprintable characters replaced by spaces."""
    plain = text if text.isprintable() else "".join(char if char.isprintable() else " " for char in text)
    if len(plain) <= limit:
        return plain
    return plain[: limit - len(_ELLIPSIS)] + _ELLIPSIS


def truncate_bytes(text: str, limit: int) -> str:
    """Truncate the text to at most `limit` bytes of UTF-8."""
    raw = text.encode()
    if len(raw) <= limit:
        return text
    kept_bytes = limit - len(_ELLIPSIS.encode())
    return raw[:kept_bytes].decode(errors="ignore") + _ELLIPSIS  # drops a character that was cut in half


def all_commands_or_none(commands: tuple[str, ...], limit: int) -> tuple[str, ...]:
    """Return the commands if they fit into `limit` bytes together, and otherwise none.

    A failed run offers the commands that pause the rollout. An operator who ran only some of them would believe that
    the rollout is paused, while a part of it continues.
    """
    size = sum(len(command.encode()) + _JSON_BYTES_PER_COMMAND for command in commands)
    return commands if size <= limit else ()


def split_clauses(text: str) -> list[str]:
    """Split a text into lines at its semicolons and full stops, except inside quotations and parentheses."""
    parts = []
    start = 0
    open_parentheses = 0
    for token in _CLAUSE_TOKEN.finditer(text):
        if token.group() == "(":
            open_parentheses += 1
        elif token.group() == ")":
            open_parentheses = max(0, open_parentheses - 1)
        elif token.group() in ("; ", ". ") and open_parentheses == 0:
            parts.append(text[start : token.start()])
            start = token.end()
    parts.append(text[start:])
    return [part for part in parts if part]


def as_headline(message: str) -> str:
    """Return as much of the message's first clause as fits into a headline."""
    text = printable(split_clauses(message)[0], _MAX_CLAUSE_CHARS)

    # Drop one trailing phrase at a time, and never leave a parenthesis open.
    while len(text) > _MAX_HEADLINE_CHARS:
        end = max(text.rfind(": "), text.rfind(" ("), text.rfind(", "))
        if end <= 0:
            break
        text = text[:end]
        if text.count("(") > text.count(")"):
            text = text[: text.rindex("(")].rstrip()
    return printable(text, _MAX_HEADLINE_CHARS)


def short_repr(value: object) -> str:
    """Describe an invalid argument in an error message: return its `repr` if that is short, or else its type."""
    text = repr(value)
    return text if len(text) <= _MAX_REPR_CHARS else f"a {type(value).__name__}"


def did_you_mean(name: str, known: Iterable[str], similarity: float = 0.6) -> str:
    """Return `, did you mean X?` for the closest known name, or "" if none is close.

    `similarity` is the lowest score that counts as close, from 0 (any name) to 1 (only the same name).
    """
    matches = difflib.get_close_matches(name, list(known), n=1, cutoff=similarity)
    return f", did you mean {matches[0]}?" if matches else ""
