"""Save the inputs of a machine's `afterMachine` hooks, because the Machine is gone by the time that they run.

The inputs are a `Departure` in the replacement's record:

1. When the machine gets its permit, the `Departure` is saved in `Replacement.permitted`.
2. When the removal or in-place update begins, it moves to `Replacement.pending`.
3. When the hooks have succeeded, it is dropped, and the soak time can begin.

`with_pending_hooks` makes these transitions. It compares `record`, the replacement as of this poll, with `stored`, the
version that an earlier poll wrote to the RolloutPermit.

One replacement can have several departures. If w-1 leaves, and its successor w-4 fails and is removed too, the record
keeps the name w-1, its field `departed` becomes w-4, and hooks may be pending for both.
"""

from dataclasses import replace

from guards.core.gate.conditions.hooks import (
    configured_hooks,
    find_before_machine_run,
    find_hook_run_in_round,
    find_machine,
    has_finished_after_hooks,
    has_succeeded_for,
)
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.worst_case import machines_pending_removal
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_ready
from guards.core.replacements import Departure, Replacement
from guards.shared.hooks import Phase


def build_departure(poll: Poll, name: str) -> Departure:
    """Return the input of a Machine's hooks: its Node, addresses and version, and the `beforeMachine` results."""
    results = _before_machine_results(poll, name)
    machine = find_machine(poll, name)
    if machine is None:
        return Departure(machine_name=name, before_hook_results=results)
    return Departure(
        machine_name=name,
        node_name=machine.node_name,
        addresses=",".join(machine.addresses),
        version=machine.version,
        before_hook_results=results,
    )


def _before_machine_results(poll: Poll, name: str) -> dict[str, str]:
    """Return the outputs of the Machine's successful `beforeMachine` hooks, by hook name."""
    run = find_before_machine_run(poll, name)
    preparation = poll.run_state.preparations.get(name)
    if run is None and preparation:  # an operator's override can let the machine go after its round has ended
        run = find_hook_run_in_round(poll, preparation.round_number, Phase.BEFORE_MACHINE)
    if not has_succeeded_for(run, name):
        return {}

    results = {}
    for hook in run.hook_names:
        if hook not in run.results:  # its result was too long, and no other hook's result may take its place
            results[hook] = ""
        elif run.results[hook]:
            results[hook] = run.results[hook]
    return results


def with_pending_hooks(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with `permitted` and `pending` updated for this poll."""
    if not configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE):
        return replace(record, permitted_departure=None, departures_awaiting_hooks=())

    stored_records = gate_of(poll.snapshot).records.replacements
    stored = next((other for other in stored_records if other.name == record.name), None)
    was_pending = stored.departures_awaiting_hooks if stored else ()
    permitted = stored.permitted_departure if stored else None

    pending = _pending_departures(poll, record, stored, was_pending, permitted)

    available_at = record.available_at
    hooks_just_finished = bool(was_pending) and not pending
    if available_at and hooks_just_finished:  # the soak time and the checks follow the hooks
        available_at = poll.snapshot.server_time
    now_permitted = _permitted_departure(poll, record, permitted)
    return replace(
        record, permitted_departure=now_permitted, departures_awaiting_hooks=tuple(pending), available_at=available_at
    )


def _pending_departures(
    poll: Poll,
    record: Replacement,
    stored: Replacement | None,
    was_pending: tuple[Departure, ...],
    permitted: Departure | None,
) -> list[Departure]:
    """Return the departures whose hooks have not finished, including one that has just begun."""
    pending = [
        departure for departure in was_pending if not has_finished_after_hooks(poll, record, departure.machine_name)
    ]
    departed_name = _find_newly_departed(poll, record, stored)
    pending_names = {departure.machine_name for departure in pending}
    if departed_name and departed_name not in pending_names:
        if permitted and permitted.machine_name == departed_name:  # its Machine may be gone by now
            pending.append(permitted)
        else:
            pending.append(build_departure(poll, departed_name))
    return pending


def _find_newly_departed(poll: Poll, record: Replacement, stored: Replacement | None) -> str:
    """Return the name of the Machine whose removal or update has just started, or "" if none needs hooks.

    A new Machine that was never Ready leaves nothing to clean up, so it needs no hooks. But if it disappeared between
    two polls without a permit, it may have become Ready unseen, and the hooks do run.
    """
    if stored and stored.removal_started_at:
        is_already_recorded = (
            stored.removal_started_at == record.removal_started_at
            and stored.removed_machine_name == record.removed_machine_name
        )
        vanished_unseen = stored.permitted_departure is None and find_machine(poll, record.removed_machine_name) is None
        may_have_served = stored.successor_was_ready or vanished_unseen
        if is_already_recorded or not may_have_served:
            return ""

    if record.is_in_place:  # the machine is its own successor
        machine = find_machine(poll, record.successor_name)
        permitted = stored.permitted_departure if stored else None
        if machine and _was_updated(machine, permitted):
            return machine.name
    return record.removed_machine_name


def _was_updated(machine: Machine, permitted: Departure | None) -> bool:
    """Return whether an in-place update is running, or has followed the machine's permit.

    A new timestamp on the Updating condition does not prove an update, because a restore or an upgrade of Cluster
    API changes it too. A real update always interrupts the Ready condition. So a Machine that has been Ready
    since before that timestamp was not updated.
    """
    if machine.in_place_update_message:
        return True
    if permitted is None or permitted.machine_name != machine.name:
        return False
    if is_ready(machine) and machine.ready_since and machine.update_changed_at:
        return machine.ready_since >= machine.update_changed_at
    return True


def _permitted_departure(poll: Poll, record: Replacement, saved: Departure | None) -> Departure | None:
    """Return the inputs for the `afterMachine` hooks of the Machine that is about to be removed, or None.

    `saved` has the inputs that an earlier poll saved. They are kept if the `beforeMachine` results are no longer
    available because the Machine's round has ended: a controller may still use the permit, even after its revocation.
    """
    pool = next((pool for pool in poll.snapshot.pools if pool_key_of(pool) == record.pool_key), None)
    # Once the original machine has left, the next one that can leave is its successor.
    name = record.successor_name if record.removal_started_at else record.name
    if pool is None or not _is_about_to_go(poll, pool, name):
        return None
    current = build_departure(poll, name)
    if saved is None or saved.machine_name != name:
        return current
    has_hook_results = bool(current.before_hook_results)
    return current if has_hook_results else saved


def _is_about_to_go(poll: Poll, pool: Pool, name: str) -> bool:
    return any(machine.name == name for machine in machines_pending_removal(poll, pool))
