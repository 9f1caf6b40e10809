"""Wait until every Node that Cluster API reports as Ready has a fresh heartbeat.

A Machine stays Ready for a while after its host has died, and indefinitely if Cluster API's controller has stalled. If
the cluster is connected (`capi-rollout connect`), a run therefore also reads the Node Leases. A heartbeat is a
kubelet's renewal of its Lease.

A missing heartbeat only causes a wait. A machine counts as down or broken only once Cluster API reports it.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY, is_routine_wait
from guards.core.heartbeats import Heartbeats, HeartbeatStatus
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_in_update, is_ready
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import Remedy, Risk, new_run_remedy, safe_remedy

# The keys of the waits that concern no single Node.
_DISCONNECTED_KEY = "disconnected"
_UNREADABLE_KEY = "unreadable"

_FAILURE_TEXTS = {HeartbeatStatus.STALE: "has stopped renewing its Lease", HeartbeatStatus.MISSING: "has no Lease"}


def record_connection(poll: Poll) -> RunState:
    """Record that the cluster is connected, so that a lost Secret cannot turn the rule off for this run."""
    if not poll.snapshot.heartbeats:
        return poll.run_state
    return replace(poll.run_state, nodes=replace(poll.run_state.nodes, was_cluster_connected=True))


def heartbeat_waits(poll: Poll, _pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Delay the removal of machines that may hold data until the Ready Nodes have fresh heartbeats.

    A machine that is removed alone needs no heartbeat itself, unless it may hold the last copy of some data.
    """
    if removal.loss is Loss.NOTHING:
        return

    exempt = None
    if len(removal.machines) == 1 and removal.machines[0] not in recorded_last_copies(poll):
        exempt = removal.machines[0]
    yield from _check_heartbeats(poll, exempt)


def final_heartbeat_waits(poll: Poll) -> tuple[Wait, ...]:
    """Return the waits for heartbeats that keep a step from succeeding.

    A repair run has none, because its success does not mean that the whole cluster is healthy.
    """
    if poll.is_repairing:
        return ()
    if poll.run_state.is_read_only:  # a read-only CLI command repeats what the run has stored
        # A stored wait names the machines whose removal it delays. One without names delays the step's end.
        final_waits = [wait for wait in poll.run_state.waiting.waits if not wait.delayed_machines_text]
        return tuple(wait for wait in final_waits if wait.rule == "heartbeat")
    return tuple(_check_heartbeats(poll, exempt=None))


def cluster_heartbeat_waits(poll: Poll) -> Iterator[Wait]:
    """Yield a wait unless every Ready Node has a fresh heartbeat, except those that are leaving or updating."""
    return _check_heartbeats(poll, exempt=None)


def is_blocked_by_heartbeats(poll: Poll) -> bool:
    """Return whether a stale, missing or unreadable Node Lease keeps the step from succeeding."""
    return any(map(is_heartbeat_failure, final_heartbeat_waits(poll)))


def is_heartbeat_failure(wait: Wait) -> bool:
    """Return whether the wait is for a stale, missing or unreadable Lease, rather than for the next renewal."""
    return wait.rule == "heartbeat" and not is_routine_wait(wait)


def _check_heartbeats(poll: Poll, exempt: Machine | None) -> Iterator[Wait]:
    """Yield at most one wait for the heartbeats of the Ready Nodes. The machine `exempt` needs no heartbeat."""
    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None:
        if poll.run_state.nodes.was_cluster_connected:
            yield _disconnected_wait(poll)
        return
    if heartbeats.error or heartbeats.is_outdated(poll.now):
        yield _unreadable_leases_wait(poll, heartbeats)
        return

    other_machines = [machine for machine in poll.snapshot.machines if machine is not exempt]
    ready_machines = [machine for machine in other_machines if _needs_heartbeat(machine, poll)]
    silent_machines = [
        machine for machine in ready_machines if heartbeats.status_of(machine.node_name) in _FAILURE_TEXTS
    ]
    if silent_machines:
        yield _silent_nodes_wait(poll, heartbeats, silent_machines)
    elif any(heartbeats.status_of(machine.node_name) is HeartbeatStatus.AWAITED for machine in ready_machines):
        yield Wait("heartbeat", "waiting for a heartbeat of every Node", key=ROUTINE_WAIT_KEY)


def _unreadable_leases_wait(poll: Poll, heartbeats: Heartbeats) -> Wait:
    cause = heartbeats.error or "no current result"
    remedies = (
        safe_remedy("restore the workload cluster's API, or renew the access", commands.cli(poll, "connect")),
        _ignore_heartbeats_remedy(poll),
    )
    return Wait(
        "heartbeat",
        f"the Node Leases cannot be read ({cause})",
        key=_UNREADABLE_KEY,
        remedies=remedies,
        is_failed_read=True,
    )


def _disconnected_wait(poll: Poll) -> Wait:
    stop = commands.stop_step(poll, "to roll without heartbeats, stop the run")
    remedies = (
        safe_remedy("connect the cluster again", commands.cli(poll, "connect")),
        new_run_remedy(commands.submit(poll), stop, loss=Risk.SAFEGUARDS),
    )
    return Wait("heartbeat", "the cluster is no longer connected", key=_DISCONNECTED_KEY, remedies=remedies)


def _silent_nodes_wait(poll: Poll, heartbeats: Heartbeats, machines: list[Machine]) -> Wait:
    causes = []
    for machine in machines:
        cause = _FAILURE_TEXTS[heartbeats.status_of(machine.node_name)]
        causes.append(f"Node {machine.node_name} of Machine {machine.name} {cause}")

    nodes = join_truncated(machine.node_name for machine in machines)
    remedies = (
        safe_remedy(f"check the power, network and kubelet of Node {nodes}"),
        safe_remedy("if the Machine stays Ready, bring Cluster API's controller back", commands.GET_CORE_CONTROLLER),
        _ignore_heartbeats_remedy(poll),
    )
    reason = f"{join_truncated(causes)}, although Cluster API reports Ready"
    return Wait("heartbeat", reason, key=machines[0].uid, remedies=remedies)


def _needs_heartbeat(machine: Machine, poll: Poll) -> bool:
    """Return whether the other rules assume that the machine's Node is alive.

    A machine that is down, leaving or updating already counts against the budget.
    """
    if not machine.node_name or not is_ready(machine):
        return False
    return not (is_departing(machine) or is_in_update(machine, poll))


def _ignore_heartbeats_remedy(poll: Poll) -> Remedy:
    """Return the remedy that turns this rule off.

    A later run may then remove a machine while another one is dead.
    """
    return Remedy("let later runs ignore heartbeats", commands.unmark_connected(poll), Risk.DATA)
