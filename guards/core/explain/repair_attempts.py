"""A possible repair run, and the cluster as that run would find it after the operator's steps.

A repair run alone often cannot remove a failed machine, because Cluster API does not ask to remove it. The operator
must first annotate the machine, change `replicas` or the template, or close a replacement. A `RepairAttempt` is one
combination of these steps, and `simulate_attempt` applies it to a copy of the poll.

`repair_runs` searches for the attempts that would get a permit, and `repair_offers` words them as remedies.
"""

from dataclasses import dataclass, replace

from guards.core.explain.new_machines import is_starting
from guards.core.gate.conditions.repair_choice import name_required_reason
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.replacements import Replacement


@dataclass(frozen=True, slots=True)
class RepairAttempt:
    """A repair run that is aimed at some machines of one pool, and what the operator does before it."""

    pool: Pool
    targets: tuple[Machine, ...] = ()
    """The failed machines that the run is to remove."""
    replica_delta: int = 0
    """The number that the operator adds to the pool's `replicas`.

    -1 makes Cluster API remove a machine. A positive number undoes a pending scale-down, in which Cluster API would
    remove several machines at once.
    """
    changes_template: bool = False
    """Whether the operator first changes the template, so that every machine is outdated.

    This helps if an up-to-date machine is down, because Cluster API then replaces no other machine of the pool.
    """
    records_to_close: tuple[Replacement, ...] = ()
    """The open replacements that the operator closes first.

    While such a replacement is open, the gate wants its failed successor removed first, but Cluster API asks for an
    older machine.
    """
    marks_targets: bool = False
    """Whether the targets, and no other machines of the pool, first get the `delete-machine` annotation."""

    @property
    def scales_down(self) -> bool:
        return self.replica_delta < 0

    @property
    def target_names(self) -> set[str]:
        return {target.name for target in self.targets}


def simulate_attempt(poll: Poll, attempt: RepairAttempt) -> tuple[Poll, Pool]:
    """Return the poll and the pool as they would be after the attempt's steps."""
    pool = _simulate_pool(attempt)
    pools = tuple(pool if other.uid == pool.uid else other for other in poll.snapshot.pools)
    snapshot = replace(poll.snapshot, pools=pools, machines=_simulate_machines(poll.snapshot, attempt))
    poll = replace(poll, snapshot=snapshot)

    # The run must name each target that may hold a last copy. The open records are the evidence for that, so choose the
    # names before closing any record.
    named = tuple(target.name for target in attempt.targets if name_required_reason(poll, target))
    parameters = poll.parameters.model_copy(update={"repair_machines": named})
    snapshot = _without_records(snapshot, attempt.records_to_close)
    return replace(poll, snapshot=snapshot, parameters=parameters), pool


def _simulate_pool(attempt: RepairAttempt) -> Pool:
    """Return the pool with the attempt's replicas, order of removal and MachineSets."""
    pool = replace(attempt.pool, replicas=attempt.pool.replicas + attempt.replica_delta)
    if attempt.marks_targets:
        target_names = attempt.target_names
        targets_first = sorted(pool.removal_order, key=lambda name: name not in target_names)
        pool = replace(pool, removal_order=tuple(targets_first))
    if attempt.changes_template:
        old_sets = [replace(machine_set, is_outdated=True) for machine_set in pool.machine_sets]
        # This stands for the MachineSet that Cluster API would create. Its name and UID are placeholders.
        new_set = MachineSet("new", "new", generation=1, replicas=0, is_outdated=False)
        pool = replace(pool, machine_sets=(*old_sets, new_set))
    return pool


def _simulate_machines(snapshot: Snapshot, attempt: RepairAttempt) -> tuple[Machine, ...]:
    """Return all machines, with the attempt's annotations and new template applied to those of its pool."""
    target_names = attempt.target_names
    pool_machines_by_uid = {}
    for machine in snapshot.machines_in_pool(attempt.pool):
        if attempt.marks_targets:
            machine = replace(machine, has_delete_annotation=machine.name in target_names)
        if attempt.changes_template:
            machine = replace(machine, outdated_reasons=("a new template",))
        pool_machines_by_uid[machine.uid] = machine
    return tuple(pool_machines_by_uid.get(machine.uid, machine) for machine in snapshot.machines)


def _without_records(snapshot: Snapshot, closed: tuple[Replacement, ...]) -> Snapshot:
    gate = snapshot.gate
    if not closed or gate is None:
        return snapshot
    closed_names = {record.name for record in closed}
    still_open = tuple(record for record in gate.records.replacements if record.name not in closed_names)
    records = replace(gate.records, replacements=still_open)
    return replace(snapshot, gate=replace(gate, records=records))


def count_surplus(poll: Poll, pool: Pool) -> int:
    """Return how many more machines the pool has than replicas. Negative if it has fewer."""
    return len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) - pool.replicas


def has_reusable_host(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine holds no data, and has a host that a new machine can take."""
    return holds_no_data(poll, machine) and machine.has_host


def machines_awaiting_host(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that wait for a host.

    For each machine that the pool has beyond its replicas, one is left out, because the pool needs one host fewer.
    """
    waiting = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        if not never_had_a_node(machine) or machine.awaits_bootstrap_data:
            continue
        if not is_starting(poll, machine):
            waiting.append(machine)

    surplus = max(count_surplus(poll, pool), 0)
    return waiting[surplus:]
