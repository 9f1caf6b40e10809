"""Track which machines of a replacement still need their `afterMachine` hooks.

A `Departure` holds the inputs of one machine's hooks, because the Machine is gone by the time that they run. It moves
through the replacement's record:

1. When the machine gets its permit, it is saved as `permitted_departure`.
2. When the removal or in-place update begins, it moves to `departures_awaiting_hooks`.
3. When the hooks have succeeded, it is dropped, and the soak time can begin.

If w-1 leaves, and its successor w-4 fails and is removed too, one record can await the hooks of both.

Below, `record` is the replacement as of this poll, `previous` is the version that an earlier poll stored, and `saved`
is the `permitted_departure` of that version.
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of, machines_pending_removal
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.tracking import without_withdrawn_removal
from guards.core.gate.replacements.hooks import (
    configured_hooks,
    find_before_machine_run,
    find_hook_run_in_round,
    has_finished_after_hooks,
    has_succeeded_for,
)
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_ready
from guards.core.replacements import Departure, Replacement
from guards.shared.argo.hooks import Phase


def with_pending_hooks(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with its departures advanced from where the previous poll left them."""
    if not configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE):
        return replace(record, permitted_departure=None, departures_awaiting_hooks=())

    for previous in gate_of(poll.snapshot).records.replacements:
        if previous.name == record.name:
            return _advance_departures(poll, record, without_withdrawn_removal(poll, previous))
    return _with_first_departure(poll, record)


def _with_first_departure(poll: Poll, record: Replacement) -> Replacement:
    """Fill in a record that was opened at this poll. Its machine may have begun to leave already."""
    departure = _find_started_departure(poll, record, saved=None)
    return replace(
        record,
        permitted_departure=_find_permitted_departure(poll, record, saved=None),
        departures_awaiting_hooks=(departure,) if departure else (),
    )


def _advance_departures(poll: Poll, record: Replacement, previous: Replacement) -> Replacement:
    """Drop the departures whose hooks have succeeded, and add one that has just begun."""
    awaiting_hooks = []
    for departure in previous.departures_awaiting_hooks:
        if not has_finished_after_hooks(poll, record, departure.machine_name):
            awaiting_hooks.append(departure)

    if _may_need_new_hooks(poll, record, previous):
        started = _find_started_departure(poll, record, saved=previous.permitted_departure)
        listed_names = {departure.machine_name for departure in awaiting_hooks}
        if started and started.machine_name not in listed_names:
            awaiting_hooks.append(started)

    available_at = record.available_at
    hooks_just_finished = previous.departures_awaiting_hooks and not awaiting_hooks
    if available_at and hooks_just_finished:  # restart the soak time and the checks, which count from this time
        available_at = poll.snapshot.server_time
    return replace(
        record,
        permitted_departure=_find_permitted_departure(poll, record, saved=previous.permitted_departure),
        departures_awaiting_hooks=tuple(awaiting_hooks),
        available_at=available_at,
    )


def _may_need_new_hooks(poll: Poll, record: Replacement, previous: Replacement) -> bool:
    """Return whether a machine that needs hooks may have begun to leave since the previous poll."""
    if previous.removal_started_at is None:
        return True
    is_same_machine = previous.removed_machine_name == record.removed_machine_name
    if is_same_machine and previous.removal_started_at == record.removal_started_at:
        return False

    # A second removal has begun, which takes the successor. If that was never Ready, its hooks have nothing to clean
    # up. But if it disappeared between two polls without a permit, it may have become Ready unseen.
    is_gone = poll.snapshot.find_machine(record.removed_machine_name) is None
    vanished_unseen = previous.permitted_departure is None and is_gone
    return previous.successor_was_ready or vanished_unseen


def _find_started_departure(poll: Poll, record: Replacement, saved: Departure | None) -> Departure | None:
    """Return the departure of the machine whose removal or in-place update has begun, if there is one."""
    machine_name = record.removed_machine_name
    if record.is_in_place:  # the machine is its own successor
        machine = poll.snapshot.find_machine(record.successor_name)
        if machine and _has_update_begun(machine, saved):
            machine_name = machine.name

    if not machine_name:
        return None
    if saved and saved.machine_name == machine_name:  # its Machine may be gone by now
        return saved
    return build_departure(poll, machine_name)


def _has_update_begun(machine: Machine, saved: Departure | None) -> bool:
    """Return whether an in-place update is running, or has followed the machine's permit.

    A new timestamp on the Updating condition does not prove an update, because a restore or an upgrade of Cluster
    API changes it too. A real update always interrupts the Ready condition. So a Machine that has been Ready
    since before that timestamp was not updated.
    """
    if machine.in_place_update_message:
        return True
    if saved is None or saved.machine_name != machine.name:
        return False
    if is_ready(machine) and machine.ready_since and machine.update_changed_at:
        return machine.ready_since >= machine.update_changed_at
    return True


def _find_permitted_departure(poll: Poll, record: Replacement, saved: Departure | None) -> Departure | None:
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


def build_departure(poll: Poll, name: str) -> Departure:
    """Return the input of a Machine's hooks: its Node, addresses and version, and the `beforeMachine` results."""
    results = _before_machine_results(poll, name)
    machine = poll.snapshot.find_machine(name)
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
    preparation = poll.run_state.hooks.preparations.get(name)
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
