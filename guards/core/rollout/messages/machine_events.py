"""Turn the difference between two polls into events for the run's history.

`observe_machines` reduces a poll to one observation per machine, and `machine_change_events` compares two such results.
A machine is "new" if it was created during the run, or was still starting when the run began.
`replacement_events` compares the open replacements likewise.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from operator import attrgetter
from typing import NamedTuple

from guards.core.gate.machines.tracking import tracked_records
from guards.core.history import Event, MachineChanged, MachineState, MachineWaiting, ReplacementChanged, StepStarted
from guards.core.model import Machine
from guards.core.poll import Poll, find_available_uids
from guards.core.replacements import ReplacementRecords
from guards.core.rollout.tracking.completion import describe_machine_wait
from guards.core.rollout.tracking.connectivity import counts_as_ready, is_explained_by_outage
from guards.core.rollout.tracking.replacements import is_new_in_run


class MachineObservation(NamedTuple):
    """The state of one Machine at one poll, as recorded in the run's events."""

    state: MachineState
    scope: str
    pool: str | None
    wait_reason: str = ""  # such as "no node yet"; empty if it is Ready or its state is unknown
    created_at: datetime | None = None  # this and `ready_at` are set only for a new Machine that is Ready
    ready_at: datetime | None = None


def observe_machines(poll: Poll) -> dict[str, MachineObservation]:
    """Return the supervised machines by name, oldest first."""
    available_uids = find_available_uids(poll.snapshot)
    observations = {}
    for machine in sorted(poll.machines, key=attrgetter("created_at")):
        state = MachineState.READY if machine.uid in available_uids else _machine_state(machine, poll)
        observations[machine.name] = _build_observation(machine, state, poll)
    return observations


def _machine_state(machine: Machine, poll: Poll) -> MachineState:
    """Classify the machine. UNSEEN means that an outage of the workload API hides its state."""
    if machine.deleting_since is not None:
        return MachineState.DELETING
    if counts_as_ready(machine, poll):
        return MachineState.READY
    if is_new_in_run(machine, poll) and not poll.run_state.progress.milestones[machine.uid].was_ready:
        return MachineState.STARTING
    if is_explained_by_outage(machine, poll.run_state):
        return MachineState.UNSEEN
    return MachineState.DOWN


def _build_observation(machine: Machine, state: MachineState, poll: Poll) -> MachineObservation:
    scope = str(machine.scope)
    if state is not MachineState.READY:
        reason = "" if state is MachineState.UNSEEN else describe_machine_wait(machine)
        return MachineObservation(state, scope, machine.pool, wait_reason=reason)
    if not is_new_in_run(machine, poll) or machine.ready_since is None:
        return MachineObservation(state, scope, machine.pool)

    # Convert the API server's timestamps to this pod's clock, which all other events use.
    created_at = machine.created_at - poll.snapshot.server_clock_offset
    ready_at = machine.ready_since - poll.snapshot.server_clock_offset
    return MachineObservation(state, scope, machine.pool, created_at=created_at, ready_at=ready_at)


def machine_change_events(
    at: datetime, before: Mapping[str, MachineObservation] | None, after: Mapping[str, MachineObservation]
) -> Iterator[Event]:
    """Yield an event for each change to a machine between two polls. `before` is None at the first poll.

    Removed machines come before new ones, so that each new machine can be matched with the one that it replaces.
    """
    if before is None:
        yield StepStarted(at)
        before = {}

    for name, previous in before.items():
        if name not in after:
            yield MachineChanged(at, name, MachineState.ABSENT, previous.scope, previous.pool)
    for name, current in after.items():
        if current != before.get(name):
            yield from _changes_of_machine(at, name, before.get(name), current)


def _changes_of_machine(
    at: datetime, name: str, previous: MachineObservation | None, current: MachineObservation
) -> Iterator[Event]:
    """Yield an event if the machine's state has changed, and another if it now waits for something else."""
    # When a machine is first seen, report it if it is not Ready or is new. Only a new one has `created_at`.
    if previous is None:
        has_changed = current.state is not MachineState.READY or current.created_at is not None
    else:
        has_changed = current.state is not previous.state

    if has_changed:
        event = MachineChanged(at, name, current.state, current.scope, current.pool)
        # Report the startup times only when the machine first becomes Ready, not when it recovers later.
        if previous is None or previous.state is MachineState.STARTING:
            event = replace(event, created=current.created_at, ready=current.ready_at)
        yield event

    # After a change of state, the reason is reported again even if it is the same.
    reported_reason = ""
    if previous and not has_changed:
        reported_reason = previous.wait_reason
    if current.wait_reason != reported_reason:
        yield MachineWaiting(at, name, current.wait_reason)


def replacement_events(
    poll: Poll, before: ReplacementRecords, after: ReplacementRecords
) -> Iterator[ReplacementChanged]:
    """Yield an event for each machine replacement that started or finished between `before` and `after`.

    Unused permits are reported by separate events.
    """
    open_before = {record.name: record for record in before.replacements if record.removal_started_at}
    open_after = {record.name: record for record in after.replacements if record.removal_started_at}
    latest_by_name = {record.name: record for record in tracked_records(poll).replacements}

    opened_or_closed = set(open_before).symmetric_difference(open_after)
    for name in sorted(opened_or_closed):
        has_opened = name in open_after
        # A replacement that has closed at this poll is still tracked, in a newer state than `before` has.
        replacement = open_after[name] if has_opened else latest_by_name.get(name, open_before[name])
        yield ReplacementChanged(
            at=poll.now,
            open=has_opened,
            name=name,
            pool=replacement.pool_key,
            cause=str(replacement.cause),
            successor=replacement.successor_name,
        )
