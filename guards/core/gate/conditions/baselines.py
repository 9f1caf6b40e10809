"""Keep the baseline of a machine that is about to go, from before its hooks until its replacement is complete.

A baseline lists the workloads that work on the machine's Node, so it must be read before the `beforeMachine` hooks,
which may drain the Node. It moves through three places:

1. the snapshot, when it has just been read;
2. the machine's preparation in the run state, once the hooks have been called;
3. the replacement's record in the RolloutPermit, once the permit is granted.
"""

from dataclasses import replace

from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.conditions.passed import passed_records
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import is_reverted
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.machines.tracking import tracked_records
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.workloads import CONTROL_PLANE_COMPONENTS, MAX_READING_AGE, STATIC_POD, Workload, WorkloadBaseline
from guards.parameters import Scope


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
    prepared = preparation.workload_baseline if preparation else None
    return find_original_baseline(poll, machine_name) or prepared


def find_original_baseline(poll: Poll, machine_name: str) -> WorkloadBaseline | None:
    """Return the baseline that a recent successor has passed, if a revert replaces it. It may have broken since."""
    for record in passed_records(poll):
        successor = find_successor(poll, record)
        pool = find_record_pool(poll, record)
        if successor and pool and successor.name == machine_name and is_reverted(poll, pool, successor):
            return record.workload_baseline
    return None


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
    if not poll.parameters.compares_workloads:
        return record
    baseline = record.workload_baseline
    if record.removal_started_at is None:
        return replace(record, workload_baseline=baseline or find_baseline(poll, record.name))

    # After the removal has begun, only a new record may still get a baseline. A record is opened this late if
    # the controller has picked another machine than the expected one.
    previous = _find_previous_record(poll, record.name)
    if previous is None and record.removed_machine_name == record.name:
        baseline = baseline or find_baseline(poll, record.name)

    if record.scope is Scope.CONTROL_PLANE and not record.is_scale_down:
        # Only a removal that has just begun gets a stand-in, which would otherwise undo `gate skip --workloads`.
        known_start = previous.started_at_rfc3339 if previous and previous.removal_started_at else None
        if baseline is None and known_start != record.started_at_rfc3339:
            baseline = WorkloadBaseline(node_name=record.name, read_at=record.opened_at.replace(microsecond=0))
        if baseline:
            baseline = _with_components(baseline)
    return replace(record, workload_baseline=baseline)


def _with_components(baseline: WorkloadBaseline) -> WorkloadBaseline:
    """Add the control plane's components that the baseline lacks, as when the old machine was down."""
    recorded = set(map(str, baseline.workloads))
    components = [Workload(kind=STATIC_POD, namespace="kube-system", name=name) for name in CONTROL_PLANE_COMPONENTS]
    missing = [component for component in components if str(component) not in recorded]
    return replace(baseline, workloads=(*missing, *baseline.workloads))


def _find_previous_record(poll: Poll, name: str) -> Replacement | None:
    """Return the record as an earlier poll wrote it to the RolloutPermit."""
    stored_records = gate_of(poll.snapshot).records.replacements
    return next((record for record in stored_records if record.name == name), None)
