"""Choose the machine that a repair run removes next, and make sure that the controller would pick the same one.

A worker's permit only lowers a MachineSet's replicas, and the controller picks the Machine.

Suppose that w-1 and w-2 are down together. Either may hold the last copy of some data, so neither goes until the
operator names one, with `--machine w-1`. If the controller could pick w-2 instead, the permit is withheld until the
operator gives w-1 the `delete-machine` annotation.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.last_copy_rules import describe_last_copy
from guards.core.gate.machines.damage import (
    recorded_last_copies,
    repair_candidates,
)
from guards.core.gate.machines.data_holders import down_machines_with_data, may_hold_data_reason
from guards.core.gate.machines.last_copies import last_copy_names
from guards.core.gate.machines.order import count_deleted_first, exclude_deleting
from guards.core.gate.machines.removals import Loss, Removal, classify_loss, holds_no_data, removal_candidates
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names, names_with_verb
from guards.parameters import Scope


def machine_choice_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield a reason to withhold the permit, unless every machine that the controller could pick may go now.

    The first reason that applies is reported: nothing is down, the operator must name the machine, it has not been down
    for `repairAfter`, or the controller could pick another machine.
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


def name_required_reason(poll: Poll, machine: Machine) -> str:
    """Return why the machine goes only if the operator names it, or "" if it needs no name."""
    if holds_no_data(poll, machine):
        # The machine seems never to have been in service, but other evidence can still point to data on its disks.
        if reason := may_hold_data_reason(poll, machine):
            return reason
        if machine in recorded_last_copies(poll):
            return describe_last_copy(machine)
        return ""

    down = down_machines_with_data(poll)
    if len(down) > 1:
        return f"{names_with_verb(down)} down together, so one of them may hold the last copy of some data"
    if machine.name in last_copy_names(poll):
        return describe_last_copy(machine)
    return ""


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
