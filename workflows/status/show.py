"""Show a Status once, or at each poll until the run ends: redrawn in place on a terminal, or as a log in a pipe."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.run_result import deleted_run_result
from guards.kube.errors import NotFound
from guards.runner.follower import unknown_outcome
from guards.shared.durations import format_duration
from guards.shared.messages.sentences import UNLIMITED
from guards.shared.messages.text import printable
from workflows.live.notices.runs import adapt_notice_for_watch
from workflows.live.output.document import Status
from workflows.live.output.gate_status import ReplacementStatus
from workflows.live.output.screen import COMMAND_STYLE, StyledLine, describe_activity, render_status
from workflows.live.output.status_builder import build_status
from workflows.live.polling import SituationReader
from workflows.live.progress import Phase
from workflows.live.situation import Situation
from workflows.status.progress_log import ProgressLog
from workflows.terminal.layout import wrap_command
from workflows.terminal.program import with_invoked_name

if TYPE_CHECKING:
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

_PIPE_WIDTH_COLUMNS = 100  # when there is no terminal
_COMMAND_INDENT = " " * len("00:00:00   ")
MAX_POLL_INTERVAL = timedelta(seconds=10)  # a watch event triggers a poll earlier
_MAX_SUBJECT_LENGTH = 300
_MAX_STATE_LENGTH = 1_000


def follow_run(
    reader: SituationReader,
    show: Callable[[Status], None],
    timeout: timedelta | None = None,
    on_poll: Callable[[Situation], None] | None = None,
    on_idle: Callable[[], None] | None = None,
) -> Result:
    """Poll the cluster and show its status until the active run ends, then return that run's result.

    If no run is active, wait for the next one. `on_poll` is called after each poll is shown. `on_idle` is called once,
    the first time that no run is active.
    """
    reader.watch_workflows()
    started_at = reader.poller.clock.now()
    while True:
        try:
            situation = reader.poll()
        except NotFound as error:
            if _is_workflow_deleted(reader):
                return deleted_run_result(reader.run_namespace, reader.run_name)
            return unknown_outcome(str(error))

        show(build_status(situation))
        if on_poll:
            on_poll(situation)
        is_following_run = bool(reader.run_name)  # until then, a result is that of an earlier run
        if is_following_run and situation.run and situation.run.result:
            return situation.run.result

        # Stay with the first active run, so that a queued one does not take its place.
        reader.run_name = situation.active_run.name if situation.active_run else ""
        if on_idle and not situation.active_run:
            on_idle()
            on_idle = None

        pause = MAX_POLL_INTERVAL
        if timeout is not None:
            time_remaining = started_at + timeout - reader.poller.clock.now()
            if time_remaining <= timedelta(0):
                limit = format_duration(timeout)
                return Result(Exit.CLI_TIMEOUT, f"not finished within {limit}; the run continues")
            pause = min(MAX_POLL_INTERVAL, time_remaining)
        reader.poller.wait(pause)


def _is_workflow_deleted(reader: SituationReader) -> bool:
    """Return whether it is the followed Workflow that is missing, and not the Cluster."""
    try:
        if reader.run_name:
            reader.cluster.get(WORKFLOW, reader.run_namespace, reader.run_name)
    except NotFound:
        return True
    return False


def print_status(status: Status, console: Console, *, wide: bool = False) -> None:
    show_lines(partial(render_status, status, wide=wide), console)


def show_lines(render: Callable[[int], Iterable[StyledLine]], console: Console) -> None:
    """Print the styled lines that `render` returns for the console's width."""
    lines = render(_output_width(console))
    console.print(_rich_text(lines), soft_wrap=True)


@contextmanager
def status_display(console: Console, *, wide: bool = False) -> Iterator[Callable[[Status], None]]:
    """Yield a function that shows each new status: redrawn on a terminal, otherwise as a log.

    The log has the machines and the waits that last, or with `wide` every change.
    """
    if _can_redraw(console):
        from rich.live import Live

        with Live(console=console, auto_refresh=False, vertical_overflow="visible") as live:
            yield partial(_redraw, console, live, wide)
    elif wide:
        yield _ChangePrinter(console).print_text
    else:
        yield partial(_print_progress, console, ProgressLog())


def make_json_printer(console: Console) -> Callable[[Status], None]:
    """Return a function that prints the status as one line of JSON, the first time and after each change."""
    return _ChangePrinter(console).print_json


def _redraw(console: Console, live: Live, wide: bool, status: Status) -> None:
    width = _output_width(console)
    lines = []
    for line, style in render_status(_adapt_for_watch(status), width, wide=wide):
        # The live display cuts off lines that are wider than the terminal, which would make a command unusable.
        text = wrap_command(line, width) if style == COMMAND_STYLE else line
        lines.append((text, style))
    live.update(_rich_text(lines), refresh=True)


def _print_progress(console: Console, log: ProgressLog, status: Status) -> None:
    status = _adapt_for_watch(status)
    for entry in log.new_entries(status):
        lines = [_with_timestamp(status, entry.text)]
        for command in entry.commands:
            lines.append(_COMMAND_INDENT + with_invoked_name(printable(command, UNLIMITED)))
        print(*lines, sep="\n", file=console.file, flush=True)


class _ChangePrinter:
    """Prints the first status, and each one that differs from the one before."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._previous: Status | None = None

    def print_text(self, status: Status) -> None:
        status = _adapt_for_watch(status)
        changes = list(describe_changes(self._previous, status))
        if changes or self._previous is None:
            self._write([_with_timestamp(status, change) for change in changes])
        self._previous = status

    def print_json(self, status: Status) -> None:
        changes = list(describe_changes(self._previous, status))
        if changes or self._previous is None:
            self._write([status.model_dump_json(by_alias=True)])
        self._previous = status

    def _write(self, lines: list[str]) -> None:
        self._console.file.write("".join(f"{line}\n" for line in lines))
        self._console.file.flush()


def _adapt_for_watch(status: Status) -> Status:
    notices = tuple(adapt_notice_for_watch(notice) for notice in status.insights)
    return status.model_copy(update={"insights": notices})


def _with_timestamp(status: Status, line: str) -> str:
    return f"{status.looked_at:%H:%M:%S} {with_invoked_name(line)}"


def _can_redraw(console: Console) -> bool:
    """Return whether the output is a real terminal that supports redrawing. FORCE_COLOR does not affect this."""
    return console.file.isatty() and not console.is_dumb_terminal


def _output_width(console: Console) -> int:
    return console.width if _can_redraw(console) else _PIPE_WIDTH_COLUMNS


def _rich_text(lines: Iterable[StyledLine]) -> Text:
    from rich.text import Text

    texts = [Text(with_invoked_name(line), style) for line, style in lines]
    return Text("\n", overflow="fold").join(texts)


def describe_changes(before: Status | None, current: Status) -> Iterator[str]:
    """Yield one line for each change since the previous poll. At the first, that is all but up-to-date machines."""
    if before:
        previous_states = dict(_subject_states(before))
    else:
        # Assume that every machine was up to date, so that only the others count as changed.
        previous_states = {machine.name: Phase.DONE for machine in current.machines}

    for subject, state in _subject_states(current):
        if previous_states.get(subject) != state:
            yield f"{subject}  {state}".rstrip()
    if before is None:
        return

    current_machine_names = {machine.name for machine in current.machines}
    for machine in before.machines:
        if machine.name not in current_machine_names:
            yield f"{machine.name}  gone"

    still_open = _replacement_states(current)
    for subject in _replacement_states(before):
        if subject not in still_open:
            yield f"{subject}  closed"


def _replacement_states(status: Status) -> dict[str, str]:
    """Return what each open replacement waits for, by its label."""
    if not status.gate:
        return {}
    states = {}
    for replacement in status.gate.replacements:
        state = printable(f"waits for {replacement.waiting_for}", _MAX_STATE_LENGTH)
        states[_replacement_label(replacement)] = state
    return states


def _replacement_label(replacement: ReplacementStatus) -> str:
    """Return the words that name a replacement in the log.

    If the old machine is unknown, the replacement is named after the new one, and "replacement of" would be misleading.
    """
    if replacement.name != replacement.successor:
        label = f"replacement of {replacement.name}"
    elif replacement.in_place:
        label = f"in-place update of {replacement.name}"
    else:
        label = f"replacement that created {replacement.name}"
    return printable(label, _MAX_SUBJECT_LENGTH)


def _subject_states(status: Status) -> Iterator[tuple[str, str]]:
    """Yield a subject and its state for everything whose changes are printed.

    A subject is the run, a machine, a pending removal, a replacement or a notice. It begins the printed line.
    """
    if status.run:
        run = status.run
        step = describe_activity(run) if run.suspended_for else run.step
        phase = "Stopped" if run.is_stopped else run.phase
        yield run.name, " ".join(filter(None, (phase, step, run.sentence)))
    for machine in status.machines:
        state = machine.state or machine.phase
        yield machine.name, f"{state}: {machine.waits_for}".removesuffix(": ")
    if status.gate:
        for removal in status.gate.pending:
            yield f"{removal.kind} {removal.pool}", str(removal.state)
    yield from _replacement_states(status).items()
    for notice in status.insights:
        yield notice.cause, " ".join((notice.impact, *notice.commands))
