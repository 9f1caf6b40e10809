"""Report whether a rollout would end before the maintenance window closes and the user's certificate expires."""

from collections.abc import Iterator
from datetime import UTC, timedelta
from zoneinfo import ZoneInfoNotFoundError

from guards.core.explain.back_off import expected_back_off
from guards.shared.window_parsing import parse_windows
from guards.shared.windows import upcoming_occurrences
from workflows.live.gate import are_all_pools_gated
from workflows.live.insight import Insight, Level
from workflows.live.output.screen import format_rough_duration
from workflows.live.progress import estimate_time_left
from workflows.plan.pending_pools import has_outdated_pools, pools_needing_permits
from workflows.plan.preview import RunPreview

ASSUMED_ROLLOUT_DURATION = timedelta(days=1)
"""How long the user's client certificate must remain valid if the rollout's duration cannot be estimated."""


def window_notices(preview: RunPreview) -> Iterator[Insight]:
    """Report whether the rollout fits into the current or next maintenance window."""
    poll = preview.poll
    windows = parse_windows(poll.parameters.windows)
    if not windows or not has_outdated_pools(poll):
        return

    now = poll.snapshot.server_time
    try:
        begin, end = upcoming_occurrences(windows, now)[0]
    except ZoneInfoNotFoundError:
        text = f"windows: {poll.parameters.windows}: not checked, a time zone is unknown here"
        yield Insight(level=Level.WARNING, rule="window", what=text)
        return

    estimate = estimate_time_left(poll, preview.situation.pool_timings)
    open_for = end - max(begin, now).astimezone(UTC)
    back_offs = [expected_back_off(poll, pool) for pool in pools_needing_permits(poll)]
    retry_delays = sum(back_offs, timedelta(0))
    window = f"the maintenance window {begin:%a %d %b %H:%M} – {end:%a %H:%M %Z}"

    if estimate is None:
        yield Insight(level=Level.INFO, what=f"The rollout may not fit in {window}: no estimate yet")
    elif estimate.remaining + retry_delays <= open_for:
        yield Insight(level=Level.INFO, what=f"The rollout fits in {window}")
    else:
        text = f"The rollout does not fit in {window}, which is open for {format_rough_duration(open_for)}"
        if are_all_pools_gated(poll.snapshot):
            yield Insight(level=Level.INFO, what=text, impact="The run continues in the next window.")
        else:
            impact = "It continues after the window closes. Change one pool at a time."
            yield Insight(level=Level.WARNING, what=text, impact=impact)


def credential_notices(preview: RunPreview) -> Iterator[Insight]:
    """Warn if the caller's client certificate expires before the rollout ends.

    It is needed to watch or pause the run.
    """
    estimate = estimate_time_left(preview.poll, preview.situation.pool_timings)
    duration = estimate.remaining if estimate else ASSUMED_ROLLOUT_DURATION
    needed_until = preview.poll.snapshot.server_time + duration
    expiry = preview.credential_expires_at
    if expiry is not None and expiry < needed_until:
        yield Insight(
            level=Level.WARNING,
            what=f"Your client certificate expires at {expiry:%Y-%m-%d %H:%M} UTC",
            impact="After that you can neither watch nor pause the rollout.",
        )
