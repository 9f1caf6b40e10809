"""Choose when a supervising step polls next, so that it does not sleep through a deadline."""

from datetime import timedelta

from guards.core.gate.machines.tracking import SUCCESSOR_POLL_INTERVAL
from guards.core.gate.plan import plan
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.replacements.running_hooks import rounds_in_hook_stage
from guards.core.gate.transitions import time_until_next_deadline
from guards.core.poll import Poll, timestamp_age
from guards.core.rollout.rules.budget import SUSTAINED_VIOLATIONS
from guards.core.rollout.rules.counts import count_watched_budgets, handover_ends_in
from guards.core.rollout.rules.deadlock import STEP_IS_IDLE
from guards.core.rollout.tracking.attention import time_to_next_reminder
from guards.core.rollout.tracking.completion import ROLLOUT_COMPLETE
from guards.core.rollout.tracking.preparations import preparation_poll_interval
from guards.parameters import Scope

_REMEDIATION_POLL_INTERVAL = timedelta(minutes=1)
"""The longest interval between polls while remediation is enabled.

A decision to reboot or delete a machine depends on how its state changed over time, so the run must observe it without
long gaps.
"""

_MIN_HOOK_POLL_INTERVAL = timedelta(seconds=3)

MIN_POLL_DELAY = timedelta(seconds=1)  # keeps a deadline that has already passed from causing a busy loop

SUSTAINED_CONDITIONS = (*SUSTAINED_VIOLATIONS, ROLLOUT_COMPLETE, STEP_IS_IDLE)
"""The conclusions, such as "the rollout is complete", that count only after several polls in a row.

The step polls more often while it is confirming one of them.
"""


def next_poll_delay(poll: Poll, scope: Scope) -> timedelta:
    """Return the time until the next poll: `pollInterval`, or less if a rule has an earlier deadline."""
    candidates = [
        poll.parameters.poll_interval,
        _hook_poll_interval(poll),
        max(time_to_next_reminder(poll), MIN_POLL_DELAY),
    ]
    if poll.parameters.max_remediations:
        candidates.append(_REMEDIATION_POLL_INTERVAL)
    # A new Machine counts as free of data only while the polls confirm that it has never been Ready.
    if poll.run_state.nodes.never_ready_confirmed_at:
        candidates.append(SUCCESSOR_POLL_INTERVAL)
    if plan(poll) or open_replacements(poll):
        candidates.append(time_until_next_deadline(poll))

    for wait in poll.run_state.waiting.waits:
        if wait.until:
            candidates.append(max(wait.until - poll.snapshot.server_time, MIN_POLL_DELAY))

    for condition in SUSTAINED_CONDITIONS:
        if condition.is_being_confirmed(poll, scope):
            candidates.append(condition.min_duration / condition.min_polls)

    # In a handover, one control-plane machine starts while the next is deleted. That is tolerated for a limited time.
    for counts in count_watched_budgets(poll):
        time_left = handover_ends_in(counts, poll)
        if time_left is not None:
            candidates.append(max(time_left, MIN_POLL_DELAY))
    return min(candidates)


def _hook_poll_interval(poll: Poll) -> timedelta:
    """Return how soon to reread the Workflow, in case no watch event signals the end of a hook."""
    intervals = [preparation_poll_interval(poll)]
    for round_ in rounds_in_hook_stage(poll):
        if round_.stage_started_at:
            # Back off for slow hooks: noticing their end late adds at most a quarter to their duration.
            running_time = timestamp_age(round_.stage_started_at, poll)
            intervals.append(max(running_time / 4, _MIN_HOOK_POLL_INTERVAL))
    return min(intervals)
