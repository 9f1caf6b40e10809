"""Reconstruction of when each machine replacement in a run began and finished, from the run's events and the records in
the RolloutPermit.
"""

from collections.abc import Iterable
from datetime import datetime

from guards.core.history import ReplacementChanged
from guards.core.replacements import Records
from guards.kube.argo.history import History
from workflows.report.record import Replacement


def replacements(past: History, stored: Records, ended: datetime, *, failed: bool) -> tuple[Replacement, ...]:
    """Return the run's machine replacements, in the order of its event log. Those inherited from an earlier run and
    missing from the log come last.

    A replacement whose end was not logged is marked as unfinished if the RolloutPermit still lists it. It is also
    marked if the run failed and its log has no gaps.
    """
    found = _of_events(each for each in past.events if isinstance(each, ReplacementChanged))
    still_open = {each.name: each for each in stored.replacements if each.departed_at and each.opened_at <= ended}
    unclosed = {each.name for each in found if each.closed_at is None}
    found += [
        Replacement(name=r.name, pool=r.pool, cause=r.cause, successor=r.successor, opened_at=None, closed_at=None)
        for r in still_open.values()
        if r.name not in unclosed
    ]

    def is_left_open(each: Replacement) -> bool:
        return each.closed_at is None and (each.name in still_open or (failed and not past.missing))

    return tuple(each.model_copy(update={"left_open": is_left_open(each)}) for each in found)


def _of_events(events: Iterable[ReplacementChanged]) -> list[Replacement]:
    """Pair the start and finish events of machine replacements into Replacement entries.

    A Machine updated in place twice gets two entries of the same name.
    """
    found: list[Replacement] = []
    for event in events:
        opening = next((each for each in found if each.name == event.name and each.closed_at is None), None)
        entry = Replacement(
            name=event.name,
            pool=event.pool,
            cause=event.cause,
            successor=event.successor,
            opened_at=event.at if event.open else opening.opened_at if opening else None,
            closed_at=None if event.open else event.at,
        )
        if opening:
            found[found.index(opening)] = entry
        else:
            found.append(entry)
    return found
