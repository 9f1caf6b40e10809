"""A minimal model of the MachineDeployment and MachineSet controllers of Cluster API v1.14.

A deletion counts until the object is gone, and a new machine must be available before the next old one is deleted. With
maxSurge 0 and maxUnavailable 1, the sequence is: delete, wait, create, wait, repeat.

Source: core/reconcilers/machinedeployment/machinedeployment_rollout_rollingupdate.go.

A MachineDeployment (`pool`) has one MachineSet for each template that it has had. The *current* set has its present
template. `reconcile_deployment` takes four steps:

1. `ensure_current_set` creates the current set, or reuses an old one after a rollback.
2. `_rolling_update` moves replicas from the old sets to the current one.
3. `_reconcile_machines` deletes or creates each set's Machines to match its replicas.
4. `_write_status` updates the MachineDeployment's counters.

The gate (`world.admission`) can reject the writes of steps 1 and 2, which is how it holds a worker. The controller then
backs off: it skips those steps until `pool.retry_at_second`, or until its objects differ from `pool.watched_state`, which
describes them at the last attempt. `world.touch` gives a changed object a new resourceVersion.
"""

import hashlib
from enum import IntEnum, auto

from guards.shared.naming import DELETE_MACHINE
from guards.simulator.admission import DESIRED_REPLICAS_ANNOTATION
from guards.simulator.back_off import back_off
from guards.simulator.deletion import delete_machine
from guards.simulator.lifecycle import create_machine, provision
from guards.simulator.machine_set_preflight import find_preflight_failure
from guards.simulator.records import MachineRecord, MachineSetRecord, PoolRecord
from guards.simulator.rolling_update import ReplicaCounts, planned_replicas
from guards.simulator.state import ClusterState

REVISION_ANNOTATION = "machinedeployment.clusters.x-k8s.io/revision"
PREFLIGHT_RETRY_SECONDS = 15.0
"""Seconds until a MachineSet that failed its preflight checks is reconciled again."""


class _DeletionPriority(IntEnum):
    """The groups of a MachineSet's machines, in the order in which they are deleted."""

    DELETING = auto()
    ANNOTATED = auto()
    UNHEALTHY = auto()
    HEALTHY = auto()


def reconcile_deployment(world: ClusterState, pool: PoolRecord) -> None:
    """Reconcile a MachineDeployment, its MachineSets and their Machines once."""
    if world.is_paused(pool):
        pool.watched_state = None  # so that resuming the pool ends its back-off
    else:
        current = ensure_current_set(world, pool)
        # Unlike a paused Cluster or the pause annotation above, `spec.paused` stops only the rolling update.
        if current and not pool.paused and pool.strategy == "RollingUpdate":
            _rolling_update(world, pool, current)
    for machine_set in machine_sets_of(world, pool):
        if not world.is_paused(machine_set):  # pausing the MachineDeployment does not pause the set
            _reconcile_machines(world, machine_set)
            _update_status(world, machine_set, replica_counters(machines_of(world, machine_set)))
    if not world.is_paused(pool):
        _write_status(world, pool)


def machine_sets_of(world: ClusterState, pool: PoolRecord) -> list[MachineSetRecord]:
    """The MachineSets of a MachineDeployment, the oldest first."""
    machine_sets = [record for record in world.records_of_kind("MachineSet") if isinstance(record, MachineSetRecord)]
    return [machine_set for machine_set in machine_sets if machine_set.deployment is pool]


def ensure_current_set(world: ClusterState, pool: PoolRecord) -> MachineSetRecord | None:
    """Return the MachineSet with the MachineDeployment's template, after making it the latest revision.

    None if the admission policy rejects that write, or the controller is still backing off.
    """
    sets = machine_sets_of(world, pool)
    current = next((machine_set for machine_set in sets if machine_set.template == pool.template), None)
    latest = max(map(_revision, sets), default=0)
    if current and _revision(current) == latest:
        return current

    if not _begin_attempt(world, pool, [replica_counts_of(world, machine_set) for machine_set in sets]):
        return None
    if not world.admission.admits_switch_to(pool, _set_name(pool)):
        back_off(world, pool)
        return None
    pool.watched_state = None  # the admitted write ends the back-off

    if current is None:
        return create_machine_set(world, pool, replicas=0)
    current.annotations[REVISION_ANNOTATION] = str(latest + 1)
    world.touch(current)
    return current


def _revision(machine_set: MachineSetRecord) -> int:
    return int(machine_set.annotations[REVISION_ANNOTATION])


def _set_name(pool: PoolRecord) -> str:
    template_hash = hashlib.sha256(repr(pool.template).encode()).hexdigest()
    return f"{pool.name}-{template_hash[:5]}"


def create_machine_set(world: ClusterState, pool: PoolRecord, replicas: int) -> MachineSetRecord:
    """Create a MachineSet with the pool's current template and the next revision number."""
    name = _set_name(pool)
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name, "cluster.x-k8s.io/deployment-name": pool.name}
    machine_set = MachineSetRecord(
        kind="MachineSet",
        name=name,
        uid=world.make_uid("MachineSet", name),
        created_at=world.wall_clock(),
        labels=labels,
        owner=pool,
        deployment=pool,
        template=pool.template,
        replicas=replicas,
    )
    latest_revision = max(map(_revision, machine_sets_of(world, pool)), default=0)
    machine_set.annotations[REVISION_ANNOTATION] = str(latest_revision + 1)
    machine_set.annotations[DESIRED_REPLICAS_ANNOTATION] = str(pool.replicas)
    world.add(machine_set)
    return machine_set


def machines_of(world: ClusterState, machine_set: MachineSetRecord) -> list[MachineRecord]:
    """Return the MachineSet's Machines, oldest first, including deleting ones."""
    return [machine for machine in world.machines() if machine.owner is machine_set]


def _count_available(machines: list[MachineRecord]) -> int:
    return sum(machine.is_reported_available() for machine in machines)


def _count_ready(machines: list[MachineRecord]) -> int:
    return sum(machine.is_reported_ready() for machine in machines)


def replica_counts_of(world: ClusterState, machine_set: MachineSetRecord) -> ReplicaCounts:
    machines = machines_of(world, machine_set)
    return ReplicaCounts(machine_set.replicas, len(machines), _count_available(machines))


def _rolling_update(world: ClusterState, pool: PoolRecord, current: MachineSetRecord) -> None:
    """Scale the current MachineSet, then the old ones, oldest first, stopping at the first rejected write."""
    old_sets = machine_sets_of(world, pool)
    old_sets.remove(current)
    sets = [current, *old_sets]
    sizes = [replica_counts_of(world, machine_set) for machine_set in sets]
    if not _begin_attempt(world, pool, sizes):
        return

    targets = planned_replicas(pool, new=sizes[0], old=sizes[1:])
    for machine_set, replicas in zip(sets, targets, strict=True):
        is_annotated = machine_set.annotations.get(DESIRED_REPLICAS_ANNOTATION) == str(pool.replicas)
        if replicas == machine_set.replicas and is_annotated:
            continue
        ready = _count_ready(machines_of(world, machine_set))
        if not world.admission.admits_replicas(machine_set, replicas, ready):
            back_off(world, pool)
            return
        _set_replicas(world, machine_set, replicas)
    pool.failed_reconcile_count = 0


def _begin_attempt(world: ClusterState, pool: PoolRecord, sizes: list[ReplicaCounts]) -> bool:
    """Record the watched state and return True, unless the controller is backing off after a rejected write.

    The back-off ends at the retry time or when a watched object changes.
    """
    watched = pool.generation, dict(pool.annotations), sizes
    awaits_retry = pool.failed_reconcile_count > 0 and world.engine.elapsed_seconds < pool.retry_at_second
    if awaits_retry and watched == pool.watched_state:
        return False
    pool.watched_state = watched
    return True


def _set_replicas(world: ClusterState, machine_set: MachineSetRecord, replicas: int) -> None:
    machine_set.annotations[DESIRED_REPLICAS_ANNOTATION] = str(machine_set.deployment.replicas)
    if replicas != machine_set.replicas:
        machine_set.generation += 1
    machine_set.replicas = replicas
    machine_set.observed_generation = machine_set.generation
    world.touch(machine_set)
    world.schedule_reconcile(machine_set.deployment)


def _reconcile_machines(world: ClusterState, machine_set: MachineSetRecord) -> None:
    """Delete the MachineSet's surplus Machines, or create the missing ones if its preflight checks pass."""
    machines = machines_of(world, machine_set)
    surplus = max(len(machines) - machine_set.replicas, 0)
    for machine in deletion_order(machines)[:surplus]:
        delete_machine(world, machine)

    missing = machine_set.replicas - len(machines)
    failure = find_preflight_failure(world, machine_set) if missing > 0 else None
    if failure:
        world.engine.after(PREFLIGHT_RETRY_SECONDS, lambda: world.schedule_reconcile(machine_set.deployment))
    else:
        for _ in range(missing):
            machine = create_machine(world, machine_set.deployment, machine_set.template, owner=machine_set)
            provision(world, machine)
    _update_status(world, machine_set, {"blocked": failure or ""})


def deletion_order(machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the machines in the deletion order of Cluster API's machineset_deletion_order.go.

    Deleting machines come first, then those annotated for deletion, then unhealthy ones, and then the rest by the
    pool's policy. A Node that is Unknown, as after a power loss, counts as healthy.
    """
    return sorted(machines, key=_deletion_sort_key)


def _deletion_sort_key(machine: MachineRecord) -> tuple[_DeletionPriority, int, str]:
    priority = _deletion_priority(machine)
    age_rank = 0  # unless the pool's policy applies, the name decides
    if priority is _DeletionPriority.HEALTHY:
        created_at = int(machine.created_at.timestamp())
        if machine.pool.deletion_order == "Oldest":
            age_rank = created_at
        elif machine.pool.deletion_order == "Newest":
            age_rank = -created_at
    return priority, age_rank, machine.name


def _deletion_priority(machine: MachineRecord) -> _DeletionPriority:
    if machine.deleted is not None:
        return _DeletionPriority.DELETING
    if DELETE_MACHINE in machine.annotations:
        return _DeletionPriority.ANNOTATED
    if not machine.node_seen or machine.conditions["NodeHealthy"].status == "False":
        return _DeletionPriority.UNHEALTHY
    return _DeletionPriority.HEALTHY


def _write_status(world: ClusterState, pool: PoolRecord) -> None:
    """Update the MachineDeployment's replica counters and its observedGeneration."""
    machines = []
    updated = 0
    for machine_set in machine_sets_of(world, pool):
        members = machines_of(world, machine_set)
        machines += members
        if machine_set.template == pool.template:
            updated += len(members)

    observed_before = pool.observed_generation
    if not pool.failed_reconcile_count:  # a failed reconcile leaves observedGeneration behind
        pool.observed_generation = pool.generation
    fields = replica_counters(machines) | {"updated": updated}
    _update_status(world, pool, fields, force=pool.observed_generation != observed_before)


def replica_counters(machines: list[MachineRecord]) -> dict[str, object]:
    """Return the replica counts of a pool or a MachineSet that has these machines."""
    up_to_date = sum(machine.has_condition("UpToDate") for machine in machines)
    return {
        "replicas": len(machines),
        "ready": _count_ready(machines),
        "available": _count_available(machines),
        "upToDate": up_to_date,
    }


def _update_status(
    world: ClusterState, record: PoolRecord | MachineSetRecord, fields: dict[str, object], *, force: bool = False
) -> None:
    """Merge `fields` into the status. Publish a new resourceVersion if that changes it, or if `force` is true."""
    status = record.status | fields
    if force or status != record.status:
        record.status = status
        world.touch(record)
