"""Show a run until it ends, for `watch` and `submit --watch`."""

from collections.abc import Callable
from contextlib import nullcontext
from datetime import timedelta
from typing import TYPE_CHECKING

from guards.exits import Exit
from workflows.terminal.console import Stream, say

if TYPE_CHECKING:
    from rich.console import Console

    from guards.core.verdict import Result
    from workflows.live.hook_log import LogSource
    from workflows.live.polling import Reader
    from workflows.live.situation import Situation


NO_ACTIVE_RUN = "no run is active; waiting for the next one. For the last one: capi-rollout report"


def followed(  # noqa: PLR0913 - the options of two commands
    client: "LogSource",
    reader: "Reader",
    console: "Console",
    timeout: timedelta | None = None,
    on_poll: "Callable[[Situation], None] | None" = None,
    form: Stream = Stream.TABLE,
) -> "tuple[Result, list[str]]":
    """Print the rollout's progress until the run has ended.

    Return the run's result, and the lines that describe its failure. There are none if the run has not failed.

    `on_poll` is called after each poll. `timeout` limits only the watching: the run continues after it.
    """
    from guards.core.undone import with_undone
    from workflows.live.hook_log import hook_log
    from workflows.live.next_run import runs_command
    from workflows.live.stopped import left_undone, ways_on
    from workflows.status.ending import ending
    from workflows.status.follow import follow
    from workflows.status.show import as_json, shown

    last_situation: Situation | None = None

    def after_poll(situation: "Situation") -> None:
        nonlocal last_situation
        last_situation = situation
        if on_poll:
            on_poll(situation)

    display = nullcontext(as_json(console)) if form is Stream.JSON else shown(console, wide=form is Stream.WIDE)
    with display as show:
        result = follow(reader, show, timeout, on_poll=after_poll, idle=lambda: say(NO_ACTIVE_RUN))
    if last_situation is None:
        return result, []

    explain_command = runs_command("explain", last_situation)
    if result.is_stop:
        stop_result = with_undone(result, left_undone(last_situation), ways_on(last_situation))
        return result, ending(stop_result, log=None, explain_command=explain_command)

    # The result can also come from the CLI itself, for example after --timeout.
    is_from_the_run = last_situation.run is not None and result is last_situation.run.result
    if result.exit is Exit.DONE or not is_from_the_run:
        return result, []
    return result, ending(result, hook_log(client, last_situation.namespace, last_situation.run), explain_command)
