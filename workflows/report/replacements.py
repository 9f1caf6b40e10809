"""Reconstruct when each replacement began and finished, from the run's events and the RolloutPermit's records."""

from collections.abc import Iterable
from datetime import datetime

from guards.core.history import ReplacementChanged
from guards.core.replacements import ReplacementRecords
from guards.kube.argo.history import History
from workflows.report.record import Replacement


def reconstruct_replacements(
    history: History, stored: ReplacementRecords, ended: datetime, *, failed: bool
) -> tuple[Replacement, ...]:
    """Return the run's machine replacements, in the order of its event log.

    Those that were inherited from an earlier run and are missing from the log come last.
    """
    logged = _pair_events(event for event in history.events if isinstance(event, ReplacementChanged))
    still_stored = _stored_replacements(stored, ended)
    open_in_log = {entry.name for entry in logged if entry.closed_at is None}
    inherited = [entry for entry in still_stored.values() if entry.name not in open_in_log]

    # A replacement was left open if its record still exists. But a later run may have finished it and removed the
    # record. So it also counts if this run failed, and its log is complete and does not show the replacement's end.
    failed_with_complete_log = failed and not history.missing_part_messages
    results = []
    for entry in logged + inherited:
        left_open = entry.closed_at is None and (entry.name in still_stored or failed_with_complete_log)
        results.append(entry.model_copy(update={"left_open": left_open}))
    return tuple(results)


def _stored_replacements(stored: ReplacementRecords, ended: datetime) -> dict[str, Replacement]:
    """Return, by name, the stored replacements that were opened by the run's end and whose machine has departed."""
    return {
        record.name: Replacement(
            name=record.name,
            pool=record.pool_key,
            cause=record.cause,
            successor=record.successor_name,
            opened_at=None,
            closed_at=None,
        )
        for record in stored.replacements
        if record.removal_started_at and record.opened_at <= ended
    }


def _pair_events(events: Iterable[ReplacementChanged]) -> list[Replacement]:
    """Pair the start and finish events of machine replacements into Replacement entries.

    A Machine updated in place twice gets two entries of the same name.
    """
    replacements: list[Replacement] = []
    open_positions: dict[str, int] = {}
    for event in events:
        if event.name in open_positions:
            position = open_positions.pop(event.name)
            replacements[position] = _replacement_after(event, opened_at=replacements[position].opened_at)
        else:
            position = len(replacements)
            replacements.append(_replacement_after(event, opened_at=None))
        if event.open:
            open_positions[event.name] = position
    return replacements


def _replacement_after(event: ReplacementChanged, opened_at: datetime | None) -> Replacement:
    """Return the replacement as this event leaves it. `opened_at` is its start according to the earlier events."""
    return Replacement(
        name=event.name,
        pool=event.pool,
        cause=event.cause,
        successor=event.successor,
        opened_at=event.at if event.open else opened_at,
        closed_at=None if event.open else event.at,
    )
