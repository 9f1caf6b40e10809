"""The rules that forbid rebooting or deleting a stuck machine while the rest of the cluster is changing or unhealthy.

The machine's peers must all be up. These are the other control-plane machines, and also the workers if the stuck
machine is a worker or both share one unavailability budget.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.in_place_updates import is_settling_after_update
from guards.core.model import Ready
from guards.core.poll import is_available, is_past_min_ready
from guards.core.remediation.case import RemediationCase
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names, names_with_verb, with_causes
from guards.shared.durations import format_duration

STEADY_POLLS = 3
"""How many polls in a row must have seen neither an outage nor a clock jump."""
STEADY_PERIOD = timedelta(seconds=60)
"""How long the API servers must have been continuously reachable before a machine may be rebooted or deleted.

The delay is needed because all machines appear to be down right after an outage. The period must also include at least
STEADY_POLLS polls.
"""


def check_cluster_health(case: RemediationCase) -> Iterator[Finding]:
    """Yield the objections that follow from the state of the cluster, as Cluster API reports it."""
    yield from _check_deletions(case)
    yield from _check_updates(case)
    yield from _check_peers_available(case)
    yield from _check_connectivity(case)


def _check_deletions(case: RemediationCase) -> Iterator[Finding]:
    """Forbid the action while any machine is being deleted."""
    deleting = [machine for machine in (*case.peers, case.machine) if machine.deleting_since is not None]
    if deleting:
        stages = "; ".join(f"{machine.name}: {machine.deletion_message or 'just begun'}" for machine in deleting)
        yield Finding("R-deleting", f"a machine is being deleted ({stages}): one at a time")


def _check_updates(case: RemediationCase) -> Iterator[Finding]:
    """Forbid the action until every in-place update has finished and settled."""
    machines = (*case.peers, case.machine)
    updating = [machine for machine in machines if machine.in_place_update_message]
    if updating:
        stages = "; ".join(f"{machine.name}: {machine.in_place_update_message}" for machine in updating)
        yield Finding("R-updating", f"a machine is being updated in place ({stages}): it must not be interrupted")

    settling = [machine for machine in machines if is_settling_after_update(machine, case.poll)]
    if settling:
        yield Finding("R-updating", f"{join_machine_names(settling)} has not settled after an in-place update")


def _check_peers_available(case: RemediationCase) -> Iterator[Finding]:
    """Forbid the action if another machine is missing, unavailable or in an unknown state."""
    staying = [peer for peer in case.peers if peer.deleting_since is None]  # `_check_deletions` reports the others
    down = [peer for peer in staying if not (is_available(peer) and is_past_min_ready(peer))]
    if down:
        yield Finding("R-others", with_causes(f"{names_with_verb(down)} not confirmed available", down))
    machine_count = len(case.peers) + 1
    if machine_count != case.replicas:
        yield Finding("R-others", f"there are {machine_count} machines for {case.replicas} replicas")


def _check_connectivity(case: RemediationCase) -> Iterator[Finding]:
    """Forbid the action during and just after an outage, when a healthy machine can appear to be down."""
    cluster = case.poll.snapshot.cluster
    steady_polls = case.poll.run_state.steady_poll_streak
    status = cluster.remote_connection_status
    if status is not Ready.TRUE:
        reason = cluster.remote_connection_message or "no such condition"
        yield Finding("R-sight", f"RemoteConnectionProbe is {status} ({reason}), must be True")
    if steady_polls is None or not steady_polls.has_lasted(case.poll.now, STEADY_POLLS, STEADY_PERIOD):
        text = f"connectivity and clocks have been stable for less than {format_duration(STEADY_PERIOD)}"
        yield Finding("R-sight", text)
