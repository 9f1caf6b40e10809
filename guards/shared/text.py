"""Sanitizing and truncation of external text (names, conditions, responses) for terminals, logs and the Argo UI."""

import base64
import re
from urllib.parse import unquote, urlsplit

_PIECE = re.compile(r"""(?<!\w)'[^']*'|"[^"]*"|[()]|; |\. (?=[A-Z])""")


def printable(text: str, limit: int) -> str:
    """Return the text as one line of at most `limit` characters, with unprintable characters replaced by spaces."""
    plain = "".join(char if char.isprintable() else " " for char in text)
    return plain if len(plain) <= limit else plain[: limit - 1] + "…"


def cut(text: str, limit: int) -> str:
    """Truncate the text to at most `limit` bytes of UTF-8."""
    raw = text.encode()
    return text if len(raw) <= limit else raw[: limit - 3].decode(errors="ignore") + "…"


def clauses(text: str) -> list[str]:
    """Split a text into lines at its semicolons and full stops, except inside quotations and parentheses."""
    found, start, depth = [], 0, 0
    for piece in _PIECE.finditer(text):
        depth = max(0, depth + (piece[0] == "(") - (piece[0] == ")"))
        if piece[0] in ("; ", ". ") and not depth:
            found.append(text[start : piece.start()])
            start = piece.end()
    return [each for each in (*found, text[start:]) if each]


def all_or_none(commands: tuple[str, ...], limit: int) -> tuple[str, ...]:
    """Return the commands if all fit into `limit` bytes, else none. A subset would pause only part of the rollout."""
    return commands if sum(len(command.encode()) + 3 for command in commands) <= limit else ()


def split_login(url: str) -> tuple[str, str | None]:
    """Return the URL without its `user:password@` part, and that login as a Basic authorization header value.

    The second value is None if the URL has no login.
    """
    parts = urlsplit(url)
    _, at, host = parts.netloc.rpartition("@")
    login = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
    return parts._replace(netloc=host).geturl(), f"Basic {base64.b64encode(login.encode()).decode()}" if at else None
