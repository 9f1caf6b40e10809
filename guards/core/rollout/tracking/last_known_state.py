"""Record outages of the workload cluster's API, and what was last known about each machine.

The budget falls back on these records while a machine's status is stale. At each poll, `advance` calls the three
`note_*` functions in the order in which they appear here.

`last_known_ready_by_uid` is lost when the pod restarts. A new pod uses `unavailable_uids` and `last_reachable_at`.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine
from guards.core.observations import extend_streak
from guards.core.poll import (
    Poll,
    find_available_uids,
    find_unavailable_machines,
    is_available,
    is_ready,
    is_recently_created,
    is_state_unknown,
)
from guards.core.rollout.tracking.connectivity import (
    counts_as_available,
    counts_as_ready,
    is_cluster_unreachable,
)
from guards.core.rollout.tracking.outage_attribution import was_last_seen_available
from guards.core.run_state import RunState
from guards.parameters import SCOPES

RECOVERY_PERIOD = timedelta(seconds=60)
"""How long the workload cluster must be reachable again before an outage counts as over.

The delay is needed because Cluster API refreshes the status of its Machines one by one.
"""


def note_stale_machines(poll: Poll) -> RunState:
    """Record since when each machine's status has been stale."""
    stale_since = {}
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.is_status_stale:
            stale_since[machine.uid] = poll.run_state.stale_since.get(machine.uid, poll.now)
    return replace(poll.run_state, stale_since=stale_since)


def note_outage(poll: Poll) -> RunState:
    """Return the run state, updated with the start or end of a workload cluster outage.

    An outage ends only once the cluster has been reachable without interruption for a minute (`RECOVERY_PERIOD`).
    """
    run_state = poll.run_state
    now = poll.now
    if is_cluster_unreachable(poll.snapshot):
        return replace(run_state, outage_since=run_state.outage_since or now, reachable_streak=None)
    if run_state.outage_since is None:
        return run_state

    reachable_polls = extend_streak(run_state.reachable_streak, now)
    if now - reachable_polls.since >= RECOVERY_PERIOD:
        return replace(run_state, outage_since=None, reachable_streak=reachable_polls)
    return replace(run_state, reachable_streak=reachable_polls)


def note_last_known_state(poll: Poll) -> RunState:
    """Return the run state, updated with each machine's last known readiness and availability.

    Call this after `note_outage`, which records whether the workload cluster is reachable.
    """
    run_state = poll.run_state
    not_available = find_unavailable_machines(poll.snapshot)
    scopes = [scope for scope in SCOPES if poll.parameters.covers(scope) or poll.snapshot.pools_in_scope(scope)]
    watched_machines = [machine for machine in not_available if machine.scope in scopes]

    readiness = dict.fromkeys(find_available_uids(poll.snapshot), True)
    readiness.update(_last_known_readiness(not_available, poll))
    down_uids = {machine.uid for machine in watched_machines if not _is_or_was_available(machine, poll)}

    if run_state.outage_since is None:
        run_state = replace(run_state, last_reachable_at=poll.snapshot.server_time)
    return replace(run_state, last_known_ready_by_uid=readiness, unavailable_uids=frozenset(down_uids))


def _last_known_readiness(machines: Iterable[Machine], poll: Poll) -> Iterator[tuple[str, bool]]:
    """Yield each machine's UID and last known Ready value.

    If a machine's status stays out of date while the workload cluster is reachable, the value becomes False. A later
    outage of the cluster does not reset it.
    """
    run_state = poll.run_state
    for machine in machines:
        if not is_state_unknown(machine):
            yield machine.uid, is_ready(machine)
        elif run_state.outage_since is None:
            yield machine.uid, counts_as_ready(machine, poll)
        elif machine.uid in run_state.last_known_ready_by_uid:
            yield machine.uid, run_state.last_known_ready_by_uid[machine.uid]
        elif _may_have_come_up_between_pods(machine, poll):
            yield machine.uid, True


def _may_have_come_up_between_pods(machine: Machine, poll: Poll) -> bool:
    """Return whether a new machine that has a Node may have become Ready while no pod of the run was watching.

    This can be true only at the first poll after a step's pod starts.
    """
    run_state = poll.run_state
    milestone = poll.run_state.milestones.get(machine.uid)
    was_ready = milestone is not None and milestone.was_ready
    starting = bool(machine.node_name) and is_recently_created(machine, poll) and not was_ready
    is_first_poll = run_state.last_polled_at is None
    return starting and is_first_poll and not run_state.has_lost_state


def _is_or_was_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, or was last known to be if its state is hidden."""
    if not is_state_unknown(machine):
        return is_available(machine)
    if poll.run_state.outage_since is None:
        return counts_as_available(machine, poll)
    return was_last_seen_available(machine, poll.run_state)
