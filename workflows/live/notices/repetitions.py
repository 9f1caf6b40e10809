"""Report a stop once, although several sources of notices see a consequence of it."""

from collections.abc import Sequence

from guards.core.undone import describe_unfinished_replacement
from workflows.live.insight import Insight
from workflows.live.replacements import describe_replacement, known_open_replacements
from workflows.live.situation import Situation


def without_repetitions(situation: Situation, notices: Sequence[Insight]) -> list[Insight]:
    """Drop the notices that the one about a stop implies, unless only they have a remedy."""
    stop = next((notice for notice in notices if notice.rule == "stopped" and not notice.is_implied_by_stop), None)
    if stop is None:
        return list(notices)

    kept = [notice for notice in notices if not notice.is_implied_by_stop or (notice.remedies and not stop.remedies)]
    shortened_stop = _without_reported_replacements(situation, stop, kept)
    if (run := situation.run) and run.result and run.result.is_stop:
        shortened_stop = shortened_stop.model_copy(update={"ended_run": run.name})
    return [shortened_stop if notice is stop else notice for notice in kept]


def _without_reported_replacements(situation: Situation, stop: Insight, notices: Sequence[Insight]) -> Insight:
    """Return the stop's notice without the open replacements that have notices of their own."""
    reported_lines = {line for notice in notices for line in notice.details or ()}
    details = list(stop.details or ())
    for record in known_open_replacements(situation):
        if describe_replacement(record) in reported_lines:
            details = [line for line in details if line != describe_unfinished_replacement(record)]
    if len(details) == len(stop.details or ()):
        return stop
    return stop.model_copy(update={"what": "; ".join(details), "details": tuple(details)})
