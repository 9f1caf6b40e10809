"""Reconstruct when each replacement began and finished, from the run's events and the RolloutPermit's records."""

from collections.abc import Iterable
from datetime import datetime

from guards.core.history import ReplacementChanged
from guards.core.replacements import Records
from guards.kube.argo.history import History
from workflows.report.record import Replacement


def reconstruct_replacements(
    history: History, stored: Records, ended: datetime, *, failed: bool
) -> tuple[Replacement, ...]:
    """Return the run's machine replacements, in the order of its event log.

    Those that were inherited from an earlier run and are missing from the log come last.
    """
    entries = _pair_events(event for event in history.events if isinstance(event, ReplacementChanged))
    open_in_log = {entry.name for entry in entries if entry.closed_at is None}

    open_records = {}
    for record in stored.replacements:
        if record.departed_at and record.opened_at <= ended:
            open_records[record.name] = record
    for record in open_records.values():
        if record.name not in open_in_log:
            inherited = Replacement(
                name=record.name,
                pool=record.pool,
                cause=record.cause,
                successor=record.successor,
                opened_at=None,
                closed_at=None,
            )
            entries.append(inherited)

    # A replacement was left open if its record still exists. But a later run may have finished it and removed the
    # record. So it also counts if this run failed, and its log is complete and does not show the replacement's end.
    failed_with_complete_log = failed and not history.missing
    results = []
    for entry in entries:
        left_open = entry.closed_at is None and (entry.name in open_records or failed_with_complete_log)
        results.append(entry.model_copy(update={"left_open": left_open}))
    return tuple(results)


def _pair_events(events: Iterable[ReplacementChanged]) -> list[Replacement]:
    """Pair the start and finish events of machine replacements into Replacement entries.

    A Machine updated in place twice gets two entries of the same name.
    """
    entries: list[Replacement] = []
    for event in events:
        unfinished = next((entry for entry in entries if entry.name == event.name and entry.closed_at is None), None)
        opened_at = None
        if event.open:
            opened_at = event.at
        elif unfinished:
            opened_at = unfinished.opened_at

        entry = Replacement(
            name=event.name,
            pool=event.pool,
            cause=event.cause,
            successor=event.successor,
            opened_at=opened_at,
            closed_at=None if event.open else event.at,
        )
        if unfinished:
            entries[entries.index(unfinished)] = entry
        else:
            entries.append(entry)
    return entries
