"""Set and remove Cluster API's paused annotation on pools, their MachineSets, and Machines in an in-place update.

`brake` calls `pause_pools`. Pausing a pool does not stop what it has already handed to a MachineSet or a Machine, so
these objects get the annotation too. If one object cannot be paused, the others still are.

`release` undoes only the pauses that `brake` set. To recognize them, `brake` writes the user's name into the value of
the annotation, which Cluster API ignores. The name is lost if the annotation is removed or overwritten. That can happen
while `release` asks the user, so `remove_pause_annotation` compares the author again.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from guards.core.model import Pool, Snapshot
from guards.kube.access import MACHINE, MACHINE_SET, Kind
from guards.kube.capi.conditions import CONDITIONS_PATH, get_condition
from guards.kube.capi.control_planes.registry import pool_kind
from guards.kube.capi.updates import read_in_place_update
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_annotation, get_dict, get_list, get_owner, get_str, require_str
from guards.kube.migrations.brake import migrate_brake
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, PAUSED_ANNOTATION
from guards.shared.values import Ready
from workflows.live.edit import update_with_retry
from workflows.terminal.person import whoami

_CONFIRM_ATTEMPTS = 20  # checks whether the MachineDeployment controller has confirmed a pause
_CONFIRM_INTERVAL_SECONDS = 0.5
FIELD_MANAGER = "capi-rollout"  # the API server derives it from the User-Agent; Flux does not revert its fields
BRAKE_VALUE_PREFIX = "capi-rollout brake by "  # of the paused annotation; the user and the time follow


@dataclass(frozen=True, slots=True)
class PauseAnnotation:
    object_kind: Kind
    object_name: str
    brake_author: str  # with the time; empty if `brake` did not set the pause

    def is_on_pool(self, pool: Pool) -> bool:
        """Return whether the annotation is on the pool itself, and not on one of its MachineSets or Machines."""
        return (self.object_kind.name, self.object_name) == (pool.kind, pool.name)

    def __str__(self) -> str:
        return f"{self.object_kind.name} {self.object_name}"


@dataclass
class _Brake:
    """Pauses objects one by one, and collects the failures instead of raising them."""

    cluster: ManagementCluster
    namespace: str
    annotation_value: str
    report: Callable[[str], object]
    failures: dict[str, str] = field(default_factory=dict)
    """The error messages. The key is `KIND NAME` for an object, and the pool's UID or the kind for a failed listing."""

    def pause(self, kind: Kind, name: str) -> None:
        subject = f"{kind.name} {name}"
        edit = partial(_add_pause, value=self.annotation_value)
        try:
            was_written = update_with_retry(self.cluster, kind, self.namespace, name, edit)
        except NotFound:
            return  # it was deleted meanwhile
        except KubeError as error:
            self.failures[subject] = f"{subject} is not paused: {error}"
            return
        self.report(f"{subject} {'paused' if was_written else 'was already paused'}")


def pause_pools(
    cluster: ManagementCluster,
    snapshot: Snapshot,
    pools: Sequence[Pool],
    report: Callable[[str], object],
    sleep: Callable[[float], object] = time.sleep,  # noqa: TID251 - Clock.wait would consume watch events
) -> list[str]:
    """Pause the given pools, then their MachineSets, then any Machines that are being updated in place.

    Return an error message for each object that could not be paused.
    """
    value = f"{BRAKE_VALUE_PREFIX}{whoami()} {snapshot.server_time:%Y-%m-%d %H:%M} UTC"
    brake = _Brake(cluster, snapshot.cluster.namespace, value, report)
    for pool in pools:
        brake.pause(pool_kind(pool.kind, pool.api_version), pool.name)

    for pool in pools:
        if pool.scope is Scope.WORKERS:
            _pause_machine_sets(brake, snapshot, pool, sleep)
    try:
        for name in _machines_in_update(cluster, snapshot, pools):
            brake.pause(MACHINE, name)
    except KubeError as error:
        brake.failures[MACHINE.name] = f"an in-place update may still be running: {error}"
    return list(brake.failures.values())


def _pause_machine_sets(brake: _Brake, snapshot: Snapshot, pool: Pool, sleep: Callable[[float], object]) -> None:
    expects_confirmation = f"{pool.kind} {pool.name}" not in brake.failures
    try:
        for name in _machine_sets_until_confirmed(brake.cluster, snapshot, pool, sleep, wait=expects_confirmation):
            brake.pause(MACHINE_SET, name)
    except (KubeError, _PauseNotConfirmed) as error:
        brake.failures[pool.uid] = f"{pool} may have a MachineSet that is not paused: {error}"


def _machines_in_update(cluster: ManagementCluster, snapshot: Snapshot, pools: Sequence[Pool]) -> list[str]:
    """Return the pools' Machines in an in-place update. They are listed again, because one may have just begun."""
    members: set[str] = set()
    for pool in pools:
        members.update(machine.name for machine in snapshot.machines_in_pool(pool))
    if not members:
        return []

    machines = cluster.list(MACHINE, snapshot.cluster.namespace, f"{CLUSTER_LABEL}={snapshot.cluster.name}", dict)
    conditions_path = CONDITIONS_PATH[cluster.served_version(MACHINE)]
    updating = set()
    for machine in machines:
        if read_in_place_update(machine, conditions_path).progress_message:
            updating.add(require_str(machine, "metadata", "name"))
    return sorted(members & updating)


class _PauseNotConfirmed(Exception):
    """Raised if a MachineDeployment was paused, but its controller does not confirm the pause in time."""


def _machine_sets_until_confirmed(
    cluster: ManagementCluster, snapshot: Snapshot, pool: Pool, sleep: Callable[[float], object], *, wait: bool
) -> Iterator[str]:
    """Yield the name of each of the pool's MachineSets once, until its controller confirms the pause.

    A reconcile that began earlier may create another MachineSet until the Paused condition turns True.
    Without `wait`, the MachineSets are listed only once.
    """
    kind = pool_kind(pool.kind, pool.api_version)
    seen: set[str] = set()
    for _ in range(_CONFIRM_ATTEMPTS):
        deployment = cluster.get(kind, snapshot.cluster.namespace, pool.name)
        names = {require_str(machine_set, "metadata", "name") for machine_set in _machine_sets(cluster, snapshot, pool)}
        yield from sorted(names - seen)
        seen |= names
        if not wait:
            return

        conditions_path = CONDITIONS_PATH[cluster.served_version(kind)]
        if get_condition(deployment, conditions_path, "Paused").status is not Ready.FALSE:
            return  # confirmed, or the controller does not report this condition
        sleep(_CONFIRM_INTERVAL_SECONDS)
    raise _PauseNotConfirmed("its controller has not confirmed the pause")


def _machine_sets(cluster: ManagementCluster, snapshot: Snapshot, pool: Pool) -> list[Object]:
    labels = f"{CLUSTER_LABEL}={snapshot.cluster.name}"
    machine_sets = cluster.list(MACHINE_SET, snapshot.cluster.namespace, labels, dict)
    return [machine_set for machine_set in machine_sets if get_owner(machine_set).uid == pool.uid]


def read_pause_annotations(cluster: ManagementCluster, snapshot: Snapshot, pool: Pool) -> list[PauseAnnotation]:
    """Return the paused annotations on a pool, its MachineSets and its Machines, in the order of their removal.

    The pool comes last, so that it stays paused if an earlier removal fails.
    """
    namespace = snapshot.cluster.namespace
    objects = []
    if pool.scope is Scope.WORKERS:
        objects += [(MACHINE_SET, machine_set) for machine_set in _machine_sets(cluster, snapshot, pool)]
    for machine in snapshot.machines_in_pool(pool):
        if machine.paused:
            with suppress(NotFound):
                objects.append((MACHINE, cluster.get(MACHINE, namespace, machine.name)))
    kind_of_pool = pool_kind(pool.kind, pool.api_version)
    objects.append((kind_of_pool, cluster.get(kind_of_pool, namespace, pool.name)))

    pauses = []
    for kind, resource in objects:
        if get_annotation(resource, PAUSED_ANNOTATION) is not None:
            pauses.append(PauseAnnotation(kind, require_str(resource, "metadata", "name"), read_brake_author(resource)))
    return pauses


def remove_pause_annotation(cluster: ManagementCluster, namespace: str, pause: PauseAnnotation) -> bool:
    """Remove this pause if `brake` set it. Return False if it has been removed or replaced since it was read."""

    def remove_pause(resource: Object) -> Object | None:
        if pause.brake_author and read_brake_author(resource) == pause.brake_author:
            return _with_pause(resource, None)
        return None

    with suppress(NotFound):
        return update_with_retry(cluster, pause.object_kind, namespace, pause.object_name, remove_pause)
    return False


def read_brake_author(resource: Object) -> str:
    """Return the author and time of the object's pause. Empty unless `brake`, and nothing else, has set it."""
    value = get_str(migrate_brake(resource), PAUSED_ANNOTATION)
    other_managers = _annotation_managers(resource) - {FIELD_MANAGER}
    if other_managers:
        return ""  # another tool has set the annotation too
    if value.startswith(BRAKE_VALUE_PREFIX):
        return value.removeprefix(BRAKE_VALUE_PREFIX)
    return ""


def _annotation_managers(resource: Object) -> set[str]:
    """Return the field managers that own the object's paused annotation."""
    managers = set()
    for entry in get_list(resource, "metadata", "managedFields"):
        if f"f:{PAUSED_ANNOTATION}" in get_dict(entry, "fieldsV1", "f:metadata", "f:annotations"):
            managers.add(get_str(entry, "manager"))
    return managers


def _add_pause(resource: Object, value: str) -> Object | None:
    """Return the paused object, or None if it has a pause already, which must not be overwritten."""
    if get_annotation(resource, PAUSED_ANNOTATION) is not None:
        return None
    return _with_pause(resource, value)


def _with_pause(resource: Object, value: str | None) -> Object:
    """Return the object with this value of the paused annotation. None removes it."""
    changed = migrate_brake(resource) | {PAUSED_ANNOTATION: value}
    annotations = {key: content for key, content in changed.items() if content is not None}
    return resource | {"metadata": resource["metadata"] | {"annotations": annotations}}
