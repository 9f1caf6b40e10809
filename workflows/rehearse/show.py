"""Print a rehearsal in the requested format.

The default view has one row per machine, followed by the run's result. The log view has every line of the steps.
"""

import sys
from collections.abc import Iterable, Iterator
from datetime import timedelta
from textwrap import indent, wrap
from threading import Event
from typing import TYPE_CHECKING, NamedTuple

from guards.core.history import Ended, FindingReported
from guards.core.verdict import Finding, Result
from guards.output.ending import format_ending
from guards.shared.messages.layout import is_command_line, step_lines
from guards.shared.messages.sentences import format_with_rule
from workflows.rehearse.rehearsal import READY, REMOVED, Frame, Line, Rehearsal, ServerSlot, peak_unavailable
from workflows.terminal import program

if TYPE_CHECKING:
    from rich.console import Console

_OUTPUT_FORMATS = ("table", "json", "yaml", "name")
_STEP_WIDTH = len("control-plane")
_LOG_TEXT_INDENT = " " * len("+0:00:00  control-plane  ")

MAX_WIDTH = 100  # columns
_FRAME_SECONDS = 0.12
"""Seconds for which the animation shows each change. A rollout of six machines takes about five seconds."""
_MAX_ANIMATION_SECONDS = 15.0  # however large the pools are
_FIXED_COLUMNS = 40  # what a row of the table needs besides its two machine names
_ROUTINE_RULES = ("next", "budget", "quorum", "order", "replacement", "baseline", "workload")
"""The rules that every rollout under the gate logs. The summary omits them, because its table shows their effect."""
_ROUTINE_BACK_OFF = timedelta(minutes=1)
"""With a sync period up to this, a controller uses its permit before a person could prompt it."""
_OVERLAP_RULE = "G3"  # tolerates a brief overlap of two control-plane replacements

_READY_AT_WIDTH = len("shutting down")  # the column also shows a server's state, of which this is the longest
_LOG_LINE_INDENT = " " * len("  0:00  ")  # aligns the continuation of a log line with the text after its time

StyledLine = tuple[str, str]  # a line, and its style on a terminal
_NO_STYLE = ""
_BLANK_LINE = ("", _NO_STYLE)


def print_rehearsal(
    rehearsal: Rehearsal, output: str = "table", console: Console | None = None, *, log: bool = False
) -> None:
    """Print the rehearsal. With `log`, print every log line instead of one row per machine."""
    if output not in _OUTPUT_FORMATS:
        raise ValueError(f"output {output!r} is not one of {', '.join(_OUTPUT_FORMATS)}")

    if output == "json":
        print(rehearsal.model_dump_json(by_alias=True, indent=2))
    elif output == "yaml":
        from workflows.yamls.plain import dump

        print(dump(rehearsal.model_dump(mode="json", by_alias=True)), end="")
    elif output == "name":
        print(rehearsal.scenario)
    elif log:
        _print_log(rehearsal, console)
    else:
        _print_table(rehearsal, console)


# The log view


def format_timeline(rehearsal: Rehearsal) -> str:
    """The timeline as plain text, one line per change: elapsed time, step, text."""
    text = format_log(rehearsal.lines)
    if rehearsal.copies:
        text += f"fewest copies of the data: {rehearsal.copies}\n"
    return text + _format_footer(rehearsal)


def format_log(lines: list[Line]) -> str:
    return "".join(f"{_elapsed_time(line)}  {line.step:<{_STEP_WIDTH}}  {_log_text(line)}\n" for line in lines)


def _log_text(line: Line) -> str:
    """Return the text as the step prints it. The further lines of a failure are indented, as they have no time."""
    if isinstance(line.source, Result) and line.source.exit:
        return indent("\n".join(format_ending(line.source)), _LOG_TEXT_INDENT).lstrip()
    return line.text


def _elapsed_time(line: Line) -> str:
    minutes, seconds = divmod(line.elapsed, 60)
    hours, minutes = divmod(minutes, 60)
    return f"+{hours}:{minutes:02}:{seconds:02}"


def _format_footer(rehearsal: Rehearsal) -> str:
    """Return the lines below the log: the exit code, the peaks, and the command that repeats the rehearsal."""
    peaks = []
    for scope, counts in rehearsal.worst.items():
        peaks.append(f"{scope}: deleting {counts.deleting}, notReady {counts.not_ready}, out of service {counts.down}")
    minutes = rehearsal.simulated_seconds // 60
    return (
        f"exit {rehearsal.exit} after {minutes} simulated minutes; at most: {'; '.join(peaks)}\n"
        f"again: {program.invoked_name()} rehearse {rehearsal.invocation} --seed {rehearsal.seed}\n"
    )


def _print_log(rehearsal: Rehearsal, console: Console | None) -> None:
    """Print every log line, in colour on a terminal and as plain text elsewhere."""
    from rich.console import Console
    from rich.text import Text

    console = console or Console(highlight=False)
    if not console.is_terminal:
        console.file.write(format_timeline(rehearsal))
        return

    for line in rehearsal.lines:
        step_column = line.step.ljust(_STEP_WIDTH)
        row = Text.assemble(
            (_elapsed_time(line), "dim"), "  ", (step_column, "cyan"), "  ", (_log_text(line), _line_style(line))
        )
        console.print(row, soft_wrap=True)
    console.print(Text(_format_footer(rehearsal).rstrip(), style="bold"), soft_wrap=True)


def _line_style(line: Line) -> str:
    if isinstance(line.event, Ended):
        return "bold red" if line.event.exit else "bold green"
    return "yellow" if line.event else ""


# The default view


class SummaryRow(NamedTuple):
    """A row of the table: its cells from left to right, and its style on a terminal."""

    status_symbol: str
    machine_name: str
    successor_name: str = ""
    down_at: str = ""
    ready_at: str = ""
    downtime: str = ""
    style: str = "dim"


_HEADINGS = SummaryRow(" ", "MACHINE", "REPLACED BY", "DOWN AT", "READY AT", "DOWN FOR", style="bold")


def _print_table(rehearsal: Rehearsal, console: Console | None) -> None:
    """Animate the table on a real terminal, and print plain text otherwise, even if FORCE_COLOR is set."""
    file = console.file if console else sys.stdout  # None if it is closed
    if file and file.isatty():
        from rich.console import Console

        console = console or Console(highlight=False)
        if not console.is_dumb_terminal:
            animate_summary(rehearsal, console)
            return
    print(render_summary(rehearsal), end="", file=file)


def render_summary(rehearsal: Rehearsal) -> str:
    """Return the `rehearse` summary (title, machine table and result) as plain text, for non-terminal output."""
    lines = (
        *_title_lines(rehearsal, MAX_WIDTH),
        *render_table(rehearsal.frames[-1], MAX_WIDTH),
        *_result_lines(rehearsal, MAX_WIDTH),
    )
    return "".join(f"{line}\n" for line, _ in lines)


def animate_summary(rehearsal: Rehearsal, console: Console, longest: float = _MAX_ANIMATION_SECONDS) -> None:
    """Animate the table on a terminal for at most `longest` seconds, then print the run's result."""
    # Imported here because plain-text output does not need rich.
    from rich.live import Live
    from rich.text import Text

    def styled(lines: Iterator[StyledLine]) -> Text:
        separator = Text("\n", no_wrap=True, overflow="ellipsis")
        return separator.join(Text(line, style) for line, style in lines)

    pause = min(_FRAME_SECONDS, longest / len(rehearsal.frames))
    console.print(styled(_title_lines(rehearsal, min(console.width, MAX_WIDTH))))
    with Live(console=console, auto_refresh=False) as live:
        for frame in rehearsal.frames:
            live.update(styled(render_table(frame, console.width)), refresh=True)
            Event().wait(pause)
    console.print(styled(_result_lines(rehearsal, min(console.width, MAX_WIDTH))), soft_wrap=True)


def _title_lines(rehearsal: Rehearsal, width: int) -> Iterator[StyledLine]:
    yield from _wrap(f"{rehearsal.scenario}: {rehearsal.summary}", "bold", width)
    mode = "under the gate" if rehearsal.enforce else "in watch mode (enforce: false), without the gate"
    yield f"A simulated cluster {mode}. Times are hours:minutes.", "dim"
    yield _BLANK_LINE


def render_table(frame: Frame, width: int) -> Iterator[StyledLine]:
    """Yield the lines of the `rehearse` table, with one row per original machine.

    If `width` is too small, shorten each new machine's name to its number, then drop the DOWN AT column.
    """
    longest_name = max(max(len(slot.original_machine_name), len(slot.latest_machine_name)) for slot in frame.slots)
    # Each of these two cells is one column wider than its names.
    machine_width = max(longest_name, len(_HEADINGS.machine_name) - 1)
    successor_width = max(longest_name, len(_HEADINGS.successor_name) - 1)
    shorten_successor = machine_width + successor_width + _FIXED_COLUMNS > width
    if shorten_successor:
        successor_width = len(_HEADINGS.successor_name)
    shows_down_at = machine_width + successor_width + _FIXED_COLUMNS <= width

    rows = [_build_row(slot, frame.elapsed_seconds, shorten_successor=shorten_successor) for slot in frame.slots]
    for row in (_HEADINGS, *rows):
        cells = [row.machine_name.ljust(machine_width + 1), row.successor_name.ljust(successor_width + 1)]
        if shows_down_at:
            cells.append(row.down_at.ljust(len(_HEADINGS.down_at)))
        cells += [row.ready_at.ljust(_READY_AT_WIDTH), row.downtime]
        yield f"{row.status_symbol} {'  '.join(cells)}".rstrip(), row.style


def _build_row(slot: ServerSlot, now: float, *, shorten_successor: bool) -> SummaryRow:
    """Return a server's row. While it is down, the READY AT column shows its state."""
    if slot.first_down_at is None:
        return SummaryRow(" ", slot.original_machine_name)
    if slot.state == REMOVED:
        down_at = _format_hours_minutes(slot.first_down_at)
        return SummaryRow(" ", slot.original_machine_name, down_at=down_at, ready_at=REMOVED)
    if slot.latest_machine_name == slot.original_machine_name:
        successor = ""
    elif shorten_successor:
        _, _, number = slot.latest_machine_name.rpartition("-")
        successor = f"…-{number}"
    else:
        successor = slot.latest_machine_name

    is_ready = slot.state == READY
    return SummaryRow(
        status_symbol="✔" if is_ready else "●",
        machine_name=slot.original_machine_name,
        successor_name=successor,
        down_at=_format_hours_minutes(slot.first_down_at),
        ready_at=_format_hours_minutes(slot.last_transition_at) if is_ready else slot.state,
        downtime=format_seconds(slot.downtime_seconds(now)),
        style="green" if is_ready else "yellow",
    )


def _result_lines(rehearsal: Rehearsal, width: int) -> Iterator[StyledLine]:
    """Yield the lines below the table: the reported rules, the result, the peaks, and how to see the full log."""
    yield _BLANK_LINE
    for line, finding in _first_finding_per_rule(rehearsal):
        text = f"  {_format_hours_minutes(line.elapsed)}  {format_with_rule(finding)}"
        yield from _wrap(text, "yellow", width, indent=len(_LOG_LINE_INDENT))
        yield from _advice_lines(step_lines(finding.remedies), width, _LOG_LINE_INDENT)

    outcome = f"exit code {rehearsal.exit} after {format_seconds(rehearsal.simulated_seconds)}"
    if rehearsal.exit == 0:
        yield from _wrap(f"✔ {outcome}: {rehearsal.reason}", "bold green", width)
    else:
        headline, *advice = format_ending(rehearsal.result, f"✖ {outcome}")
        yield from _wrap(headline, "bold red", width)
        yield from _advice_lines(advice, width)
        yield _BLANK_LINE

    yield from _wrap(f"  Most machines down at once: {_describe_peaks(rehearsal)}", "bold", width)
    if rehearsal.copies:
        copies_style = "bold" if rehearsal.copies.fewest else "bold red"
        yield f"  Fewest copies of the data: {rehearsal.copies}", copies_style

    most_down, _ = peak_unavailable(rehearsal.frames)
    if rehearsal.exit == 0 and most_down > 1 and not rehearsal.enforce:
        yield f"⚠ Nothing kept {most_down} machines from being down together.", "bold yellow"
        yield f"  With the gate: {rehearsal.invocation.with_gate().command(rehearsal.seed)}", "yellow"
    yield f"  Full log: {rehearsal.invocation.command(rehearsal.seed)} --log", "dim"


def _advice_lines(lines: Iterable[str], width: int, margin: str = "") -> Iterator[StyledLine]:
    for line in lines:
        if is_command_line(line):
            yield margin + line, "cyan"
        else:
            yield from _wrap(margin + line, _NO_STYLE, width, indent=len(f"{margin}  - ")) if line else [_BLANK_LINE]


def _first_finding_per_rule(rehearsal: Rehearsal) -> Iterator[tuple[Line, Finding]]:
    """Yield the first finding of each rule that is neither routine nor among the causes of the result."""
    rules_seen: set[str] = {cause.rule for cause in rehearsal.result.causes}
    rules_seen.update(_ROUTINE_RULES if rehearsal.enforce else ())
    if timedelta(0) < rehearsal.sync_period <= _ROUTINE_BACK_OFF:
        rules_seen.add("back-off")
    if rehearsal.exit != 0:
        rules_seen.add("deadlock")  # the result has the same cause and remedies
    for line in rehearsal.lines:
        if isinstance(line.event, FindingReported) and line.event.rule not in rules_seen:
            rules_seen.add(line.event.rule)
            yield line, line.source if isinstance(line.source, Finding) else Finding("", line.text.strip())


def _describe_peaks(rehearsal: Rehearsal) -> str:
    """Describe the most machines that were down at once, in each scope and in the whole cluster."""
    scopes = dict.fromkeys(slot.scope for slot in rehearsal.frames[0].slots)
    reported_rules = {line.event.rule for line in rehearsal.lines if isinstance(line.event, FindingReported)}
    was_overlap_allowed = _OVERLAP_RULE in reported_rules and rehearsal.exit == 0

    parts = []
    for scope in scopes:
        down, seconds = peak_unavailable(rehearsal.frames, scope)
        if down <= 1:
            parts.append(f"{scope} {down}")
        elif was_overlap_allowed and scope == "control-plane":
            parts.append(f"{scope} {down} for {format_seconds(seconds)} (brief overlap, allowed)")
        else:
            parts.append(f"{scope} {down} for {format_seconds(seconds)}")

    down_in_cluster, _ = peak_unavailable(rehearsal.frames)
    return f"{', '.join(parts)}, together {down_in_cluster}"


def _wrap(line: str, style: str, width: int, indent: int = 2) -> Iterator[StyledLine]:
    for part in wrap(line, width, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False):
        yield part, style


def _format_hours_minutes(seconds: float) -> str:
    hours, minutes = divmod(int(seconds) // 60, 60)
    return f"{hours}:{minutes:02}"


def format_seconds(seconds: float) -> str:
    if seconds >= timedelta(days=1).total_seconds():
        return f"{seconds / 3600:.0f} h"
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"
