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
    from workflows.live.situation import Reader, Situation


NO_ACTIVE_RUN = "no run is active; waiting for the next one. For the last one: capi-rollout report"


def followed(  # noqa: PLR0913 - the options of two commands
    client: "LogSource",
    reader: "Reader",
    console: "Console",
    timeout: timedelta | None = None,
    act: "Callable[[Situation], None] | None" = None,
    form: Stream = Stream.TABLE,
) -> "tuple[Result, list[str]]":
    """Print the rollout's progress until the run has ended.

    Return the run's result, and the lines that describe its failure. There are none if the run has not failed.

    `act` is called after each poll. `timeout` limits only the watching: the run continues after it.
    """
    from guards.core.undone import with_undone
    from workflows.live.hook_log import hook_log
    from workflows.live.next_run import runs_command
    from workflows.live.stopped import left_undone, ways_on
    from workflows.status.ending import ending
    from workflows.status.follow import follow
    from workflows.status.show import as_json, shown

    last: Situation | None = None

    def after_poll(situation: "Situation") -> None:
        nonlocal last
        last = situation
        if act:
            act(situation)

    display = nullcontext(as_json(console)) if form is Stream.JSON else shown(console, wide=form is Stream.WIDE)
    with display as show:
        result = follow(reader, show, timeout, after_poll, lambda: say(NO_ACTIVE_RUN))
    if last is None:
        return result, []
    explain = runs_command("explain", last)
    if result.is_stop:
        stop_result = with_undone(result, left_undone(last), ways_on(last))
        return result, ending(stop_result, None, explain)
    is_from_the_run = last.run is not None and result is last.run.result  # and not, for example, from --timeout
    if result.exit is Exit.DONE or not is_from_the_run:
        return result, []
    return result, ending(result, hook_log(client, last.namespace, last.run), explain)
