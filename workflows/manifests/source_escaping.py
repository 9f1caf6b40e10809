"""Respell Python source so that Argo and Kubernetes pass it to a pod unchanged."""

import ast
import re
from collections.abc import Iterator
from contextlib import suppress

from workflows.manifests.user_code_error import UserCodeError

_UNSAFE_SEQUENCE = re.compile(r"\{\{|\$\$")
"""Sequences that would be altered in a script's source.

Argo reads `{{` as a tag, and passes the source in an environment variable, where Kubernetes reduces `$$` to `$`.
"""


def escape_source(source: str) -> str:
    """Rewrite each `{{` and `$$` in Python source, because Argo and Kubernetes would alter them.

    Several other spellings are tried, such as `{ {` or an escape sequence. The first that leaves the syntax tree
    unchanged is used.
    """
    tree = ast.dump(ast.parse(source))
    while match := _UNSAFE_SEQUENCE.search(source):
        before = source[: match.start()]
        after = source[match.end() :]
        doubled_char = source[match.start()]
        candidates = (before + spelling + after for spelling in _spellings(doubled_char))
        respelled = next((candidate for candidate in candidates if parses_to(candidate, tree)), None)
        if respelled is None:
            line_index = before.count("\n")
            line = source.splitlines()[line_index].strip()
            raise UserCodeError(f"Argo would rewrite {match[0]} in `{line}`", "write it without the doubled character")
        source = respelled
    return source


def _spellings(char: str) -> Iterator[str]:
    """Yield other ways to write a doubled character in Python source. Which one is right depends on where it is."""
    escape = f"\\x{ord(char):02x}"
    yield f"{char} {char}"  # code or a comment
    yield char + escape  # a string
    yield escape  # a literal brace in an f-string
    for quote in ('"', "'", '"""', "'''"):  # a raw string is split in two
        yield from (f"{char}{quote} {prefix}{quote}{char}" for prefix in ("r", "rb", "rf"))
        yield f'{quote} "{char}" rf{quote}'  # a literal brace in a raw f-string


def parses_to(source: str, tree: str) -> bool:
    """Return whether the source is valid Python whose `ast.dump` equals `tree`."""
    with suppress(SyntaxError):
        return ast.dump(ast.parse(source)) == tree
    return False
