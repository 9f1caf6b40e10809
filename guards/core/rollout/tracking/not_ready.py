"""Remember which machines were down before the run, and since when each machine has been down."""

from dataclasses import replace

from guards.core.gate.machines.order import exclude_deleting
from guards.core.poll import Poll, find_unavailable_machines, is_ready, is_state_unknown, may_be_starting
from guards.core.rollout.tracking.connectivity import (
    is_cluster_unreachable,
)
from guards.core.run_state import RunState


def note_initially_down(poll: Poll) -> RunState:
    """Record which machines were already down when the run could first reach the workload cluster."""
    # `last_reachable_at` is None until a poll has reached the workload cluster.
    if poll.run_state.connectivity.last_reachable_at is not None or is_cluster_unreachable(poll.snapshot):
        return poll.run_state

    down_uids = set()
    for machine in exclude_deleting(poll.snapshot.machines):
        if not is_ready(machine) and not may_be_starting(machine, poll):
            down_uids.add(machine.uid)
    return replace(poll.run_state, failures=replace(poll.run_state.failures, initially_down_uids=frozenset(down_uids)))


def note_down_since(poll: Poll) -> RunState:
    """Record since when each machine has not been Ready. One whose state is unknown keeps its previous time."""
    previous_down_since = poll.run_state.failures.down_since
    down_since = {}
    unknown_down_since = {}
    for machine in find_unavailable_machines(poll.snapshot):
        if is_state_unknown(machine):
            if machine.uid in previous_down_since:
                unknown_down_since[machine.uid] = previous_down_since[machine.uid]
        elif not is_ready(machine):
            down_since[machine.uid] = previous_down_since.get(machine.uid, poll.now)

    # Whether a machine answers the Talos API matters only while it is down.
    failures = poll.run_state.failures
    talos_outages = {uid: since for uid, since in failures.talos_unreachable_since.items() if uid in down_since}
    failures = replace(failures, down_since=down_since | unknown_down_since, talos_unreachable_since=talos_outages)
    return replace(poll.run_state, failures=failures)
