"""Decide when a repair run withholds a permit. These rules (holds) replace the usual budget and rollout order.

An operator starts a repair run (`submit --repair`) when too many machines are down for an ordinary run. It removes only
machines that were unavailable when it began, one at a time: a control-plane member, then the empty workers, then the
workers that may hold data. A worker is "empty" if its Node has never been Ready.

A finding of the rule `order` only makes the run wait. With the rule `repair`, an operator must act.
"""

from collections.abc import Iterable, Iterator

from guards.core.gate.conditions.priority import removal_queue
from guards.core.gate.conditions.repair_choice import (
    choose_machines_to_repair,
    machine_choice_holds,
)
from guards.core.gate.conditions.replacement_limit import machines_with_data
from guards.core.gate.machines.accounting import find_permitted_set
from guards.core.gate.machines.damage import (
    damaged_uids,
    machines_in_transition,
)
from guards.core.gate.machines.data_holders import down_machines_with_data
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import Loss, Removal, holds_no_data
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, may_be_starting
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names, names_with_verb
from guards.parameters import Scope


def repair_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield why a repair run withholds this permit.

    It asks, in this order: Is another machine still leaving or starting? Would Cluster API replace this worker at all?
    Would several machines with data go at once? Could the wrong machine go? Must another repair come first?
    """
    if not removal.machines:
        return
    yield from _check_one_at_a_time(poll, pool)
    if pool.scope is Scope.WORKERS:
        yield from _check_successor_is_created(poll, pool, removal)
        yield from _check_controller_will_act(poll, pool, removal)

    to_wipe = machines_with_data(removal)
    if len(to_wipe) > 1:
        names = join_machine_names(to_wipe)
        text = f"Cluster API would remove {names} in one write, and a repair run allows one machine at a time"
        yield Finding("scale-down", text)
    yield from machine_choice_holds(poll, pool, removal)
    if pool.scope is Scope.WORKERS and removal.loss is not Loss.NOTHING:
        yield from _check_repair_order(poll)


def _check_one_at_a_time(poll: Poll, pool: Pool) -> Iterator[Finding]:
    """Yield a hold while another machine is leaving, starting or missing, or the Node Leases have yet to be read."""
    awaited = machines_in_transition(poll)
    if pool.scope is Scope.CONTROL_PLANE:  # a damaged worker's deletion may never end, and etcd must not wait for that
        awaited = _exclude_damaged_workers(poll, awaited)
    if awaited:
        yield Finding("order", f"waiting for {join_machine_names(awaited)}")

    lacks_a_machine = len(poll.snapshot.machines_in_pool(pool)) < pool.replicas
    if lacks_a_machine and not waits_for_control_plane(poll.snapshot, pool):
        yield Finding("order", "waiting for a new Machine")

    heartbeats = poll.snapshot.heartbeats
    if heartbeats and heartbeats.read_at is None and not heartbeats.error:
        yield Finding("order", "waiting for the Node Leases")  # they help to tell whether a machine may hold data


def _exclude_damaged_workers(poll: Poll, machines: Iterable[Machine]) -> list[Machine]:
    """Leave out the workers that were already down when the repair run began."""
    down_at_start = damaged_uids(poll)
    return [machine for machine in machines if machine.scope is Scope.CONTROL_PLANE or machine.uid not in down_at_start]


def _check_successor_is_created(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield a hold if the worker needs a successor that Cluster API would not create during the upgrade."""
    remaining_count = len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) - len(removal.machines)
    if remaining_count < pool.replicas and waits_for_control_plane(poll.snapshot, pool):
        yield Finding("repair", "Cluster API creates no successor until the control plane has its new version")


def _check_controller_will_act(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield why the MachineDeployment controller would not use a permit, although a machine is outdated and down."""
    blockers = find_scale_down_blockers(poll, pool, removal)
    if not blockers:
        return

    text = f"Cluster API removes no outdated machine of this MachineSet while {names_with_verb(blockers)} unavailable"
    if any(_is_first_boot(poll, machine) for machine in blockers):
        yield Finding("order", text)  # it may still become available, so no operator is needed yet
    else:
        yield Finding("repair", text)


def _is_first_boot(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine has a host, has never been Ready, and still has time to start."""
    return machine.has_host and may_be_starting(machine, poll) and holds_no_data(poll, machine)


def find_scale_down_blockers(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the unavailable machines that keep the controller from requesting this removal. Empty if none do.

    Unavailable machines in the pool's other MachineSets, such as a successor that never started, can make the
    controller stop scaling down the outdated one. A permit would then go unused.
    """
    machine_set = find_permitted_set(pool, removal.permit)
    if machine_set is None or not machine_set.is_outdated:
        return []
    if machine_set.uid in predict_scale_downs(poll.snapshot, pool):
        return []

    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    in_other_sets = [machine for machine in machines if machine.machine_set_uid != machine_set.uid]
    unavailable = [machine for machine in in_other_sets if not is_available(machine)]
    up_to_date = [machine for machine in unavailable if not machine.outdated_reasons]
    return up_to_date or unavailable


def _check_repair_order(poll: Poll) -> Iterator[Finding]:
    """Hold a worker that may have data until the control plane and the empty workers are repaired."""
    pending = []
    for pool, removals in removal_queue(poll):
        pending += [(pool, removal) for removal in removals if removal.machines]

    yield from _check_control_plane_first(poll, pending)
    yield from _check_empty_workers_first(poll, pending)


def _check_control_plane_first(poll: Poll, pending: list[tuple[Pool, Removal]]) -> Iterator[Finding]:
    members_down = [machine for machine in down_machines_with_data(poll) if machine.scope is Scope.CONTROL_PLANE]
    if members_down:
        is_queued = any(pool.scope is Scope.CONTROL_PLANE for pool, _ in pending)
        text = f"the control plane must be repaired first ({join_machine_names(members_down)})"
        if is_queued:  # this run repairs the control plane itself
            yield Finding("order", text)
        else:
            yield Finding("repair", text)


def _check_empty_workers_first(poll: Poll, pending: list[tuple[Pool, Removal]]) -> Iterator[Finding]:
    for pool, removal in pending:
        if removal.loss is not Loss.NOTHING:
            continue
        if choose_machines_to_repair(poll, pool, removal) and not find_scale_down_blockers(poll, pool, removal):
            yield Finding("order", f"{removal} is empty and goes first")
