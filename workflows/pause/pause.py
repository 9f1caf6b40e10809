"""Pause and unpause pools, their MachineSets and any Machines that are being updated in place.

Only pauses that the `brake` command set are undone. To recognize them, `brake` writes the user's name into the value of
the paused annotation, which Cluster API ignores. The name is lost if the annotation is removed or overwritten.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from guards.core.model import Pool, Ready, Snapshot
from guards.kube.access import MACHINE, MACHINE_SET, Kind
from guards.kube.capi.conditions import NEW, condition
from guards.kube.capi.control_planes.registry import pool_kind
from guards.kube.capi.updates import read_update
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import annotation, items, mapping, owner, required, text
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, MARK, PAUSED_ANNOTATION
from workflows.live.edit import edit
from workflows.terminal.person import whoami

FIELD_MANAGER = "capi-rollout"
"""The CLI's field manager name, which the API server derives from the User-Agent.

Flux does not revert fields that this manager owns.
"""
OURS = "capi-rollout brake by "
"""Prefix of the value that the `brake` command writes to Cluster API's paused annotation.

The user name and the time follow it.
"""
BRAKED_ANNOTATION = f"{MARK}braked"
"""The annotation in which earlier releases recorded who ran `brake`.

Those releases set Cluster API's paused annotation to just "true".
"""
CONFIRM_TRIES, CONFIRM_EVERY = 20, 0.5
"""Number of checks, and seconds between them, while waiting for the MachineDeployment controller to confirm a pause."""


@dataclass(frozen=True, slots=True)
class Pause:
    """The paused annotation of one object."""

    kind: Kind
    name: str
    by: str
    """The author and time of the pause. Empty if `brake` did not set it."""

    def is_of(self, pool: Pool) -> bool:
        """Return whether the annotation is on the pool itself, and not on one of its MachineSets or Machines."""
        return (self.kind.name, self.name) == (pool.kind, pool.name)

    def __str__(self) -> str:
        return f"{self.kind.name} {self.name}"


def pull(
    cluster: ManagementCluster,
    snapshot: Snapshot,
    pools: Sequence[Pool],
    tell: Callable[[str], object],
    sleep: Callable[[float], object] = time.sleep,  # noqa: TID251 - Clock.wait would consume watch events
) -> list[str]:
    """Pause the given pools, then their MachineSets, then any Machines that are being updated in place.

    Return an error message for each object that could not be paused.
    """
    value = f"{OURS}{whoami()} {snapshot.server_time:%Y-%m-%d %H:%M} UTC"
    failures: dict[str, str] = {}

    def pause(kind: Kind, name: str) -> None:
        subject = f"{kind.name} {name}"
        try:
            done = edit(cluster, kind, snapshot.cluster.namespace, name, partial(_paused, value=value))
        except NotFound:
            return  # it was deleted meanwhile
        except KubeError as error:
            failures[subject] = f"{subject} is not paused: {error}"
            return
        tell(f"{subject} {'paused' if done else 'was already paused'}")

    for pool in pools:
        pause(pool_kind(pool.kind, pool.provider), pool.name)
    worker_pools = [pool for pool in pools if pool.scope is Scope.WORKERS]
    for pool in worker_pools:
        is_paused = pool.reference not in failures  # otherwise no confirmation will come
        try:
            for name in _sets_until_settled(cluster, snapshot, pool, sleep, wait=is_paused):
                pause(MACHINE_SET, name)
        except (KubeError, _Unconfirmed) as error:
            failures[pool.uid] = f"{pool} may have a MachineSet that is not paused: {error}"
    try:
        for name in _updating(cluster, snapshot, pools):
            pause(MACHINE, name)
    except KubeError as error:
        failures[MACHINE.name] = f"an in-place update may still be running: {error}"
    return list(failures.values())


def _updating(cluster: ManagementCluster, snapshot: Snapshot, pools: Sequence[Pool]) -> list[str]:
    """Return the pools' Machines that are being updated in place. Pausing a pool does not stop these updates.

    The Machines are listed again, because an update may have started since the last poll.
    """
    if not (members := {machine.name for pool in pools for machine in snapshot.machines_in(pool)}):
        return []
    found = cluster.list(MACHINE, snapshot.cluster.namespace, f"{CLUSTER_LABEL}={snapshot.cluster.name}", lambda m: m)
    where = NEW[cluster.served_version(MACHINE)]
    return sorted(members & {required(each, "metadata", "name") for each in found if read_update(each, where).state})


class _Unconfirmed(Exception):
    """Raised if a MachineDeployment was paused, but its controller does not confirm the pause in time."""


def _sets_until_settled(
    cluster: ManagementCluster, snapshot: Snapshot, pool: Pool, sleep: Callable[[float], object], *, wait: bool
) -> Iterator[str]:
    """Yield the name of each of the MachineDeployment's MachineSets once, relisting until its controller confirms the
    pause.

    A reconcile that began earlier may create another MachineSet until the Paused condition turns True.
    """
    kind, seen = pool_kind(pool.kind, pool.provider), set[str]()
    for _ in range(CONFIRM_TRIES):
        deployment = cluster.get(kind, snapshot.cluster.namespace, pool.name)
        names = {required(each, "metadata", "name") for each in _sets(cluster, snapshot, pool)}
        yield from sorted(names - seen)
        seen |= names
        if not wait or condition(deployment, NEW[cluster.served_version(kind)], "Paused").status is not Ready.FALSE:
            return
        sleep(CONFIRM_EVERY)
    raise _Unconfirmed("its controller has not confirmed the pause")


def _sets(cluster: ManagementCluster, snapshot: Snapshot, pool: Pool) -> list[Object]:
    labels = f"{CLUSTER_LABEL}={snapshot.cluster.name}"
    found = cluster.list(MACHINE_SET, snapshot.cluster.namespace, labels, lambda item: item)
    return [each for each in found if owner(each).uid == pool.uid]


def pauses(cluster: ManagementCluster, snapshot: Snapshot, pool: Pool) -> list[Pause]:
    """Return the paused annotations on a pool and on its MachineSets and Machines, in the order in which to remove
    them.

    The pool comes last, so that it stays paused if an earlier removal fails.
    """
    kind = pool_kind(pool.kind, pool.provider)
    found = [(MACHINE_SET, each) for each in (_sets(cluster, snapshot, pool) if pool.scope is Scope.WORKERS else ())]
    for machine in (each for each in snapshot.machines_in(pool) if each.paused):
        with suppress(NotFound):
            found.append((MACHINE, cluster.get(MACHINE, snapshot.cluster.namespace, machine.name)))
    found.append((kind, cluster.get(kind, snapshot.cluster.namespace, pool.name)))
    return [
        Pause(kind, required(item, "metadata", "name"), braked_by(item))
        for kind, item in found
        if annotation(item, PAUSED_ANNOTATION) is not None
    ]


def lift(cluster: ManagementCluster, namespace: str, pause: Pause) -> bool:
    """Remove this pause if `brake` set it. Return False if it has been removed or replaced since it was read."""

    def lifted(item: Object) -> Object | None:
        return _annotated(item, None) if pause.by and braked_by(item) == pause.by else None

    with suppress(NotFound):
        return edit(cluster, pause.kind, namespace, pause.name, lifted)
    return False


def braked_by(item: Object) -> str:
    """Return the author and time of the object's `brake` pause.

    Empty if it is not paused, or was paused by something else.
    """
    value = annotation(item, PAUSED_ANNOTATION) or ""
    if _managers(item) - {FIELD_MANAGER}:
        return ""
    if value.startswith(OURS):
        return value.removeprefix(OURS)
    # Earlier releases never paused a MachineSet, but Cluster API copies their annotation to it.
    earlier = value == "true" and text(item, "kind") != MACHINE_SET.name
    return annotation(item, BRAKED_ANNOTATION) or "" if earlier else ""


def _managers(item: Object) -> set[str]:
    return {
        text(entry, "manager")
        for entry in items(item, "metadata", "managedFields")
        if f"f:{PAUSED_ANNOTATION}" in mapping(entry, "fieldsV1", "f:metadata", "f:annotations")
    }


def _paused(item: Object, value: str) -> Object | None:
    return _annotated(item, value) if annotation(item, PAUSED_ANNOTATION) is None else None


def _annotated(item: Object, value: str | None) -> Object:
    changed = mapping(item, "metadata", "annotations") | {PAUSED_ANNOTATION: value, BRAKED_ANNOTATION: None}
    return item | {"metadata": item["metadata"] | {"annotations": {k: v for k, v in changed.items() if v is not None}}}
