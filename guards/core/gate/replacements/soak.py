"""Decide whether a replacement is still in its soak time.

The soak time is a configured pause after a successor has become available. It gives a fault time to show, and
replicated storage time to rebuild its copies, before the next machine is removed.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.poll import Poll, timestamp_age
from guards.core.replacements import Replacement
from guards.core.verdict import Wait
from guards.shared.durations import format_duration


def soak_time(poll: Poll, pool_key: str) -> timedelta:
    """Return the soak time of the pool that `pool_key` identifies, such as `control-plane` or `workers/NAME`."""
    by_pool = poll.parameters.canary
    settings = by_pool.get(pool_key) or by_pool.get("")  # the empty key holds the default for all pools
    return settings.soak if settings else timedelta(0)


def replacement_soak_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield a reason to wait if the soak time after this replacement or scale-down is not over."""
    started_at = record.available_at
    if started_at is None or not _needs_soak(poll, record):
        return

    duration = soak_time(poll, record.pool_key)
    elapsed = timestamp_age(started_at, poll)
    if elapsed >= duration:
        return

    until = poll.snapshot.server_time + duration - elapsed
    removed = record.removed_machine_name or record.name
    event = f"{removed} left" if record.is_scale_down else f"{record.successor_name} became available"
    pool = find_record_pool(poll, record) or record.pool_key
    yield Wait(
        "soak",
        f"{pool} soaks for {format_duration(duration)}",
        detail=f"{event} at {started_at:%H:%M:%S} UTC",
        until=until,
        awaited_description=f"the soak time until {until:%Y-%m-%d %H:%M:%S} UTC",
    )


def _needs_soak(poll: Poll, record: Replacement) -> bool:
    """Return whether the soak time applies to the record. Only a scale-down can be exempt."""
    if not record.is_scale_down:
        return True

    pool = find_record_pool(poll, record)
    if pool is not None and scale_down_needs_permit(poll.snapshot, pool):
        return True
    # After a scale-down, the health checks normally show that the storage has rebuilt the lost copies. If a run has
    # permitted the removal and the pool has no check, only the soak time gives the storage time to do so.
    return record.cause.is_permitted and not checks_for_pools(poll, [record.pool_key])
