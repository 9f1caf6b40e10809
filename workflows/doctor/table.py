"""Rendering of `doctor`'s rows as text for a terminal or pipe, or as a JSON-ready document."""

from collections.abc import Iterable, Iterator
from textwrap import wrap

from guards.core.wording.phrases import join_truncated
from guards.shared.messages.text import printable
from workflows.doctor.catalogue import CHECKS, DoctorCheck
from workflows.doctor.rows import ResultRow, Severity
from workflows.terminal import program

_SYMBOLS = {Severity.GOOD: "✔", Severity.BAD: "✖", Severity.UNKNOWN: "⚠"}
_COLOURS = {Severity.GOOD: "green", Severity.BAD: "red", Severity.UNKNOWN: "yellow"}
_NAME_WIDTH = max(len(check.name) for check in CHECKS)
_MARGIN = " " * (len("✔ ") + _NAME_WIDTH + len("  "))  # the indent of the message, after the symbol and the name
_MIN_COMMAND_INDENT = 4
_MIN_MESSAGE_COLUMNS = 20
_NO_COLOUR = ""
_MAX_CLUSTERS_SHOWN = 6
MAX_MESSAGE_CHARS = 500  # much of a row's message is external text

CheckResults = Iterable[tuple[DoctorCheck, ResultRow]]
ColouredLine = tuple[str, str]  # a line and its colour


def render_table(results: CheckResults, width: int) -> Iterator[ColouredLine]:
    """Yield the table's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied."""
    previous_name = ""
    for check, row in merge_across_clusters(results):
        # A check with several rows is named only once.
        name = "" if check.name == previous_name else check.name
        previous_name = check.name

        colour = _COLOURS[row.severity]
        first_line, *more_lines = _wrap(row.message, width)
        yield f"{_SYMBOLS[row.severity]} {name:<{_NAME_WIDTH}}  {first_line}", colour
        for line in more_lines:
            yield _MARGIN + line, colour
        if row.severity is not Severity.GOOD:
            yield from _advice_lines(check, row, width)


def _advice_lines(check: DoctorCheck, row: ResultRow, width: int) -> Iterator[ColouredLine]:
    """Yield the lines below a failure or warning: the requirement, and the command to run next."""
    for line in _wrap(f"expected: {check.requirement}", width):
        yield _MARGIN + line, _NO_COLOUR

    commands = program.with_invoked_name(next_command(check, row)).split("\n")
    # A long command moves to the left, so that the terminal need not wrap it.
    spare_columns = width - max(map(len, commands))
    margin = _MARGIN[: max(_MIN_COMMAND_INDENT, spare_columns)]
    for command in commands:
        yield margin + command, "cyan"


def merge_across_clusters(results: CheckResults) -> Iterator[tuple[DoctorCheck, ResultRow]]:
    """Yield each row once, with the names of the clusters that it applies to."""
    clusters_by_row: dict[tuple[DoctorCheck, ResultRow], list[str]] = {}
    for check, row in results:
        clusters = clusters_by_row.setdefault((check, row.without_cluster()), [])
        if row.cluster_name:
            clusters.append(row.cluster_name)

    for (check, row), clusters in clusters_by_row.items():
        if clusters:
            yield check, row.for_cluster(join_truncated(clusters, _MAX_CLUSTERS_SHOWN))
        else:
            yield check, row


def _wrap(text: str, width: int) -> list[str]:
    columns = max(width - len(_MARGIN), _MIN_MESSAGE_COLUMNS)
    safe_text = printable(text, MAX_MESSAGE_CHARS)
    return wrap(safe_text, columns, break_long_words=False, break_on_hyphens=False)


def checks_with_severity(results: CheckResults, severity: Severity) -> list[str]:
    return list(dict.fromkeys(check.name for check, row in results if row.severity is severity))


def format_summary(results: list[tuple[DoctorCheck, ResultRow]]) -> str:
    """Return the closing line, which counts the checks that failed or were not verified."""
    names = {check.name for check, _ in results}
    failed = checks_with_severity(results, Severity.BAD)
    unverified = checks_with_severity(results, Severity.UNKNOWN)
    return f"{len(names)} checks: {len(failed)} failed, {len(unverified)} not verified"


def next_command(check: DoctorCheck, row: ResultRow) -> str:
    return row.next_command or check.inspect_command


def to_document(results: CheckResults) -> list[dict[str, str]]:
    """Return one entry per row, for JSON and YAML output."""
    entries = []
    for check, row in results:
        entry = {
            "check": check.name,
            "result": row.severity.value,
            "seen": row.message,
            "expected": check.requirement,
            "next": "" if row.severity is Severity.GOOD else next_command(check, row),
        }
        entries.append(entry)
    return entries
