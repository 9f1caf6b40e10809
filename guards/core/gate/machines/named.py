"""The one machine that a run with `--replace` may take, and its removal.

Usually no controller removes this *named* machine. The run then gives a go-ahead instead of a permit, and the person
who has submitted the run deletes the Machine. Cluster API creates the successor, as after any other deletion.
`conditions.means` chooses between the two.
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.consent import has_word, is_later
from guards.core.gate.machines.health import due_machines, is_down, is_named
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.observations import NamedMachine
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Parameters, Scope
from guards.shared.canary import pool_key
from guards.shared.runs import RunKind


def named_machine(poll: Poll) -> Machine | None:
    """Return the Machine that the run is to replace while it exists. A later one of the same name is another."""
    if poll.parameters.kind is not RunKind.REPLACE:
        return None
    pin = poll.run_state.named_machine
    for machine in poll.snapshot.machines:
        if machine.name == poll.parameters.replace_machine and (pin is None or pin.uid == machine.uid):
            return None if is_updated_in_place(poll, machine) else machine
    return None


def uses_permit(poll: Poll) -> bool:
    """Return whether the run has chosen to let Cluster API remove the named machine."""
    pin = poll.run_state.named_machine
    return pin is not None and pin.uses_permit


def is_updated_in_place(poll: Poll, machine: Machine) -> bool:
    """Return whether Cluster API has used the run's permit to update the machine, which is then its own successor."""
    updated_at = machine.update_changed_at
    has_begun = bool(machine.in_place_update_message) or (updated_at is not None and updated_at > poll.run_started_at)
    return uses_permit(poll) and has_begun


def is_deserted(poll: Poll) -> bool:
    """Return whether the run needs a command that waits for it, or has had one, and none does."""
    workflow = poll.run_state.workflow
    return workflow.is_unattended and (workflow.was_attended or not uses_permit(poll))


def machine_to_delete(poll: Poll) -> Machine | None:
    """Return the named machine until its deletion has begun."""
    machine = named_machine(poll)
    return machine if machine and machine.deleting_since is None else None


def named_pool(poll: Poll) -> Pool | None:
    """Return the pool of the named machine, even once that is gone."""
    if poll.parameters.kind is not RunKind.REPLACE:
        return None
    pin = poll.run_state.named_machine or _first_pin(poll)
    return next((pool for pool in poll.snapshot.pools if pool_key(pool.scope, pool.name) == pin.pool_key), None)


def started_replacement(poll: Poll) -> Replacement | None:
    """Return the record that has tracked the named machine since its removal began, or None."""
    return next((record for record in tracked_records(poll).replacements if is_named_replacement(poll, record)), None)


def is_named_replacement(poll: Poll, record: Replacement) -> bool:
    return record.has_begun_to_remove(poll.parameters.replace_machine)


def updated_pin(poll: Poll) -> NamedMachine:
    """Return what the run remembers of the named machine after this poll."""
    pin = poll.run_state.named_machine or _first_pin(poll)
    if machine := machine_to_delete(poll):
        pin = replace(pin, was_down=is_down(machine, poll))
    elif not pin.pool_key and (record := started_replacement(poll)):
        pin = replace(pin, pool_key=record.pool_key)  # the run has inferred that somebody deleted it earlier
    return pin


def _first_pin(poll: Poll) -> NamedMachine:
    if machine := named_machine(poll):
        return NamedMachine(machine.uid, "" if machine.orphan_reason else pool_key(machine.scope, machine.pool))
    name = poll.parameters.replace_machine
    stored = gate_of(poll.snapshot).records.replacements
    pool_keys = [record.pool_key for record in stored if record.is_about(name)]
    return NamedMachine(uid="", pool_key=next(iter(pool_keys), ""))


def go_ahead_for(poll: Poll, machine: Machine) -> Permit:
    return Permit(MACHINE, machine.name, machine.uid, go_ahead_of=_run_name(poll))


def _run_name(poll: Poll) -> str:
    return poll.parameters.workflow_name or "preview"  # a command has no Workflow, and writes nothing


def own_go_aheads(poll: Poll) -> list[Permit]:
    return [permit for permit in gate_of(poll.snapshot).permits if permit.go_ahead_of == _run_name(poll)]


def has_unused_go_ahead(poll: Poll) -> bool:
    """Return whether a go-ahead of this run has lasted until its expiry. One that a hold has ended does not count."""
    return any(permit.has_expired(permit.revoked_at or poll.snapshot.server_time) for permit in own_go_aheads(poll))


def is_given_up(poll: Poll, removal: Removal) -> bool:
    """Return whether the removal takes the named machine, which is dead, and whose data is said to exist elsewhere."""
    are_vouched_for = all(is_vouched_for(poll, machine) for machine in removal.machines)
    return poll.parameters.kind is RunKind.REPLACE and are_vouched_for and removal.loss is Loss.BROKEN


def is_vouched_for(poll: Poll, broken: Machine) -> bool:
    """Return whether `--replace` has the word for it, given after it had failed. No earlier word passes a check."""
    return is_named(broken, poll) and has_word(poll, broken) and not is_later(poll, broken.ready_since)


def is_on_delete(pool: Pool) -> bool:
    return pool.strategy.type == "OnDelete"


def old_set_of(pool: Pool, machine: Machine) -> MachineSet | None:
    """Return the outdated MachineSet that would create this worker's successor, or None if that gets the new spec."""
    if is_on_delete(pool):
        return None  # its old MachineSets create no Machines
    old_sets = (machine_set for machine_set in pool.machine_sets if machine_set.is_outdated)
    return next((machine_set for machine_set in old_sets if machine_set.uid == machine.machine_set_uid), None)


def with_successor_version(pool: Pool, machine: Machine) -> Pool:
    """Return the pool with the version that the machine's successor gets."""
    if pool.scope is Scope.WORKERS and old_set_of(pool, machine):
        return replace(pool, version=machine.version)
    return pool


def precondition_view(snapshot: Snapshot, parameters: Parameters, *, by_permit: bool) -> Snapshot:
    """Return the snapshot for the preconditions, which concern the outdated machines and their pools' templates.

    In a run with `--replace`, only the named machine is outdated in it, goes first, and is not updated in place. In any
    other run, the machines that a MachineHealthCheck wants deleted are outdated too. `by_permit` is `uses_permit`.
    """
    name = parameters.replace_machine
    if not name:
        return _with_due_machines_outdated(snapshot, alone=parameters.serves_health_check)
    pools = []
    for pool in snapshot.pools:
        machine_sets = tuple(replace(each, is_outdated=False, updates_in_place=False) for each in pool.machine_sets)
        named = next((machine for machine in snapshot.machines_in_pool(pool) if machine.name == name), None)
        viewed = pool
        if named:
            viewed = replace(pool if by_permit else with_successor_version(pool, named), removal_order=(name,))
        pools.append(replace(viewed, machine_sets=machine_sets))
    machines = [replace(each, outdated_reasons=("named",) if each.name == name else ()) for each in snapshot.machines]
    return replace(snapshot, pools=tuple(pools), machines=tuple(machines))


def _with_due_machines_outdated(snapshot: Snapshot, *, alone: bool) -> Snapshot:
    """Return the snapshot in which the due machines are outdated, and with `alone` nothing else is."""
    due_uids = {machine.uid for _, machine in due_machines(snapshot)}
    if not (due_uids or alone):
        return snapshot

    def viewed(machine: Machine) -> Machine:
        if machine.uid in due_uids:
            return replace(machine, outdated_reasons=("unhealthy",))
        return replace(machine, outdated_reasons=()) if alone else machine

    pools = snapshot.pools
    if alone:
        pools = tuple(
            replace(pool, machine_sets=tuple(replace(each, is_outdated=False) for each in pool.machine_sets))
            for pool in pools
        )
    return replace(snapshot, pools=pools, machines=tuple(map(viewed, snapshot.machines)))
