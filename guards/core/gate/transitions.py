"""Compute the next status of the RolloutPermit: granted and revoked permits, events and deadlines."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.accounting import GRACE, accounts_for, counted, gate_of, outstanding
from guards.core.gate.health import next_change
from guards.core.gate.tracking import tracked
from guards.core.gate.windows import until_revocation
from guards.core.history import ReplacementChanged
from guards.core.look import Look, age
from guards.core.permits import Permit
from guards.core.replacements import Records


def revoked(permits: Iterable[Permit], now: datetime, keep: Collection[Permit] = ()) -> tuple[Permit, ...]:
    """Revoke every permit except those in `keep`. This is safe in any cluster state."""
    return tuple(p if p.revoked_at or p in keep else replace(p, revoked_at=now) for p in permits)


def narrowed(look: Look, wanted: Collection[Permit]) -> tuple[Permit, ...]:
    """Revoke the outstanding permits that are not wanted any more."""
    permits, unspent = gate_of(look.snapshot).permits, outstanding(look.snapshot)
    return revoked(permits, look.snapshot.server_time, [p for p in permits if p in wanted or p not in unspent])


def granted(look: Look, wanted: Collection[Permit]) -> tuple[Permit, ...]:
    """Return the permit list in which exactly the wanted permits are outstanding, without obsolete entries."""
    snapshot = look.snapshot
    assert snapshot.whole, "a permit needs fresh lists of every kind"
    new = [replace(p, granted_at=snapshot.server_time) for p in wanted if p not in outstanding(snapshot)]
    return (*(p for p in narrowed(look, wanted) if p not in new and _matters(p, look)), *new)


def _matters(permit: Permit, look: Look) -> bool:
    return permit in counted(look) or any(accounts_for(permit, m, look.snapshot) for m in look.snapshot.machines)


def replacement_events(look: Look, before: Records, after: Records) -> Iterator[ReplacementChanged]:
    """Yield an event for each replacement that has started or closed. An unused permit has events of its own."""
    old, new = ({r.name: r for r in each.replacements if r.departed_at} for each in (before, after))
    latest = {record.name: record for record in tracked(look).replacements}
    for name in sorted(old.keys() ^ new.keys()):
        record = new.get(name) or latest.get(name) or old[name]
        yield ReplacementChanged(look.now, name in new, name, record.pool, str(record.cause), record.successor)


def next_deadline(look: Look) -> timedelta:
    """Return the time until the plan can change without any event."""
    graces = (GRACE - age(p.revoked_at, look) for p in counted(look) if p.revoked_at is not None)
    closing = (until_revocation(look, pool) for pool in look.pools)
    return max(min([next_change(look), *graces, *closing]), timedelta(milliseconds=250))
