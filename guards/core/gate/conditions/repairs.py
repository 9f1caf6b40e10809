"""The holds of a repair run, which take the place of the budget and of the rollout order.

It removes only machines that were unavailable when it began, one at a time: a control-plane member, then the empty
workers, then the workers that may hold data.
"""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.conditions.data_safety import with_data
from guards.core.gate.conditions.priority import queue
from guards.core.gate.machines.damage import (
    candidates,
    damage,
    doubt,
    down_with_data,
    in_flight,
    last_copies,
    recorded_last_copies,
)
from guards.core.gate.machines.health import is_broken, unchanged_for
from guards.core.gate.machines.order import certainly_first, living
from guards.core.gate.machines.recovery import RECOVERED_AFTER, has_recovered, left_to_recover
from guards.core.gate.machines.removals import Loss, Removal, could_go, is_empty, loss_of
from guards.core.gate.machines.requests import requested
from guards.core.gate.machines.retried import is_named_retry
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, may_be_starting
from guards.core.verdict import Finding, Wait
from guards.core.wording import are, names
from guards.parameters import Scope
from guards.shared.durations import format_duration


def repair_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield why a repair run withholds this permit. The rules `repair` and `delete-machine` need an operator."""
    if not removal.machines:
        return
    yield from _one_at_a_time(poll, pool)
    if pool.scope is Scope.WORKERS:
        yield from _no_successor_before_the_upgrade(poll, pool, removal)
        yield from _not_requested(poll, pool, removal)
    if len(going := with_data(removal)) > 1:
        text = f"Cluster API would remove {names(going)} in one write, and a repair run allows one machine at a time"
        yield Finding("scale-down", text)
    yield from _wrong_machine(poll, pool, removal)
    if pool.scope is Scope.WORKERS and removal.loss is not Loss.NOTHING:
        yield from _others_go_first(poll)


def needs_a_name(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Keep an ordinary run from removing a machine that is down and may hold a last copy, unless it is retried.

    The run ends once the machine has been down for `repairAfter`.
    """
    suspects = last_copies(poll)
    if poll.parameters.repair or not suspects or is_named_retry(poll, pool, removal):
        return
    for machine in could_go(poll, pool, removal):
        if machine.name not in suspects or is_available(machine):
            continue
        ways = commands.repairing(poll, machine), commands.see_explain(poll)
        if is_broken(machine, poll) or unchanged_for(machine, poll) >= poll.parameters.repair_after:
            yield Finding("repair", last_copy(machine), remedies=ways)
        else:
            yield Finding("repair-after", f"{last_copy(machine)}, and it may still come back", remedies=ways)


def recovery(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Delay the removal of a machine that may hold a last copy and has only just become available again."""
    for machine in recorded_last_copies(poll):
        if is_available(machine) and not has_recovered(poll, machine) and machine in could_go(poll, pool, removal):
            left = left_to_recover(poll, machine)
            reason = f"{machine.name} is back, and must stay Ready for {format_duration(RECOVERED_AFTER)}"
            until = poll.snapshot.server_time + left if left else None
            yield Wait("recovery", reason, "it may hold the last copy of some data", until)


def last_copy(machine: Machine) -> str:
    """Return why a machine in the record of last copies is not wiped without its name."""
    return f"{machine.name} may hold the last copy of some data, because another machine was wiped or down with it"


def _one_at_a_time(poll: Poll, pool: Pool) -> Iterator[Finding]:
    moving = in_flight(poll)
    if pool.scope is Scope.CONTROL_PLANE:  # a worker's deletion may never end, and etcd must not wait for that
        moving = [m for m in moving if m.scope is pool.scope or m.uid not in damage(poll)]
    if moving:
        yield Finding("order", f"waiting for {names(moving)}")
    if len(poll.snapshot.machines_in(pool)) < pool.replicas and not waits_for_control_plane(poll.snapshot, pool):
        yield Finding("order", "waiting for a new Machine")
    if (found := poll.snapshot.heartbeats) and found.read_at is None and not found.error:
        yield Finding("order", "waiting for the Node Leases")  # `why_named` needs them


def _no_successor_before_the_upgrade(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    staying = len(living(poll.snapshot.machines_in(pool))) - len(removal.machines)
    if staying < pool.replicas and waits_for_control_plane(poll.snapshot, pool):
        yield Finding("repair", "Cluster API creates no successor until the control plane has its new version")


def _not_requested(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield why the MachineDeployment controller would not use a permit, although a machine is outdated and down."""
    if blocking := blocking_request(poll, pool, removal):
        starts = any(m.has_host and may_be_starting(m, poll) and is_empty(poll, m) for m in blocking)
        text = f"Cluster API removes no outdated machine of this MachineSet while {are(blocking)} unavailable"
        yield Finding("order" if starts else "repair", text)


def blocking_request(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that keep the controller from requesting this removal. Empty if it does."""
    own = next((each for each in pool.sets if each.uid == removal.permit.uid), None)  # a control plane has none
    if own is None or not own.outdated or own.uid in requested(poll.snapshot, pool):
        return []
    down = [m for m in living(poll.snapshot.machines_in(pool)) if not is_available(m) and m.machine_set != own.uid]
    return [m for m in down if not m.outdated] or down


def _wrong_machine(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield a hold unless every machine that the controller could pick may go now."""
    found, first = candidates(poll, pool, removal), next_to_go(poll, pool, removal)
    named = poll.parameters.repair_machines
    if not found:
        yield Finding("repair", "a repair run removes no available machine")
    elif not first:
        reason = why_named(poll, found[0])
        yield Finding(
            "repair", f"{names(found)} may go only if you name {'it' if len(found) == 1 else 'them'}: {reason}"
        )
    elif early := [m for m in first if loss_of(poll, m) > Loss.DEGRADED]:
        yield Finding("repair-after", f"{names(early)} may still come back")
    elif rivals := [m for m in could_go(poll, pool, removal) if m not in first]:
        may_go_soon = [m for m in rivals if m in found and m.name in named and loss_of(poll, m) > Loss.DEGRADED]
        if may_go_soon == rivals and not is_empty(poll, first[0]):  # it then does not matter which one goes first
            yield Finding("repair-after", f"{names(rivals)} may still come back")
        else:
            yield Finding("delete-machine", f"the controller could remove {names(rivals)} instead of {names(first)}")
    elif not (removal.only_unavailable and _outrank_the_available(poll, pool, first)):
        yield Finding("delete-machine", f"the controller could remove an available machine instead of {names(first)}")


def _outrank_the_available(poll: Poll, pool: Pool, first: list[Machine]) -> bool:
    """Return False if a worker's MachineSet could pick an available machine. One that is only silent ties with them."""
    if pool.scope is Scope.CONTROL_PLANE:
        return True
    peers = (m for m in living(poll.snapshot.machines_in(pool)) if m.machine_set == first[0].machine_set)
    return bool(certainly_first(poll.snapshot, pool, [*first, *filter(is_available, peers)], {m.uid for m in first}))


def next_to_go(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the machines of which this removal may take any: the empty ones, or else those that the run may wipe.

    Those that have not been down for long enough are returned only if there is no other.
    """
    named = poll.parameters.repair_machines
    allowed = [m for m in candidates(poll, pool, removal) if m.name in named or not why_named(poll, m)]
    allowed = [m for m in allowed if not m.maintenance_marks]
    allowed = [m for m in allowed if is_empty(poll, m)] or allowed
    return [m for m in allowed if loss_of(poll, m) <= Loss.DEGRADED] or allowed


def why_named(poll: Poll, machine: Machine) -> str:
    """Return why the machine goes only if the operator names it, or "" if it needs no name."""
    if is_empty(poll, machine):
        return doubt(poll, machine) or (last_copy(machine) if machine in recorded_last_copies(poll) else "")
    if len(down := down_with_data(poll)) > 1:
        return f"{are(down)} down together, so one of them may hold the last copy of some data"
    if machine.name in last_copies(poll):
        return last_copy(machine)
    return ""


def _others_go_first(poll: Poll) -> Iterator[Finding]:
    pending = [(pool, removal) for pool, found in queue(poll) for removal in found if removal.machines]
    if members_down := [m for m in down_with_data(poll) if m.scope is Scope.CONTROL_PLANE]:
        queued = any(pool.scope is Scope.CONTROL_PLANE for pool, _ in pending)
        yield Finding(
            "order" if queued else "repair", f"the control plane must be repaired first ({names(members_down)})"
        )
    for pool, removal in pending:
        if (
            removal.loss is Loss.NOTHING
            and next_to_go(poll, pool, removal)
            and not blocking_request(poll, pool, removal)
        ):
            yield Finding("order", f"{removal} is empty and goes first")
