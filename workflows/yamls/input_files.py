"""Read rollout.yaml and patch files within the documented size limits. Byte order marks and CRLF are accepted."""

import errno
import io
import json
import re
from collections.abc import Callable
from pathlib import Path

from guards.shared.files import MIB, read_limited
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import InvalidYaml, ValueQuota, YamlLimitExceeded, parse_documents

_MAX_BYTES = 4 * MIB
"""The maximum size of an input file, and of its text after aliases are expanded."""
_MAX_VALUES = 500_000
_MAX_LEVELS = 64
BOM = "\N{ZERO WIDTH NO-BREAK SPACE}"

ReadFile = Callable[[Path], str]
"""A function like `read_text`, which may read from a commit instead of the disk."""


class InputLimitExceeded(Exception):
    """Valid YAML that is too large or too deeply nested."""

    def __init__(self, place: SourceLocation, reason: str) -> None:
        super().__init__(reason)
        self.place = place


def read_text(path: Path) -> str:
    """Return the text with LF line endings. Raises OSError, also if the file is not text."""
    data = read_limited(path, _MAX_BYTES)
    # YAML and JSON share their encodings. A UTF-8 byte order mark stays in the text, because a patch may keep it.
    encoding = json.detect_encoding(data).removesuffix("-sig")
    try:
        return io.TextIOWrapper(io.BytesIO(data), encoding).read()
    except UnicodeError as error:
        raise OSError(errno.EILSEQ, "not UTF-8 text") from error


def parse(text: str, path: str, before: int = 0) -> list[YamlNode]:
    """Parse `text` into YAML documents. Raises InvalidYaml or InputLimitExceeded.

    `before` is the number of lines that precede the text in its file, and is added to the line numbers.
    """
    first_line = SourceLocation(path, before + 1)
    quota = ValueQuota()
    quota.remaining = _MAX_VALUES

    try:
        roots = list(parse_documents(text, path, before, quota))
    except InvalidYaml as error:
        explanation = _explain(error, _line_at(text, error.place.line - before))
        if explanation:
            raise InvalidYaml(error.place, explanation) from error
        raise
    except YamlLimitExceeded as error:
        raise InputLimitExceeded(first_line, f"too large: the limit is {_MAX_VALUES:,} values") from error
    except RecursionError as error:
        raise _too_deep(first_line) from error
    except UnicodeEncodeError as error:
        raise InvalidYaml(first_line, "a character that UTF-8 cannot encode") from error

    _check_expanded(roots, first_line)
    return roots


def _line_at(text: str, number: int) -> str:
    remaining = text.split("\n")[number - 1 :]
    return remaining[0] if remaining else ""  # the parser can fail after the last line


def _explain(error: InvalidYaml, line: str) -> str | None:
    """Return a clearer message if the line has a common mistake."""
    if re.match(r" *\t", line):
        return "the line is indented with a tab; use spaces"
    if "mapping values are not allowed" in str(error) and line.count(": ") > 1:
        return f"{error}; quote a value that contains ': '"
    if re.search(r": +!", line):
        return f"{error}; quote a value that starts with '!'"
    return None


def _check_expanded(level: list[YamlNode], start: SourceLocation) -> None:
    """Raise InputLimitExceeded if expanding the YAML aliases makes the documents too large or too deep.

    Even a small file can do that. The documents are walked breadth first, starting with their roots as `level`.
    """
    characters = 0
    for _ in range(_MAX_LEVELS):
        children: list[YamlNode] = []
        for node in level:
            children += [*node.entries().values(), *node.items()]
            if isinstance(node.value, str):
                characters += len(node.value)
            else:
                characters += sum(len(key) for key in node.entries())
        level = children

    if level:
        raise _too_deep(level[0].place)
    if characters > _MAX_BYTES:
        raise InputLimitExceeded(start, f"too large with its aliases expanded: the limit is {_MAX_BYTES // MIB} MiB")


def _too_deep(place: SourceLocation) -> InputLimitExceeded:
    return InputLimitExceeded(place, f"nested too deeply: the limit is {_MAX_LEVELS} levels")
