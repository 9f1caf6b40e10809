"""Rendering of a Status as text, for a terminal of any width or a pipe."""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from guards.core.request_record import Origin
from guards.core.wording import few
from guards.shared.durations import format_duration
from guards.shared.suspension import WAIT
from guards.shared.text import printable
from workflows.live.document import MachineStatus, PoolStatus, RunStatus, Status
from workflows.live.gate_status import GateStatus
from workflows.live.insight import Insight, Level
from workflows.live.progress import AT_REST, Phase
from workflows.live.run import SuspendedFor
from workflows.terminal.layout import table, wrapped
from workflows.terminal.program import as_typed

Styled = tuple[str, str]
"""A line, and its style on a terminal."""

COMMAND = "cyan"
"""The terminal style of a command line."""
QUEUED = 3
"""Maximum number of not-yet-started machines that `status` lists; the rest are only counted."""
MARKS = {Level.ERROR: ("✖", "bold red"), Level.WARNING: ("⚠", "yellow"), Level.INFO: ("•", "")}


def screen(status: Status, width: int, *, wide: bool = False) -> Iterator[Styled]:
    """Yield the status lines, wrapped to `width` except for commands, which must stay copyable.

    `wide` lists every machine.
    """
    yield from ((line, style) for text, style in _head(status) for line in wrapped(text, width))
    yield from _pools(status, width)
    yield from _machines(status, width, wide)
    yield from _replacements(status, width)
    for insight in status.insights:
        yield "", ""
        yield from insight_lines(insight, status.looked_at, width)


def _head(status: Status) -> Iterator[Styled]:
    versions = " → ".join(", ".join(each) for each in (status.version_from, status.version_to) if each)
    gate = _gate(status.gate) if status.gate else ""
    yield "   ".join(filter(None, (f"{status.namespace}/{status.cluster}", versions, gate, _left(status)))), "bold"
    yield (_run(status.run, status.looked_at) if status.run else "no runs found"), "dim"
    if status.safeguards and status.safeguards.storage:
        yield f"storage: {', '.join(status.safeguards.storage)}", "dim"
    if status.safeguards and status.safeguards.off:
        yield f"safeguards that are off: {', '.join(status.safeguards.off)}", "yellow"


def _gate(gate: GateStatus) -> str:
    if missed := [entry.pool for entry in gate.ungated if not entry.intended]:
        return f"gate {gate.state} for {few(missed)}"
    exceptions = f", except for {few(entry.pool for entry in gate.ungated)}" if gate.ungated else ""
    return f"gate {gate.state}{exceptions}"


def _left(status: Status) -> str:
    return (
        f"about {about(timedelta(seconds=status.left.seconds))} left, based on {status.left.source.label}"
        if status.left
        else ""
    )


def _run(run: RunStatus, now: datetime) -> str:
    if run.exit is not None:
        ago = about(now - (run.ended_at or now))
        return f"run {run.name} ended {ago} ago with exit code {run.exit}: {run.gist}"
    looked = f"; holds the lock, polled {about(now - run.looked_at)} ago" if run.looked_at else ""
    return f"run {run.name}: {activity(run)}, started by {starter(run)} {about(now - run.created_at)} ago{looked}"


def activity(run: RunStatus) -> str:
    """Return a label for the run's current activity: its suspension, its step or its phase."""
    if run.is_stopping and run.suspended_for is not SuspendedFor.MANUAL:
        return "stopping"
    suspended = {SuspendedFor.MANUAL: "suspended in Argo", SuspendedFor.CHECK: "suspended for a check"}
    if run.step == WAIT:
        suspended[SuspendedFor.WINDOW] = "suspended for a window"
    return (run.suspended_for and suspended.get(run.suspended_for)) or run.step or run.phase.lower()


def starter(run: RunStatus) -> str:
    if run.origin is Origin.BACKSTOP:
        return "the backstop"
    return "a change" if run.origin is Origin.TRIGGER else run.creator or "hand"


def about(time: timedelta) -> str:
    """Format a duration, rounded down to whole minutes from ten minutes up."""
    seconds = max(0.0, time.total_seconds())
    return format_duration(timedelta(seconds=seconds if seconds < 600 else seconds // 60 * 60))


def _pools(status: Status, width: int) -> Iterator[Styled]:
    gate = {(each.kind, each.pool): each.state.value for each in status.gate.pending} if status.gate else {}
    heading = ("POOL", "READY", "UPDATED", "DELETING", "DOWN", "GATE")
    rows = [heading, *((*_pool(pool), gate.get((pool.kind, pool.name), "")) for pool in status.pools)]
    yield from _table(rows, ["yellow" if pool.down else "" for pool in status.pools], width)


def _pool(pool: PoolStatus) -> tuple[str, ...]:
    ready, updated = f"{pool.ready}/{pool.replicas}", f"{pool.updated}/{pool.replicas}"
    return pool.name, ready, updated, str(pool.deleting), f"{pool.down} ({pool.allowed} allowed)"


def _machines(status: Status, width: int, wide: bool) -> Iterator[Styled]:
    """Yield a row for each machine in transition and for the next few to be replaced, and a count of the rest."""
    moving = [machine for machine in status.machines if machine.phase not in AT_REST]
    queued = [machine for machine in status.machines if machine.phase is Phase.OUTDATED]
    done = [machine for machine in status.machines if machine.phase is Phase.DONE]
    shown = [*moving, *queued, *done] if wide else [*moving, *queued[:QUEUED]]
    if shown:
        heading = ("MACHINE", "STATE", "FOR", "USUALLY", "VERSION", "POOL", "REASON")
        rows = [heading, *(_machine(machine, status.looked_at, wide) for machine in shown)]
        yield from _table(rows, ["dim" if machine.phase in AT_REST else "" for machine in shown], width)
    if len(queued) > QUEUED and not wide:
        yield f"and {len(queued) - QUEUED} more to be replaced", "dim"


def _machine(machine: MachineStatus, now: datetime, wide: bool) -> tuple[str, ...]:
    lasted = about(now - machine.since) if machine.since else ""
    usual = about(timedelta(seconds=machine.usual_seconds)) if machine.usual_seconds else ""
    state = ", ".join(filter(None, (machine.state or machine.phase, machine.delay)))
    more = (machine.version, machine.pool) if wide else ("", "")
    return machine.name, state, lasted, usual, *more, printable(machine.waits_for, 1_000)


def _replacements(status: Status, width: int) -> Iterator[Styled]:
    rows = [
        (printable(each.name, 253), printable(each.successor, 253), about(status.looked_at - each.opened_at),
         printable(each.waiting_for, 1_000))
        for each in (status.gate.replacements if status.gate else ())
    ]  # fmt: skip
    if rows:
        yield from _table([("OPEN REPLACEMENT", "SUCCESSOR", "FOR", "WAITS FOR"), *rows], [""] * len(rows), width)


def _table(rows: Sequence[tuple[str, ...]], styles: Sequence[str], width: int) -> Iterator[Styled]:
    yield "", ""
    for lines, style in zip(table(rows, width), ["bold", *styles], strict=True):
        yield from ((line, style) for line in lines)


def insight_lines(insight: Insight, now: datetime | None, width: int) -> Iterator[Styled]:
    mark, style = MARKS[insight.level]
    what = printable(insight.cause if insight.choices else insight.what, 1_000)
    what += f" (for {about(now - insight.since)})" if insight.since and now else ""
    what += f" [{insight.rule}]" if insight.rule else ""
    yield from ((line, style) for line in wrapped(f"{mark} {what}", width))
    yield from ((line, "") for line in wrapped(f"  {insight.impact}", width))
    for choice in insight.choices:
        yield from ((line, "") for line in wrapped(f"  - {printable(choice, 1_000)}", width, " " * 4))
    yield from ((f"    {as_typed(command)}", COMMAND) for command in insight.commands)
