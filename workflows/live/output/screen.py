"""Rendering of a Status as text, for a terminal of any width or a pipe.

The output has a header, tables of the pools, machines and open replacements, and then the findings, with
the ways out that lose nothing. `explain` has the others.
All ages count up to `status.looked_at`, the time of the poll.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.request_record import Origin
from guards.core.verdict import Finding, Level
from guards.core.wording.phrases import join_truncated
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.durations import format_duration
from guards.shared.messages.layout import is_command_line, lay_out, leave_risks_to_explain
from guards.shared.messages.remedies import Remedy
from guards.shared.messages.sentences import as_instructions, rule_tag, with_connecting_words
from guards.shared.messages.text import printable
from workflows.live.diagnosis import ways_out
from workflows.live.output.document import MachineStatus, RunStatus, Status
from workflows.live.output.gate_status import GateStatus
from workflows.live.progress import STEADY_PHASES, Phase
from workflows.live.run import SuspendedFor
from workflows.safeguards import format_disabled_safeguards
from workflows.terminal.layout import format_table_rows, wrap_text
from workflows.terminal.program import with_invoked_name

StyledLine = tuple[str, str]  # a line, and its style on a terminal

_PLAIN_STYLE = ""
_BLANK_LINE: StyledLine = ("", _PLAIN_STYLE)
_MAX_MESSAGE_CHARS = 1_000
_MAX_NAME_CHARS = 253  # the longest name of a Kubernetes object

COMMAND_STYLE = "cyan"
_MAX_QUEUED_ROWS = 3  # the machines still to be replaced that are listed; the rest are only counted
LEVEL_MARKS = {Level.ERROR: ("✖", "bold red"), Level.WARNING: ("⚠", "yellow"), Level.INFO: ("•", _PLAIN_STYLE)}


def render_status(status: Status, width: int, *, wide: bool = False) -> Iterator[StyledLine]:
    """Yield the status lines, wrapped to `width` except for commands, which must stay copyable."""
    for text, style in _header(status):
        yield from _styled(wrap_text(text, width), style)
    yield from _pool_table(status, width)
    yield from _machine_table(status, width, wide)
    yield from _replacement_table(status, width)
    yield from _diagnosis(status, width)


def _diagnosis(status: Status, width: int) -> Iterator[StyledLine]:
    for finding in status.insights:
        yield _BLANK_LINE
        yield from render_finding(replace(finding, remedies=()), status.looked_at, width)

    _, *lines = lay_out("", leave_risks_to_explain(ways_out(status.insights), status.explain))
    for line in map(with_invoked_name, lines):
        if is_command_line(line):
            yield line, COMMAND_STYLE
        else:
            yield from _styled(wrap_text(line, width, " " * 4) or [""])


def _header(status: Status) -> Iterator[StyledLine]:
    """Yield the title, the line about the latest run, and the lines about storage and disabled safeguards."""
    version_lists = [", ".join(versions) for versions in (status.version_from, status.version_to) if versions]
    title = [f"{status.namespace}/{status.cluster}"]
    if version_lists:
        title.append(" → ".join(version_lists))
    if status.gate:
        title.append(_gate_label(status.gate))
    if status.left:
        time_left = format_rough_duration(timedelta(seconds=status.left.seconds))
        title.append(f"about {time_left} left, based on {status.left.source.label}")
    yield "   ".join(title), "bold"

    if status.run:
        yield _run_line(status.run, status), "dim"
    else:
        yield "no runs found", "dim"
    if status.safeguards and status.safeguards.storage:
        yield f"storage: {', '.join(status.safeguards.storage)}", "dim"
    if status.safeguards and status.safeguards.off:
        yield format_disabled_safeguards(status.safeguards.off), "yellow"


def _gate_label(gate: GateStatus) -> str:
    """Return the gate's state, with the pools that it fails to hold, or else those that are exempt on purpose."""
    faulty_pools = [gap.pool for gap in gate.ungated if not gap.intended]
    if faulty_pools:
        return f"gate {gate.state} for {join_truncated(faulty_pools)}"
    if gate.ungated:
        exempt_pools = join_truncated(gap.pool for gap in gate.ungated)
        return f"gate {gate.state}, except for {exempt_pools}"
    return f"gate {gate.state}"


def _run_line(run: RunStatus, status: Status) -> str:
    """Describe the latest run. Why it has ended is left to a notice, if there is one."""
    now = status.looked_at
    if run.exit is not None:
        ago = format_rough_duration(now - (run.ended_at or now))
        line = f"run {run.name} ended {ago} ago with exit code {run.exit}"
        is_explained = any(notice.key == run.name for notice in status.insights)
        return line if is_explained else f"{line}: {run.gist}"

    age = format_rough_duration(now - run.created_at)
    line = f"run {run.name}: {describe_activity(run)}, started by {describe_initiator(run)} {age} ago"
    if run.looked_at:
        line += f"; holds the lock, polled {format_rough_duration(now - run.looked_at)} ago"
    return line


def describe_activity(run: RunStatus) -> str:
    """Return a label for the run's current activity: its suspension, its step or its phase."""
    if run.suspended_for is SuspendedFor.MANUAL:  # such a run cannot even stop
        return "suspended in Argo"
    if run.is_stopping:
        return "stopping"
    if run.suspended_for is SuspendedFor.CHECK:
        return "suspended for a check"
    if run.suspended_for is SuspendedFor.WINDOW and run.step == WAIT_STEP:
        return "suspended for a window"
    return run.step or run.phase.lower()


def describe_initiator(run: RunStatus) -> str:
    """Return the words that follow "started by"."""
    if run.origin is Origin.BACKSTOP:
        return "the backstop"
    if run.origin is Origin.TRIGGER:
        return "a change"
    return run.creator or "hand"


def format_rough_duration(duration: timedelta) -> str:
    """Format a duration, rounded down to whole minutes from ten minutes up."""
    seconds = max(0.0, duration.total_seconds())
    if seconds >= 10 * 60:
        seconds = seconds // 60 * 60
    return format_duration(timedelta(seconds=seconds))


def _pool_table(status: Status, width: int) -> Iterator[StyledLine]:
    pending = status.gate.pending if status.gate else ()
    gate_states = {(removal.kind, removal.pool): removal.state.value for removal in pending}
    rows: list[tuple[str, ...]] = [("POOL", "READY", "UPDATED", "DELETING", "DOWN", "GATE")]
    styles = []
    for pool in status.pools:
        ready = f"{pool.ready}/{pool.replicas}"
        updated = f"{pool.updated}/{pool.replicas}"
        down = f"{pool.down} ({pool.allowed} allowed)"
        rows.append((pool.name, ready, updated, str(pool.deleting), down, gate_states.get((pool.kind, pool.name), "")))
        styles.append("yellow" if pool.down else _PLAIN_STYLE)
    yield from _table(rows, styles, width)


def _machine_table(status: Status, width: int, wide: bool) -> Iterator[StyledLine]:
    """Yield a row for each machine in transition and the next few to be replaced, or with `wide` for every machine."""
    in_transition = []
    outdated = []
    done = []
    for machine in status.machines:
        if machine.phase is Phase.DONE:
            done.append(machine)
        elif machine.phase is Phase.OUTDATED:
            outdated.append(machine)
        else:
            in_transition.append(machine)
    steady = (outdated + done) if wide else outdated[:_MAX_QUEUED_ROWS]
    shown = in_transition + steady

    if shown:
        rows: list[tuple[str, ...]] = [("MACHINE", "STATE", "FOR", "USUALLY", "VERSION", "POOL", "REASON")]
        styles = []
        for machine in shown:
            rows.append(_machine_row(machine, status.looked_at, wide))
            styles.append("dim" if machine.phase in STEADY_PHASES else _PLAIN_STYLE)
        yield from _table(rows, styles, width)
    if len(outdated) > _MAX_QUEUED_ROWS and not wide:
        yield f"and {len(outdated) - _MAX_QUEUED_ROWS} more to be replaced", "dim"


def _machine_row(machine: MachineStatus, now: datetime, wide: bool) -> tuple[str, ...]:
    elapsed = format_rough_duration(now - machine.since) if machine.since else ""
    typical_duration = ""
    if machine.usual_seconds:
        typical_duration = format_rough_duration(timedelta(seconds=machine.usual_seconds))

    state: str = machine.state or machine.phase.value
    if machine.delay:
        state += f", {machine.delay}"

    version = machine.version if wide else ""
    pool = machine.pool if wide else ""
    reason = printable(machine.waits_for, _MAX_MESSAGE_CHARS)
    return machine.name, state, elapsed, typical_duration, version, pool, reason


def _replacement_table(status: Status, width: int) -> Iterator[StyledLine]:
    if not status.gate or not status.gate.replacements:
        return
    heading = ("OPEN REPLACEMENT", "SUCCESSOR", "FOR", "WAITS FOR")
    rows = []
    for replacement in status.gate.replacements:
        name = printable(replacement.name, _MAX_NAME_CHARS)
        successor = printable(replacement.successor, _MAX_NAME_CHARS)
        age = format_rough_duration(status.looked_at - replacement.opened_at)
        rows.append((name, successor, age, printable(replacement.waiting_for, _MAX_MESSAGE_CHARS)))
    yield from _table([heading, *rows], [_PLAIN_STYLE] * len(rows), width)


def _table(rows: Sequence[tuple[str, ...]], styles: Sequence[str], width: int) -> Iterator[StyledLine]:
    """Yield a blank line and a table. The first row is the heading, and `styles` has a style for each other row."""
    yield _BLANK_LINE
    for lines, style in zip(format_table_rows(rows, width), ["bold", *styles], strict=True):
        yield from _styled(lines, style)


def _styled(lines: Sequence[str], style: str = _PLAIN_STYLE) -> list[StyledLine]:
    return [(line, style) for line in lines]


def render_finding(finding: Finding, now: datetime | None, width: int) -> Iterator[StyledLine]:
    """Yield a finding's cause, impact and remedies. With `now`, it says how long it has lasted."""
    mark, style = LEVEL_MARKS[finding.level]
    cause = printable(finding.cause, _MAX_MESSAGE_CHARS)
    if finding.since and now:
        cause += f" (for {format_rough_duration(now - finding.since)})"
    yield from _styled(wrap_text(f"{mark} {cause}{rule_tag(finding)}", width), style)
    yield from _styled(wrap_text(f"  {finding.impact}", width))
    for text, commands in instructions(finding.remedies):
        yield from _styled(wrap_text(f"  {printable(text, _MAX_MESSAGE_CHARS)}", width))
        yield from _styled([f"    {with_invoked_name(command)}" for command in commands], COMMAND_STYLE)


def instructions(remedies: Sequence[Remedy]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each step of the remedies as a sentence and its commands. A risky remedy opens with a warning."""
    for connecting_words, remedy in with_connecting_words([remedies]):
        yield from as_instructions(connecting_words, remedy)
