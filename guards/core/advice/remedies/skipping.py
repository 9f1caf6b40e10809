"""Suggest how to skip what a stuck machine replacement waits for, and state the risk of doing so.

A replacement whose hook or check never passes stays open, and holds the next machine. With `capi-rollout gate skip`, an
operator can drop only its pending hooks, drop only its wait for the workloads, or close the whole record.
"""

from collections.abc import Iterator

from guards.core.advice.diagnoses.new_machines import may_come_up
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.emptiness import never_ready_workers
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.replacements.baselines import needs_workload_comparison, skip_workloads_remedy
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.gate.replacements.hooks import find_open_round, find_successor
from guards.core.gate.replacements.records import has_data_safeguards
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.shared.messages.remedies import Remedy, Risk


def skip_or_close_remedies(poll: Poll, record: Replacement) -> tuple[Remedy, ...]:
    """Return the remedies that skip a replacement's hooks or workloads, or close it, each with what it discards."""
    successor = find_successor(poll, record)
    if successor and may_come_up(poll, successor):
        return ()  # the replacement may still complete by itself
    if not record.gone_at:
        return ()  # the old Machine counts as unavailable until it is gone, so skipping would not help

    stored_record = find_stored_record(poll, record)
    if stored_record is None:
        return ()  # the record was inferred from the Machines, and every poll would infer it again

    partial_skips = list(skip_hooks_remedies(poll, stored_record))
    if needs_workload_comparison(poll, record) and record.available_at:
        partial_skips.append(skip_workloads_remedy(poll, record))
    return (*partial_skips, close_record_remedy(poll, record))


def find_stored_record(poll: Poll, record: Replacement) -> Replacement | None:
    """Return the record as the RolloutPermit has it, or None if it has none for the same removed machine."""
    for stored_record in gate_of(poll.snapshot).records.replacements:
        if stored_record.name != record.name:
            continue
        if stored_record.removed_machine_name == record.removed_machine_name and stored_record.removal_started_at:
            return stored_record
    return None


def close_record_remedy(poll: Poll, record: Replacement) -> Remedy:
    """Return the remedy that closes the record, without the narrower alternatives that `skip_or_close_remedies` adds.

    If another machine is down, the record may be the only evidence that a host was wiped meanwhile. Without the record,
    a later run would not know that this machine may hold a last copy, so the remedy warns of that.
    """
    text = commands.describe_closing(record)
    command = commands.close_replacement(poll, record)
    successor = find_successor(poll, record)
    if successor and successor.outdated_reasons:
        text += f", and rules out a retry of {successor.name}"
    # Closing the record also drops its pending hooks, so the operator gets the same warning as for skipping them.
    if record.departures_awaiting_hooks:
        text = f"if its hooks are not needed or you have done their work, {text}"

    if at_risk := _possible_last_copies(poll, record):
        names = join_machine_names(at_risk)
        text += f", and can let a later run wipe {names} unnamed, which may hold the last copy of some data"
        return Remedy(text, command, Risk.DATA)
    return _remedy_with_risk(poll, record, text, command)


def _possible_last_copies(poll: Poll, record: Replacement) -> list[Machine]:
    """Return the machines outside this replacement that are down and may hold data.

    A machine counts even if `DamageState.last_copy_names` lists it. The `explain` command computes that list without
    storing it, so a later run may not know of the machine.
    """
    machines = []
    for machine in down_machines_with_data(poll):
        if machine.name in (record.removed_machine_name, record.successor_name):
            continue
        if is_down(machine, poll) and _may_have_received_data(poll, machine):
            machines.append(machine)
    return machines


def _may_have_received_data(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine may have been in service, and so may have received data."""
    is_first_start = machine.was_never_available and may_come_up(poll, machine)
    return machine.name not in never_ready_workers(poll) and not is_first_start


def skip_hooks_remedies(poll: Poll, record: Replacement) -> Iterator[Remedy]:
    """Yield a remedy for each removed machine whose `afterMachine` hooks are pending.

    Machines with an open round, the group of Argo steps that runs a machine's hooks, come first.
    """
    with_round = []
    without_round = []
    for departure in record.departures_awaiting_hooks:
        if find_open_round(poll, departure.machine_name) is None:
            without_round.append(departure)
        else:
            with_round.append(departure)

    for departure in with_round + without_round:
        yield skip_hooks_remedy(poll, record, departure.machine_name)


def skip_hooks_remedy(poll: Poll, record: Replacement, machine_name: str) -> Remedy:
    """Return how to drop one removed machine's pending hooks without closing the record."""
    text = f"if you have done their work, skip all afterMachine hooks of {machine_name}"
    return _remedy_with_risk(poll, record, text, commands.skip_hooks(poll, record, machine_name))


def _remedy_with_risk(poll: Poll, record: Replacement, text: str, command: str) -> Remedy:
    """Return a remedy that discards some of the record's safeguards. It can lose data if no other one remains."""
    if is_only_data_safeguard(poll, record):
        return Remedy(f"{text}, after which no check protects the next machine's data", command, Risk.DATA)
    return Remedy(text, command, Risk.SAFEGUARDS)


def is_only_data_safeguard(poll: Poll, record: Replacement) -> bool:
    """Return whether only this record keeps a run from wiping another machine before the copies are rebuilt."""
    if checks_for_pools(poll, [record.pool_key]):
        return False  # the checks hold the next machine with or without the record
    if not has_data_safeguards(poll, record.pool_key):
        return False  # the record does not wait for any copies
    # Data is at risk only if another machine with a Node has yet to be replaced.
    for machine in exclude_deleting(poll.snapshot.machines):
        if machine.outdated_reasons and machine.node_name and machine.name != record.successor_name:
            return True
    return False
