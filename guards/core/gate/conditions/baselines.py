"""Keep the baseline of a machine that is about to go, from before its hooks until its replacement is complete.

A baseline lists the workloads that work on the machine's Node, so it must be read before the `beforeMachine` hooks,
which may drain the Node. It moves through three places:

1. the snapshot, when it has just been read;
2. the machine's preparation in the run state, once the hooks have been called;
3. the replacement's record in the RolloutPermit, once the permit is granted.
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.workloads import MAX_READING_AGE, WorkloadBaseline


def find_stored_baseline(poll: Poll, machine_name: str) -> WorkloadBaseline | None:
    """Return the baseline that was stored with the machine's permit, or before its hooks, which may drain the Node."""
    previous = _find_previous_record(poll, machine_name)
    # A stopped run leaves the record of an unused permit behind. Its baseline can be of any age, so it counts only
    # if this poll still tracks the record.
    is_tracked = any(record.name == machine_name for record in tracked_records(poll).replacements)
    if previous and previous.workload_baseline:
        is_permit_unused = previous.removal_started_at is None
        if is_permit_unused and is_tracked:
            return previous.workload_baseline

    preparation = poll.run_state.preparations.get(machine_name)
    return preparation.workload_baseline if preparation else None


def find_baseline(poll: Poll, machine_name: str) -> WorkloadBaseline | None:
    """Return the machine's stored baseline, or else one that has just been read."""
    if baseline := find_stored_baseline(poll, machine_name):
        return baseline

    for machine in poll.snapshot.machines:
        if machine.name != machine_name:
            continue
        reading = poll.snapshot.workload_readings.baselines.get(machine.node_name)
        if reading and poll.now - reading.read_at <= MAX_READING_AGE:
            return reading.baseline
    return None


def with_baseline(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with the baseline of the machine that it originally replaced.

    If a successor is replaced too, its Node is not used for a new baseline, because its workloads may be broken.
    """
    if record.workload_baseline or not poll.parameters.compares_workloads:
        return record
    if record.removal_started_at is not None:
        # After the removal has begun, only a new record may still get a baseline. A record is opened this late if
        # the controller has picked another machine than the expected one.
        is_new = _find_previous_record(poll, record.name) is None and record.removed_machine_name == record.name
        if not is_new:
            return record
    return replace(record, workload_baseline=find_baseline(poll, record.name))


def _find_previous_record(poll: Poll, name: str) -> Replacement | None:
    """Return the record as an earlier poll wrote it to the RolloutPermit."""
    stored_records = gate_of(poll.snapshot).records.replacements
    return next((record for record in stored_records if record.name == name), None)
