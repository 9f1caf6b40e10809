"""The default view of a rehearsal: one row per machine, followed by the run's result."""

from collections.abc import Iterator
from textwrap import wrap
from threading import Event
from typing import TYPE_CHECKING

from guards.core.history import Reported
from workflows.rehearse.rehearsal import Rehearsal
from workflows.rehearse.slots import READY, Frame, Slot, worst
from workflows.terminal import program

if TYPE_CHECKING:
    from rich.console import Console

WIDTH = 100
"""Maximum output width in columns."""
PAUSE = 0.12
"""Seconds for which the animation shows each change. A rollout of six machines takes about five seconds."""
LONGEST = 15.0
"""Maximum duration of the whole animation in seconds, however large the pools are."""
BESIDES = 40
"""The number of terminal columns that a row of the `rehearse` table needs besides its two machine names."""
ROUTINE = ("next", "budget", "quorum")
"""IDs of the rules that every rollout in enforce mode logs.

The `rehearse` summary omits them, because its table already shows their effect.
"""
HEADINGS = ("MACHINE", "REPLACED BY", "DOWN AT", "READY AT", "DOWN FOR")

Styled = tuple[str, str]
"""A line, and its style on a terminal."""


def text(rehearsal: Rehearsal) -> str:
    """Return the `rehearse` summary (title, machine table and result) as plain text, for non-terminal output."""
    lines = (*_title(rehearsal, WIDTH), *table(rehearsal.frames[-1], WIDTH), *_ending(rehearsal, WIDTH))
    return "".join(f"{line}\n" for line, _ in lines)


def play(rehearsal: Rehearsal, console: "Console", longest: float = LONGEST) -> None:
    """Animate the table of machine replacements on a terminal, then print the simulated run's result."""
    from rich.live import Live
    from rich.text import Text

    def styled(lines: Iterator[Styled]) -> Text:
        return Text("\n", no_wrap=True, overflow="ellipsis").join(Text(line, style) for line, style in lines)

    pause = min(PAUSE, longest / len(rehearsal.frames))
    console.print(styled(_title(rehearsal, min(console.width, WIDTH))))
    with Live(console=console, auto_refresh=False) as live:
        for frame in rehearsal.frames:
            live.update(styled(table(frame, console.width)), refresh=True)
            Event().wait(pause)
    console.print(styled(_ending(rehearsal, min(console.width, WIDTH))), soft_wrap=True)


def _title(rehearsal: Rehearsal, width: int) -> Iterator[Styled]:
    yield from _wrapped(f"{rehearsal.scenario}: {rehearsal.summary}", "bold", width)
    mode = " in enforce mode" if rehearsal.enforce else " in watch mode"
    yield f"A simulated cluster{mode}. Times are hours:minutes.", "dim"
    yield "", ""


def table(frame: Frame, width: int) -> Iterator[Styled]:
    """Yield the lines of the `rehearse` table, with one row per physical server.

    If `width` is too small, shorten each new machine's name to its number, then drop the DOWN AT column.
    """
    longest = max(len(name) for slot in frame.slots for name in (slot.was, slot.now))
    names, successors = (max(longest, len(heading) - 1) for heading in HEADINGS[:2])  # each cell is one wider
    short = names + successors + BESIDES > width
    if short:
        successors = len(HEADINGS[1])
    narrow = names + successors + BESIDES > width
    for mark, cells, style in ((" ", HEADINGS, "bold"), *(_row(slot, frame.at, short) for slot in frame.slots)):
        was, now, down_at, ready_at, lasted = cells
        began = "" if narrow else f"{down_at:<7}  "
        row = f"{mark} {was:<{names + 1}}  {now:<{successors + 1}}  {began}{ready_at:<13}  {lasted}"
        yield row.rstrip(), style


def _row(slot: Slot, now: float, short: bool) -> tuple[str, tuple[str, ...], str]:
    if slot.down_at is None:
        return " ", (slot.was, "", "", "", ""), "dim"
    ready = slot.state == READY
    successor = "" if slot.now == slot.was else f"…-{slot.now.rpartition('-')[2]}" if short else slot.now
    cells = (slot.was, successor, clock(slot.down_at), clock(slot.since) if ready else slot.state)
    return "✔" if ready else "●", (*cells, lasting(slot.down(now))), "green" if ready else "yellow"


def _ending(rehearsal: Rehearsal, width: int) -> Iterator[Styled]:
    yield "", ""
    for remark in _remarks(rehearsal):
        yield from _wrapped(remark, "yellow", width, indent=8)
    mark, style = ("✔", "bold green") if rehearsal.exit == 0 else ("✖", "bold red")
    took = lasting(rehearsal.simulated_seconds)
    sentence, brake = rehearsal.reason, rehearsal.commands
    yield from _wrapped(f"{mark} exit code {rehearsal.exit} after {took}: {sentence}", style, width)
    if brake:
        yield "  A real run would print these commands to pause the rollout:", ""
        yield from ((f"    {command}", "cyan") for command in brake)
    yield from _wrapped(f"  Most machines down at once: {_worst(rehearsal)}", "bold", width)
    if copies := rehearsal.copies:
        yield f"  Fewest copies of the data: {copies}", "bold" if copies.fewest else "bold red"
    yield f"  Full log: {program.name()} rehearse {rehearsal.again} --log", "dim"


def _remarks(rehearsal: Rehearsal) -> Iterator[str]:
    """Yield the first log line about each rule that the simulated run reported.

    In enforce mode, skip the rules that every rollout logs (ROUTINE).
    """
    rules_seen = set(ROUTINE if rehearsal.enforce else ())
    for line in rehearsal.lines:
        if isinstance(line.event, Reported) and line.event.rule not in rules_seen:
            rules_seen.add(line.event.rule)
            yield f"  {clock(line.elapsed)}  {line.text.strip()}"


def _worst(rehearsal: Rehearsal) -> str:
    scopes = dict.fromkeys(slot.scope for slot in rehearsal.frames[0].slots)
    handover = any(isinstance(line.event, Reported) and line.event.rule == "G3" for line in rehearsal.lines)
    parts = []
    for scope in scopes:
        down, seconds = worst(rehearsal.frames, scope)
        why = " (brief overlap, allowed [G3])" if handover and scope == "control-plane" and rehearsal.exit == 0 else ""
        parts.append(f"{scope} {down}" + (f" for {lasting(seconds)}{why}" if down > 1 else ""))
    return f"{', '.join(parts)}, together {worst(rehearsal.frames)[0]}"


def _wrapped(line: str, style: str, width: int, indent: int = 2) -> Iterator[Styled]:
    for part in wrap(line, width, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False):
        yield part, style


def clock(seconds: float) -> str:
    """Format seconds as H:MM."""
    return f"{int(seconds) // 3600}:{int(seconds) // 60 % 60:02}"


def lasting(seconds: float) -> str:
    """Format a duration in seconds if it is under 100 s, otherwise in minutes."""
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"
