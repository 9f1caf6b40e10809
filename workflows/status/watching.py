"""Show a run until it ends, for `watch` and `submit --watch`."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from datetime import timedelta
from typing import TYPE_CHECKING

from guards.exits import Exit
from workflows.terminal.console import StreamFormat, print_message

if TYPE_CHECKING:
    from rich.console import Console

    from guards.core.verdict import Result
    from workflows.live.hook_log import LogSource
    from workflows.live.output.document import Status
    from workflows.live.polling import SituationReader
    from workflows.live.situation import Situation


_NO_ACTIVE_RUN_MESSAGE = "no run is active; waiting for the next one. For the last one: capi-rollout report"


def watch_run(  # noqa: PLR0913 - the options of two commands
    client: LogSource,
    reader: SituationReader,
    console: Console,
    timeout: timedelta | None = None,
    on_poll: Callable[[Situation], None] | None = None,
    form: StreamFormat = StreamFormat.TABLE,
) -> tuple[Result, list[str]]:
    """Print the rollout's progress until the run has ended.

    Return the run's result, and the lines that describe its failure. There are none if the run has not failed.

    `on_poll` is called after each poll. `timeout` limits only the watching: the run continues after it.
    """
    from workflows.status.show import follow_run, make_json_printer, status_display

    last_situation: Situation | None = None

    def after_poll(situation: Situation) -> None:
        nonlocal last_situation
        last_situation = situation
        if on_poll:
            on_poll(situation)

    def announce_idle() -> None:
        print_message(_NO_ACTIVE_RUN_MESSAGE)

    display: AbstractContextManager[Callable[[Status], None]]
    if form is StreamFormat.JSON:
        display = nullcontext(make_json_printer(console))
    else:
        display = status_display(console, wide=form is StreamFormat.WIDE)

    with display as show:
        result = follow_run(reader, show, timeout, on_poll=after_poll, on_idle=announce_idle)
    if last_situation is None:
        return result, []
    return result, _failure_lines(client, result, last_situation)


def _failure_lines(client: LogSource, result: Result, situation: Situation) -> list[str]:
    """Return the summary of a run that was stopped or has failed, and no lines for any other result."""
    from guards.core.undone import with_unfinished_steps
    from guards.output.ending import format_ending
    from workflows.live.hook_log import format_hook_log, read_hook_log
    from workflows.live.next_run import cli_command
    from workflows.live.notices.stopped import list_unfinished_steps, remedies_after_stop

    explain_command = cli_command("explain", situation)
    if result.is_stop:
        unfinished_steps = list_unfinished_steps(situation)
        stop_result = with_unfinished_steps(result, unfinished_steps, remedies_after_stop(situation))
        return format_ending(stop_result, explain_command=explain_command)

    # The result can also come from the CLI itself, for example after --timeout.
    is_from_the_run = situation.run is not None and result is situation.run.result
    if result.exit is Exit.DONE or not is_from_the_run:
        return []
    log = read_hook_log(client, situation.run_namespace, situation.run)
    return format_ending(result, quoted=format_hook_log(log), explain_command=explain_command)
