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
    """
    from guards.core.undone import with_undone
    from workflows.live.hook_log import hook_log
    from workflows.live.next_run import about_runs
    from workflows.live.stopped import left_undone, ways_on
    from workflows.status.ending import ending
    from workflows.status.follow import follow
    from workflows.status.show import as_json, shown

    last: Situation | None = None

    def polled(situation: "Situation") -> None:
        nonlocal last
        last = situation
        if act:
            act(situation)

    with nullcontext(as_json(console)) if form is Stream.JSON else shown(console, wide=form is Stream.WIDE) as show:
        end = follow(reader, show, timeout, polled, lambda: say(NO_ACTIVE_RUN))
    if end.is_stop and last is not None:
        return end, ending(with_undone(end, left_undone(last), ways_on(last)), None, about_runs("explain", last))
    if end.exit is Exit.DONE or last is None or last.run is None or end is not last.run.result:
        return end, []
    return end, ending(end, hook_log(client, last.namespace, last.run), about_runs("explain", last))
