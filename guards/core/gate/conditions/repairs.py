"""Decide when a repair run withholds a permit. These rules (holds) replace the usual budget and rollout order.

An operator starts a repair run (`submit --repair`) when too many machines are down for an ordinary run. It removes only
machines that were unavailable when it began, one at a time: a control-plane member, then the empty workers, then the
workers that may hold data. A worker is "empty" if its Node has never been Ready.

A finding of the rule `order` only makes the run wait. With the rule `repair`, an operator must act.
"""

from collections.abc import Iterable, Iterator

from guards.core.gate.conditions.data_safety import machines_with_data
from guards.core.gate.conditions.priority import removal_queue
from guards.core.gate.machines.accounting import find_permitted_set
from guards.core.gate.machines.damage import (
    damaged_uids,
    machines_in_transition,
    repair_candidates,
)
from guards.core.gate.machines.last_copies import down_machines_with_data, name_required_reason
from guards.core.gate.machines.order import count_deleted_first, exclude_deleting
from guards.core.gate.machines.removals import Loss, Removal, classify_loss, holds_no_data, removal_candidates
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, may_be_starting
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_machine_names, names_with_verb, waiting_for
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
    yield from _machine_choice_holds(poll, pool, removal)
    if pool.scope is Scope.WORKERS and removal.loss is not Loss.NOTHING:
        yield from _check_repair_order(poll)


def _check_one_at_a_time(poll: Poll, pool: Pool) -> Iterator[Finding]:
    """Yield a hold while another machine is leaving, starting or missing, or the Node Leases have yet to be read."""
    awaited = machines_in_transition(poll)
    if pool.scope is Scope.CONTROL_PLANE:  # a damaged worker's deletion may never end, and etcd must not wait for that
        awaited = _exclude_damaged_workers(poll, awaited)
    if awaited:
        yield Finding("order", waiting_for(awaited))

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


def _machine_choice_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield a reason to withhold the permit, unless every machine that the controller could pick may go now.

    The first reason that applies is reported: nothing is down, the operator must name the machine, it has not been down
    for `repairAfter`, or the controller could pick another machine.

    A worker's permit only lowers a MachineSet's replicas, and the controller picks the Machine.

    Suppose that w-1 and w-2 are down together. Either may hold the last copy of some data, so neither goes until the
    operator names w-1 in `repairMachines`. If the controller could pick w-2 instead, the permit is withheld until the
    operator gives w-1 the `delete-machine` annotation.
    """
    repairable = repair_candidates(poll, pool, removal)
    if not repairable:
        yield Finding("repair", "a repair run removes no available machine")
        return

    chosen = choose_machines_to_repair(poll, pool, removal)
    if not chosen:
        pronoun = "it" if len(repairable) == 1 else "them"
        reason = name_required_reason(poll, repairable[0])
        yield Finding("repair", f"{join_machine_names(repairable)} may go only if you name {pronoun}: {reason}")
        return

    too_recent = [machine for machine in chosen if _may_come_back(poll, machine)]
    if too_recent:
        yield Finding("repair-after", f"{join_machine_names(too_recent)} may still come back")
        return

    alternatives = [machine for machine in removal_candidates(poll, pool, removal) if machine not in chosen]
    if alternatives:
        yield _alternatives_finding(poll, chosen, alternatives, repairable)
        return

    spares_available_machines = removal.takes_only_unavailable and _go_before_available_machines(poll, pool, chosen)
    if not spares_available_machines:
        text = f"the controller could remove an available machine instead of {join_machine_names(chosen)}"
        yield Finding("delete-machine", text)


def choose_machines_to_repair(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the machines from which this removal may take one.

    Machines without data are preferred to others. Among the preferred machines, those that have been down for
    long enough are preferred to those that may still come back.
    """
    allowed = []
    for machine in repair_candidates(poll, pool, removal):
        if machine.maintenance_annotations:
            continue
        if machine.name in poll.parameters.repair_machines or not name_required_reason(poll, machine):
            allowed.append(machine)

    without_data = [machine for machine in allowed if holds_no_data(poll, machine)]
    preferred = without_data or allowed
    down_long_enough = [machine for machine in preferred if not _may_come_back(poll, machine)]
    return down_long_enough or preferred


def _alternatives_finding(
    poll: Poll, chosen: list[Machine], alternatives: list[Machine], repairable: list[Machine]
) -> Finding:
    """Return the hold for a permit that the controller could use for one of `alternatives` instead of `chosen`."""
    all_go_soon = all(_awaits_only_repair_after(poll, machine, repairable) for machine in alternatives)
    alternative_names = join_machine_names(alternatives)
    if all_go_soon and not holds_no_data(poll, chosen[0]):  # it then does not matter which one goes first
        return Finding("repair-after", f"{alternative_names} may still come back")
    chosen_names = join_machine_names(chosen)
    return Finding("delete-machine", f"the controller could remove {alternative_names} instead of {chosen_names}")


def _awaits_only_repair_after(poll: Poll, machine: Machine, repairable: list[Machine]) -> bool:
    """Return whether the operator has named this machine, and it may go once it has been down for long enough."""
    is_named = machine.name in poll.parameters.repair_machines
    return machine in repairable and is_named and _may_come_back(poll, machine)


def _may_come_back(poll: Poll, machine: Machine) -> bool:
    """Return whether an unavailable machine has not been down for long enough to be repaired.

    `Loss` ranks removals by their impact. A machine that may only be rebooting ranks above DEGRADED, like a healthy
    one.
    """
    return classify_loss(poll, machine) > Loss.DEGRADED


def _go_before_available_machines(poll: Poll, pool: Pool, chosen: list[Machine]) -> bool:
    """Return whether the controller is certain to pick one of `chosen` before any available machine.

    A MachineSet prefers machines that report a failure. It gives no such priority to a machine whose kubelet has merely
    stopped reporting.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return True
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    available = [peer for peer in machines if peer.machine_set_uid == chosen[0].machine_set_uid and is_available(peer)]
    chosen_uids = {machine.uid for machine in chosen}
    return count_deleted_first(poll.snapshot, pool, chosen + available, chosen_uids) > 0
