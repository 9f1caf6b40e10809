"""Maintenance windows: a permit exists only while its replacement would finish inside one."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfoNotFoundError

from guards.core.gate import commands
from guards.core.gate.accounting import GRACE
from guards.core.gate.checks import longest_stable_for
from guards.core.gate.removals import Removal
from guards.core.gate.replacement_times import estimate
from guards.core.gate.retries import back_off
from guards.core.look import Look
from guards.core.model import Pool
from guards.core.verdict import Finding, Wait
from guards.durations import format_duration
from guards.naming import lease_name
from guards.windows import Opening, openings, parse_windows

RESUMING = timedelta(minutes=2)
"""The time from the end of a suspension until the step's pod first evaluates the checks."""


def needed(look: Look, pool: Pool) -> timedelta:
    """Return how long before the end of a window the pool's permit is revoked. It stays usable for the grace period."""
    return estimate(look, pool).time + GRACE


def _checking(look: Look, pool: Pool) -> timedelta:
    """Return how much of a window the health checks use up: `stableFor` starts again after a suspension."""
    stable_for = longest_stable_for(look, pool)
    return stable_for and stable_for + RESUMING


def _openings(look: Look) -> list[Opening]:
    """Return the current and upcoming maintenance windows. Empty if their time zone is unknown."""
    try:
        return openings(parse_windows(look.parameters.windows), look.snapshot.server_time)
    except ZoneInfoNotFoundError:
        return []


def _next_usable(look: Look, pool: Pool) -> tuple[datetime, datetime] | None:
    """Return the first and the last instant of the next period in which the pool may have a permit."""
    if not look.parameters.windows:
        return None
    now, time, checking = look.snapshot.server_time, needed(look, pool), _checking(look, pool)
    periods = ((begin.astimezone(UTC), end.astimezone(UTC) - time) for begin, end in look.once(_openings))
    return next(((first, last) for first, last in periods if max(first + checking, now) < last), None)


def _longest(look: Look) -> timedelta:
    return max(end.astimezone(UTC) - begin for begin, end in look.once(_openings))


def _described(look: Look, pool: Pool) -> str:
    text = f"a replacement needs {format_duration(needed(look, pool))}, from {estimate(look, pool).source}"
    checking = _checking(look, pool)
    return f"{text}, after {format_duration(checking)} to resume and pass `stableFor`" if checking else text


def window(look: Look, pool: Pool, _removal: Removal) -> Iterator[Wait]:
    """Yield a wait until the next maintenance window that is long enough for a replacement."""
    now = look.snapshot.server_time
    if (usable := _next_usable(look, pool)) is None or usable[0] <= now:
        return
    seen = f"windows: {look.parameters.windows}; {_described(look, pool)}"
    yield Wait("window", "waiting for a maintenance window", seen, usable[0], suspends=True, key=f"{usable[0]:%FT%R}")


def no_window(look: Look, pool: Pool) -> Iterator[Finding]:
    """Yield a finding if no maintenance window is long enough for a replacement, or their time zone is unknown."""
    if not look.parameters.windows or _next_usable(look, pool):
        return
    if not look.once(_openings):
        zones = ", ".join(sorted({each.zone for each in parse_windows(look.parameters.windows)}))
        yield Finding(
            "no-window", f"a time zone of the maintenance windows ({zones}) is unknown; add tzdata to the image"
        )
        return
    text = f"{_described(look, pool)}, but the longest maintenance window lasts {format_duration(_longest(look))}"
    text += "; lengthen `windows` in rollout.yaml"
    if estimate(look, pool).measured:
        forget = f"annotate lease {lease_name(look.snapshot.cluster.name)} capi-rollout/progress- capi-rollout/pace-"
        text += f", or discard the history: {commands.kubectl(look, forget)}"
    yield Finding("no-window", text)


def too_short_for_back_off(look: Look, pool: Pool) -> Iterator[Finding]:
    """Yield a warning if every window may pass before the controller uses its permit."""
    delay = back_off(look, pool)
    if _next_usable(look, pool) and _longest(look) < _checking(look, pool) + needed(look, pool) + delay:
        text = (
            f"every maintenance window may pass without a replacement: {_described(look, pool)}, and the controller "
            f"may back off for {format_duration(delay)} first; lengthen `windows` in rollout.yaml"
        )
        yield Finding("window", text, str(pool))


def until_revocation(look: Look, pool: Pool) -> timedelta:
    """Return the time until the pool's permit must be revoked."""
    usable = _next_usable(look, pool)
    return usable[1] - look.snapshot.server_time if usable else timedelta.max
