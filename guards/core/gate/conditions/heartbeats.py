"""Wait until every Node that Cluster API reports as Ready has a fresh heartbeat.

A Machine stays Ready for a while after its host has died, and indefinitely if Cluster API's controller has stalled. If
the cluster is connected (`capi-rollout connect`), a run therefore also reads the Node Leases. A heartbeat is a
kubelet's renewal of its Lease.

A missing heartbeat only causes a wait. A machine counts as down or broken only once Cluster API reports it.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.checks import ROUTINE
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.roster import is_departing
from guards.core.heartbeats import Heartbeats, Pulse
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_in_update, is_ready
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.core.wording import few
from guards.shared.remedies import Remedy, Risk, Step, new_run, safe

# The keys of the waits that concern no single Node.
DISCONNECTED = "disconnected"
UNREADABLE = "unreadable"

_CAUSES = {Pulse.STALE: "has stopped renewing its Lease", Pulse.MISSING: "has no Lease"}


def note_connection(poll: Poll) -> RunState:
    """Record that the cluster is connected, so that a lost Secret cannot turn the rule off for this run."""
    return replace(poll.run_state, connected=True) if poll.snapshot.heartbeats else poll.run_state


def heartbeats(poll: Poll, _pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Delay the removal of machines that may hold data.

    A machine that goes alone needs no heartbeat of its own, unless it may hold a last copy.
    """
    if removal.loss is not Loss.NOTHING:
        exempt = len(removal.machines) == 1 and removal.machines[0] not in recorded_last_copies(poll)
        yield from _waits(poll, removal.machines[0] if exempt else None)


def heartbeats_to_succeed(poll: Poll) -> tuple[Wait, ...]:
    """Return the waits for heartbeats that keep a step from succeeding. A repair run claims no healthy cluster."""
    if poll.parameters.repair:
        return ()
    if poll.run_state.observes:
        return tuple(wait for wait in poll.run_state.waits if wait.rule == "heartbeat" and not wait.before)
    return tuple(_waits(poll, None))


def missing_heartbeats(poll: Poll) -> Iterator[Wait]:
    """Yield a wait unless every Ready Node that stays has a fresh heartbeat."""
    return _waits(poll, None)


def is_silent(poll: Poll) -> bool:
    """Return whether a stale, missing or unreadable Node Lease keeps the step from succeeding."""
    return any(map(lacks_heartbeat, heartbeats_to_succeed(poll)))


def lacks_heartbeat(wait: Wait) -> bool:
    """Return whether the wait is for a stale, missing or unreadable Lease, rather than for the next renewal."""
    return wait.rule == "heartbeat" and wait.key != ROUTINE


def _waits(poll: Poll, going: Machine | None) -> Iterator[Wait]:
    """Yield at most one wait for the heartbeats of the Ready Nodes. The machine `going` needs no heartbeat."""
    leases = poll.snapshot.heartbeats
    if leases is None:
        if poll.run_state.connected:
            yield _wait_for_connection(poll)
        return
    if leases.error or leases.is_outdated(poll.now):
        reason = f"the Node Leases cannot be read ({leases.error or 'no current result'})"
        restore = safe("restore the workload cluster's API, or renew the access", commands.cli(poll, "connect"))
        yield Wait("heartbeat", reason, key=UNREADABLE, remedies=(restore, _ignore_heartbeats(poll)))
        return
    needed = [machine for machine in poll.snapshot.machines if machine is not going and _is_relied_on(machine, poll)]
    silent = [machine for machine in needed if leases.pulse(machine.node) in _CAUSES]
    if silent:
        yield _wait_for_silent_nodes(poll, leases, silent)
    elif any(leases.pulse(machine.node) is Pulse.AWAITED for machine in needed):
        yield Wait("heartbeat", "waiting for a heartbeat of every Node", key=ROUTINE)


def _wait_for_connection(poll: Poll) -> Wait:
    stop = Step("to roll without heartbeats, stop the run", commands.cli(poll, "stop"))
    remedies = (
        safe("connect the cluster again", commands.cli(poll, "connect")),
        new_run(commands.submit(poll), stop, loss=Risk.SAFEGUARDS),
    )
    return Wait("heartbeat", "the cluster is no longer connected", key=DISCONNECTED, remedies=remedies)


def _wait_for_silent_nodes(poll: Poll, leases: Heartbeats, silent: list[Machine]) -> Wait:
    causes = []
    for machine in silent:
        cause = _CAUSES[leases.pulse(machine.node)]
        causes.append(f"Node {machine.node} of Machine {machine.name} {cause}")
    remedies = (
        safe(f"check the power, network and kubelet of Node {few(machine.node for machine in silent)}"),
        safe("if the Machine stays Ready, bring Cluster API's controller back", commands.CORE_CONTROLLER),
        _ignore_heartbeats(poll),
    )
    return Wait("heartbeat", f"{few(causes)}, although Cluster API reports Ready", key=silent[0].uid, remedies=remedies)


def _is_relied_on(machine: Machine, poll: Poll) -> bool:
    """Return whether the other rules take the machine's Node for alive. Any other machine uses the budget already."""
    return bool(machine.node) and is_ready(machine) and not (is_departing(machine) or is_in_update(machine, poll))


def _ignore_heartbeats(poll: Poll) -> Remedy:
    """Return the remedy that turns this rule off.

    A later run may then remove a machine while another one is dead.
    """
    return Remedy("let later runs ignore heartbeats", commands.unmark_connected(poll), Risk.DATA)
