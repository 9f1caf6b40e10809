"""Count for how many polls in a row something has been true.

A single poll can catch the cluster between two states, so some rules act only on a streak of polls.
"""

from datetime import timedelta

from guards.core.observations import PollStreak, extend_streak
from guards.core.poll import Poll
from guards.core.rollout.poll_delay import SUSTAINED_CONDITIONS
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable

MAX_STEADY_GAP = timedelta(minutes=2)
"""The longest gap between two polls that counts as continuous.

A longer one means that an API server was unreachable.
"""


def with_streaks(poll: Poll) -> Poll:
    """Extend the streaks that this poll continues, and forget those that it breaks."""
    return poll.with_run_state(condition_streaks=_condition_streaks(poll), steady_poll_streak=_steady_poll_streak(poll))


def _condition_streaks(poll: Poll) -> dict[tuple[str, str], PollStreak]:
    """Return the streak of each condition that holds now, by its name and group, such as ("idle", "workers")."""
    streaks = {}
    for condition in SUSTAINED_CONDITIONS:
        for group in condition.find_groups(poll):
            key = (condition.name, group)
            streaks[key] = extend_streak(poll.run_state.condition_streaks.get(key), poll.now)
    return streaks


def _steady_poll_streak(poll: Poll) -> PollStreak | None:
    """Return the streak of polls with a reachable workload cluster and a stable clock. None if this is no such poll."""
    run_state = poll.run_state
    if is_cluster_unreachable(poll.snapshot) or run_state.clock_unstable_since is not None:
        return None

    is_unbroken = run_state.last_polled_at is not None and poll.now - run_state.last_polled_at <= MAX_STEADY_GAP
    previous_streak = run_state.steady_poll_streak if is_unbroken else None
    return extend_streak(previous_streak, poll.now)
