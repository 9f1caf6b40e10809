"""Warn about maintenance windows that may close before a controller uses its permit.

Between windows, the gate rejects the controller's removals, so it may still be backing off when the next one opens.
"""

from collections.abc import Iterator

from guards.core.explain.retries import expected_back_off
from guards.core.gate.conditions.permit_periods import (
    health_check_warm_up,
    longest_window,
    next_permit_period,
    required_window_time,
)
from guards.core.gate.conditions.windows import LENGTHEN_WINDOWS_REMEDY, describe_required_time
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.durations import format_duration


def short_window_findings(poll: Poll, pool: Pool) -> Iterator[Finding]:
    """Warn if the maintenance windows are too short for the controller's retry back-off plus one replacement.

    Every window could then pass without a machine being replaced.
    """
    delay = expected_back_off(poll, pool)
    if not next_permit_period(poll, pool):
        return

    needed_time = health_check_warm_up(poll, pool) + required_window_time(poll, pool) + delay
    if longest_window(poll) < needed_time:
        text = (
            f"every maintenance window may pass without a replacement: {describe_required_time(poll, pool)}, "
            f"and the controller may back off for {format_duration(delay)} first"
        )
        yield Finding("window", text, subject=pool.reference, remedies=(LENGTHEN_WINDOWS_REMEDY,))
