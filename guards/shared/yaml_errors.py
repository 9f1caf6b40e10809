"""The errors of reading YAML, which point to the line that the user has to correct."""

import re
from typing import Any

import yaml

from guards.shared.located import SourceLocation


class YamlLimitExceeded(Exception):
    """Raised if the YAML files being read exceed a resource limit. The message names the limit."""


class InvalidYaml(Exception):
    """Raised for a syntax error. `place` is its file and line."""

    def __init__(self, place: SourceLocation, reason: str) -> None:
        super().__init__(reason)
        self.place = place


def syntax_error(event: Any, reason: str) -> yaml.MarkedYAMLError:
    return yaml.composer.ComposerError(None, None, reason, event.start_mark)


def translate_syntax_error(error: yaml.MarkedYAMLError, text: str, path: str, line_offset: int) -> InvalidYaml:
    """Convert PyYAML's error about `text`, which begins after `line_offset` lines of the file `path`."""
    line_index = _find_error_line(error)
    place = SourceLocation(path, line_offset + line_index + 1)
    parts = (error.context, error.problem, _whitespace_hint(text, line_index))
    return InvalidYaml(place, " ".join(part for part in parts if part))


def _find_error_line(error: yaml.MarkedYAMLError) -> int:
    """Return the line to report for a syntax error, counted from 0."""
    mark = error.problem_mark
    if error.context and re.search("quoted|flow", error.context):
        # An unclosed quote or bracket is detected far below, so report where it opens.
        mark = error.context_mark
    assert mark is not None
    return mark.line


def _whitespace_hint(text: str, line_index: int) -> str:
    """Return a hint about a tab or no-break space on the error's line or the one before it. Empty if there is none."""
    lines = text.split("\n", line_index + 1)
    nearby = lines[max(line_index - 1, 0) : line_index + 1]
    if any(re.match(" *\t", line) for line in nearby):
        return "(a tab is used for indentation; use spaces)"
    if any("\xa0" in line for line in nearby):
        return "(there is a no-break space, U+00A0; use a space)"
    return ""
