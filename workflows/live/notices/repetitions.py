"""Report a stop once, although several sources of notices see it, and never advise a run that has just failed."""

from collections.abc import Sequence

from guards.core.undone import describe_unfinished_replacement
from guards.shared.messages.remedies import Purpose, Remedy
from workflows.live.insight import Insight
from workflows.live.last_failure import last_failure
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


def repeats_failed_run(situation: Situation, remedy: Remedy) -> bool:
    """Return whether the remedy only repeats a repair or a `--replace` that a rule has ended, with no machine changed.

    The commands see less than a run does, such as no check, so they would advise it again. That run's own advice stays.
    """
    advised, run = remedy.run, situation.run
    if advised is None or advised.kind.rolls_out or remedy.first or remedy.purpose is Purpose.RERUN:
        return False
    failure = last_failure(situation)
    if failure is None or run is None or run.name != failure.run_name or not failure.is_repair_run:
        return False
    if not failure.refusals or failure.was_stopped or failure.predates_machine_change(situation.poll):
        return False
    adds_word = advised.data_exists_elsewhere and not run.parameters.get("repairMachines")
    is_same = advised.replaced_machine == run.named_machine and not adds_word
    return is_same and remedy not in failure.applicable_remedies(situation.poll)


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
