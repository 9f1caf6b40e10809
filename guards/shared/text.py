"""Sanitizing and truncation of external text (names, conditions, responses) for terminals, logs and the Argo UI."""

import base64
import difflib
import re
from collections.abc import Iterable
from urllib.parse import unquote, urlsplit

_CLAUSE_TOKEN = re.compile(r"""(?<!\w)'[^']*'|"[^"]*"|[()]|; |\. (?=[A-Z])""")
"""A whole quotation, so that its content is skipped, or a parenthesis, or the end of a clause."""


def printable(text: str, limit: int) -> str:
    """Return the text as one line of at most `limit` characters, with unprintable characters replaced by spaces."""
    plain = "".join(char if char.isprintable() else " " for char in text)
    return plain if len(plain) <= limit else plain[: limit - 1] + "…"


def described(value: object) -> str:
    """Return a wrong argument for an error message: its `repr` if that is short, or else its type."""
    text = repr(value)
    return text if len(text) <= 80 else f"a {type(value).__name__}"


def in_python_terms(message: str) -> str:
    """Return an error message with the Python API's argument names in place of the CLI's flags."""
    message = re.sub(r"(^|pass |check )--(context|kubeconfig)( NAME| FILE)?", r"\1\2", message)
    message = re.sub(r"pass -n$", "pass namespace", message)
    return re.sub(r" \(--[a-z-]+\):", ":", message)


def did_you_mean(name: str, known: Iterable[str], similarity: float = 0.6) -> str:
    """Return `, did you mean X?` for the closest known name, or "" if none is close."""
    near = difflib.get_close_matches(name, list(known), 1, similarity)
    return f", did you mean {near[0]}?" if near else ""


def cut(text: str, limit: int) -> str:
    """Truncate the text to at most `limit` bytes of UTF-8."""
    raw = text.encode()
    return text if len(raw) <= limit else raw[: limit - 3].decode(errors="ignore") + "…"


def clauses(text: str) -> list[str]:
    """Split a text into lines at its semicolons and full stops, except inside quotations and parentheses."""
    parts = []
    start = 0
    depth = 0
    for token in _CLAUSE_TOKEN.finditer(text):
        if token[0] == "(":
            depth += 1
        elif token[0] == ")":
            depth = max(0, depth - 1)
        elif token[0] in ("; ", ". ") and depth == 0:
            parts.append(text[start : token.start()])
            start = token.end()
    parts.append(text[start:])
    return [part for part in parts if part]


def all_or_none(commands: tuple[str, ...], limit: int) -> tuple[str, ...]:
    """Return the commands if all fit into `limit` bytes, else none. A subset would pause only part of the rollout."""
    return commands if sum(len(command.encode()) + 3 for command in commands) <= limit else ()


def split_login(url: str) -> tuple[str, str | None]:
    """Return the URL without its `user:password@` part, and that login as a Basic authorization header value.

    The second value is None if the URL has no login.
    """
    parts = urlsplit(url)
    _, at, host = parts.netloc.rpartition("@")
    bare_url = parts._replace(netloc=host).geturl()
    if not at:
        return bare_url, None
    login = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
    return bare_url, f"Basic {base64.b64encode(login.encode()).decode()}"
