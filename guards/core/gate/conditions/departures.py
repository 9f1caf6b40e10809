"""Track which machines of a replacement still need their `afterMachine` hooks.

A `Departure` holds the inputs of one machine's hooks. It moves through the replacement's record:

1. When the machine gets its permit, it is saved as `permitted_departure`.
2. When the removal or in-place update begins, it moves to `departures_awaiting_hooks`.
3. When the hooks have succeeded, it is dropped, and the soak time can begin.

If w-1 leaves, and its successor w-4 fails and is removed too, one record can await the hooks of both.

Below, `record` is the replacement as of this poll, `previous` is the version that an earlier poll stored, and `saved`
is the `permitted_departure` of that version.
"""

from dataclasses import replace

from guards.core.gate.conditions.after_hooks import has_finished_after_hooks
from guards.core.gate.conditions.hook_inputs import (
    build_departure,
    find_permitted_departure,
)
from guards.core.gate.conditions.hooks import configured_hooks, find_machine
from guards.core.gate.machines.accounting import gate_of
from guards.core.model import Machine
from guards.core.poll import Poll, is_ready
from guards.core.replacements import Departure, Replacement
from guards.shared.hooks import Phase


def with_pending_hooks(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with its departures advanced from where the previous poll left them."""
    if not configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE):
        return replace(record, permitted_departure=None, departures_awaiting_hooks=())

    for previous in gate_of(poll.snapshot).records.replacements:
        if previous.name == record.name:
            return _advance_departures(poll, record, previous)
    return _with_first_departure(poll, record)


def _with_first_departure(poll: Poll, record: Replacement) -> Replacement:
    """Fill in a record that was opened at this poll. Its machine may have begun to leave already."""
    departure = _find_started_departure(poll, record, saved=None)
    return replace(
        record,
        permitted_departure=find_permitted_departure(poll, record, saved=None),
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
        permitted_departure=find_permitted_departure(poll, record, saved=previous.permitted_departure),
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
    vanished_unseen = previous.permitted_departure is None and find_machine(poll, record.removed_machine_name) is None
    return previous.successor_was_ready or vanished_unseen


def _find_started_departure(poll: Poll, record: Replacement, saved: Departure | None) -> Departure | None:
    """Return the departure of the machine whose removal or in-place update has begun, if there is one."""
    machine_name = record.removed_machine_name
    if record.is_in_place:  # the machine is its own successor
        machine = find_machine(poll, record.successor_name)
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
