"""The backstop's reminder of an override that never expires, and that therefore also admits later commits."""

from datetime import timedelta

from guards.core.advice.reports.gate_summary import override_finding
from guards.core.gate.machines.accounting import active_overrides
from guards.core.permits import DEFAULT_OVERRIDE_LIFETIME, Override
from guards.core.poll import Poll
from guards.core.requests.reminders import BackstopNotice


def endless_override_notice(poll: Poll) -> BackstopNotice | None:
    """Return a reminder of the overrides without an end that are older than an ordinary one can get, or None.

    A person has chosen this state, so it pages nobody.
    """
    endless = [override for override in active_overrides(poll.snapshot) if override.expires_at is None]
    overdue = [override for override in endless if _age(override, poll) >= DEFAULT_OVERRIDE_LIFETIME]
    if not overdue:
        return None

    findings = tuple(override_finding(poll, override) for override in overdue)
    return BackstopNotice("override", findings, is_deliberate=True, repeats_daily=True)


def _age(override: Override, poll: Poll) -> timedelta:
    """Return the override's age. One that was written by hand may have no time, and then counts as old."""
    return poll.snapshot.server_time - override.created_at if override.created_at else timedelta.max
