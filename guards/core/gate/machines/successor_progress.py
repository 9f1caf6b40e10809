"""Note in a replacement's record how far its successor has come. `tracking` does this for each record at each poll.

`successor_was_ready` says whether the successor's Node has ever been Ready. If not, it holds no data, and can be
removed without hooks or checks. A wrong "never" could lose data, so whenever the run may have missed a Ready period, it
assumes one.

`available_at` is when the soak time and the checks start to count. It is None while the old Machine still exists (the
record has no `gone_at`), and whenever the successor is not in service, so a successor that fails must soak again.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.machines.health import available_since
from guards.core.gate.machines.roster import PoolMachines, is_in_service
from guards.core.model import Machine, Ready
from guards.core.poll import Poll, is_ready, is_state_unknown
from guards.core.replacements import Replacement
from guards.parameters import required_condition_types
from guards.shared.hooks import Phase, select_hook_names

SUCCESSOR_POLL_INTERVAL = timedelta(seconds=30)
"""How often to poll while a new machine has never been Ready."""
MAX_POLL_GAP = timedelta(seconds=35)
"""The longest tolerated gap between those polls.

After a longer gap, the run can no longer be sure that the machine's Node was never Ready.
"""


def with_successor_progress(
    poll: Poll, group: PoolMachines, record: Replacement, successor: Machine | None
) -> Replacement:
    """Record whether the successor has ever been Ready, and since when it has been available."""
    if successor is None:
        if not record.is_scale_down or record.gone_at is None:
            return replace(record, available_at=None)
        # The waits of a scale-down start when the machine is gone, or when its hooks end.
        available_at = record.available_at or record.gone_at
        return replace(record, available_at=max(record.gone_at, available_at))

    is_replaced = record.gone_at is not None and is_in_service(successor, poll)
    soak_starts_at = _availability_time(poll, group, record, successor) if is_replaced else None
    return replace(_with_readiness(poll, record, successor), available_at=soak_starts_at)


def _with_readiness(poll: Poll, record: Replacement, successor: Machine) -> Replacement:
    """Set `successor_was_ready`, or else keep the evidence that the next poll needs to rule out a Ready period."""
    if record.successor_was_ready or _may_have_been_ready(poll, record, successor):
        return replace(record, successor_was_ready=True, node_ready_transition_at=None)
    if successor.node_name and not is_state_unknown(successor):
        # If the next poll finds the same transition time, the Node cannot have been Ready in between.
        return replace(record, node_ready_transition_at=successor.node_ready_since)
    return record


def _availability_time(poll: Poll, group: PoolMachines, record: Replacement, successor: Machine) -> datetime:
    """Return the time from which the soak time and the checks of an available successor count."""
    reported_at = available_since(successor, group.pool)
    required_conditions = required_condition_types(poll.parameters.required_conditions, record.scope)
    after_hooks = select_hook_names(poll.parameters.hooks, Phase.AFTER_MACHINE, [record.pool_key])

    if record.available_at:
        return max(reported_at, record.available_at)
    if required_conditions or after_hooks:
        # It is unknown when `requiredConditions` were all met or the hooks ended, so use the time of this poll.
        return max(reported_at, poll.snapshot.server_time)
    return reported_at


def _may_have_been_ready(poll: Poll, record: Replacement, successor: Machine) -> bool:
    """Return whether the successor's Node is Ready, or might have been so unnoticed, as while no pod was polling.

    Suppose that the Node was not Ready at the last poll, and is not Ready now. Either of two facts rules out a Ready
    period in between, provided that Cluster API has watched the Node all the time:

    1. The Node's Ready condition has not changed since the last poll, or since just after the Machine was created.
    2. The run saw the Node not Ready at most `MAX_POLL_GAP` ago, and has missed no poll since.

    While the successor's state is unknown, the answer is False. The question is asked again at the next poll.
    """
    if is_ready(successor) or successor.node_ready_status is Ready.TRUE:
        return True
    if not successor.node_name or is_state_unknown(successor):
        return False

    cluster = poll.snapshot.cluster
    connected_at = cluster.remote_connection_since
    reconnected = connected_at is not None and connected_at > successor.created_at
    was_paused = cluster.paused or successor.paused or successor.was_paused
    if reconnected or was_paused:
        return True  # Cluster API has not observed the Node continuously, so its conditions prove nothing

    # Fact 1: the Ready condition has not changed.
    transition_at = successor.node_ready_since
    if transition_at is not None:
        is_unchanged_since_last_poll = transition_at == record.node_ready_transition_at
        is_unchanged_since_creation = transition_at <= successor.created_at + MAX_POLL_GAP
        if is_unchanged_since_last_poll or is_unchanged_since_creation:
            return False

    # Fact 2: the run has polled without a gap.
    confirmed_at = poll.run_state.never_ready_confirmed_at.get(successor.name)
    if poll.snapshot.follows_observation_gap or confirmed_at is None:
        return True
    return poll.now - confirmed_at > MAX_POLL_GAP
