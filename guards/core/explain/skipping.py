"""The `gate skip` remedies, which drop a replacement's hooks or close its record, and what each can lose.

A replacement whose hook or check never passes stays open, and holds the next machine. With `capi-rollout gate skip`, an
operator can drop only its pending hooks, drop only its wait for the workloads, or close the whole record.
"""

from collections.abc import Iterator

from guards.core.explain.other_runs import frees_the_next_machine, may_come_up
from guards.core.gate import commands
from guards.core.gate.conditions.comparisons import accepting_the_loss, owes_workloads
from guards.core.gate.conditions.hooks import round_of, successor_of
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.damage import down_with_data
from guards.core.gate.machines.emptiness import never_served
from guards.core.gate.machines.health import is_down
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording import names
from guards.shared.remedies import Remedy, Risk


def as_stored(poll: Poll, record: Replacement) -> Replacement | None:
    """Return the record as the RolloutPermit has it, or None if it has none for the same removed machine."""
    for stored_record in gate_of(poll.snapshot).records.replacements:
        is_same = stored_record.name == record.name and stored_record.departed == record.departed
        if is_same and stored_record.departed_at:
            return stored_record
    return None


def closing(poll: Poll, record: Replacement) -> tuple[Remedy, ...]:
    """Return the remedies that skip a replacement's hooks or workloads, or close it, each with what it discards."""
    successor = successor_of(poll, record)
    if successor and may_come_up(poll, successor):
        return ()
    if not record.gone_at:
        return ()  # the old Machine uses the budget with or without a record

    stored_record = as_stored(poll, record)
    if stored_record is None:
        return ()  # the record was inferred from the Machines, and every poll would infer it again

    partial_skips = list(skipping_pending_hooks(poll, stored_record))
    if owes_workloads(poll, record) and record.available_at:
        partial_skips.append(accepting_the_loss(poll, record))
    return (*partial_skips, only_closing(poll, record))


def only_closing(poll: Poll, record: Replacement) -> Remedy:
    """Return the remedy that closes the record, without the narrower alternatives that `closing` adds.

    If another machine is down, the record may be the only evidence that a host was wiped meanwhile. Without the record,
    a later run would not know that this machine may hold a last copy, so the remedy warns of that.
    """
    text = commands.how_to_close(record)
    command = commands.close(poll, record)
    successor = successor_of(poll, record)
    if successor and successor.outdated:
        text += f", and rules out a retry of {successor.name}"
    # Closing the record also drops its pending hooks, so the operator gets the same warning as for skipping them.
    if record.pending:
        text = f"if its hooks are not needed or you have done their work, {text}"

    if at_risk := _possible_last_copies(poll, record):
        text += f", and can let a later run wipe {names(at_risk)} unnamed, which may hold the last copy of some data"
        return Remedy(text, command, Risk.DATA)
    return _remedy_with_risk(poll, record, text, command)


def _possible_last_copies(poll: Poll, record: Replacement) -> list[Machine]:
    """Return the machines outside this replacement that are down and may hold data.

    A machine counts even if `RunState.last_copies` lists it. The `explain` command computes that list without storing
    it, so a later run may not know of the machine.
    """
    machines = []
    for machine in down_with_data(poll):
        if machine.name in (record.departed, record.successor):
            continue
        if is_down(machine, poll) and _may_have_served(poll, machine):
            machines.append(machine)
    return machines


def _may_have_served(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine may have been in service, and so may have received data."""
    is_first_start = machine.never_available and may_come_up(poll, machine)
    return machine.name not in never_served(poll) and not is_first_start


def skipping_pending_hooks(poll: Poll, record: Replacement) -> Iterator[Remedy]:
    """Yield how to skip the hooks of each machine in the record, starting with those that have a round."""
    for departure in sorted(record.pending, key=lambda departure: round_of(poll, departure.machine) is None):
        yield skipping_hooks(poll, record, departure.machine)


def skipping_hooks(poll: Poll, record: Replacement, machine: str) -> Remedy:
    """Return how to drop one removed machine's pending hooks without closing the record."""
    text = f"if you have done their work, skip all afterMachine hooks of {machine}"
    return _remedy_with_risk(poll, record, text, commands.skip_hooks(poll, record, machine))


def _remedy_with_risk(poll: Poll, record: Replacement, text: str, command: str) -> Remedy:
    """Return a remedy that discards some of the record's safeguards. It can lose data if no other one remains."""
    if frees_the_next_machine(poll, record):
        return Remedy(f"{text}, after which no check protects the next machine's data", command, Risk.DATA)
    return Remedy(text, command, Risk.SAFEGUARDS)
