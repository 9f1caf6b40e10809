"""Decide whether health check results block replacing a machine.

A check, such as "Ceph is healthy", must pass without interruption for its `stableFor` period before a machine may go.
The step evaluates the checks in the background, and this module turns their latest readings into waits.
"""

from collections.abc import Collection
from datetime import datetime, timedelta

from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, timestamp_age
from guards.core.verdict import Wait
from guards.shared.canary import pool_key
from guards.shared.check_specs import Check
from guards.shared.durations import format_duration

ROUTINE_WAIT_KEY = "routine"
"""The deduplication key that all routine delays of a rollout share, so that together they cause only one notification.

A delay is routine in three cases: a hook has not finished, a health check has no result yet, or a health check passes
but its `stableFor` period is not over.
"""


def checks_for_pools(poll: Poll, pool_keys: Collection[str]) -> list[Check]:
    """Return the health checks that apply to any of these pools. A check for an unknown pool applies to all."""
    checks = poll.parameters.checks
    if not checks:
        return []
    known_pools = {pool_key_of(pool) for pool in poll.snapshot.pools}
    other_pools = known_pools.difference(pool_keys)
    return [check for check in checks if check.pool not in other_pools]


def longest_stable_for(poll: Poll, pool: Pool) -> timedelta:
    """Return the longest `stableFor` among the pool's health checks.

    After a Workflow step starts, it must see the checks pass for that long before it may permit a removal in the pool.
    """
    checks = checks_for_pools(poll, [pool_key_of(pool)])
    seconds = max((check.stable_seconds for check in checks), default=0)
    return timedelta(seconds=seconds)


def find_check_wait(poll: Poll, check: Check, after: datetime | None, occasion: str) -> Wait | None:
    """Return the reason to wait for this health check, or None if it has passed for its whole `stableFor` period.

    If `after` is given, only the time after it counts towards that period.

    `occasion` names the removal or replacement that waits. It becomes part of the key of a failing check's wait, which
    is used to avoid duplicate notifications.
    """
    reading = poll.snapshot.check_readings.get(check)
    subject = f"check {check}"
    if reading is None:
        return Wait("check", f"{subject} has not been evaluated yet", key=ROUTINE_WAIT_KEY, awaited_description=subject)

    failure_key = f"{check.key} {occasion}"
    if reading.passing_since is None:
        reason = f"{subject} does not pass"
        return Wait(
            "check",
            reason,
            detail=reading.seen,
            key=failure_key,
            is_failed_read=reading.is_failed_read,
            awaited_description=subject,
        )
    if not reading.is_fresh(poll.now):
        return Wait("check", f"{subject} has no current result", key=failure_key, awaited_description=subject)

    stable_for = timedelta(seconds=check.stable_seconds)
    # The decision uses the pod's clock. The message shows the time on the API server's clock.
    since = reading.passing_since
    since_on_server = since + reading.server_ahead
    if after:
        since = max(since, poll.now - timestamp_age(after, poll))
        since_on_server = max(since_on_server, after)
    if reading.started_at >= since + stable_for:
        return None
    reason = f"{subject} passes, and must do so for {format_duration(stable_for)}"
    stable_at = since_on_server + stable_for
    return Wait(
        "check", reason, detail=reading.seen, until=stable_at, key=ROUTINE_WAIT_KEY, awaited_description=subject
    )


def failing_checks(poll: Poll, machine: Machine) -> list[Check]:
    """Return the health checks of the machine's pool that fail, or whose result is out of date."""
    checks = checks_for_pools(poll, [pool_key(machine.scope, machine.pool)])
    waits = {check: find_check_wait(poll, check, after=None, occasion="") for check in checks}
    return [check for check, wait in waits.items() if wait and is_failing_check(wait)]


def is_routine_wait(wait: Wait) -> bool:
    """Return whether the wait is part of every replacement, such as a running hook, and shows no fault."""
    return wait.key == ROUTINE_WAIT_KEY


def is_check_wait(wait: Wait) -> bool:
    """Return whether the wait is for a health check or a comparison of workloads. Only a running pod evaluates them."""
    return wait.rule in ("check", "workload")


def is_failing_check(wait: Wait) -> bool:
    """Return whether the wait is for a health check or a comparison that fails or has no current result."""
    return is_check_wait(wait) and not is_routine_wait(wait)
