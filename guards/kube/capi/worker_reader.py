"""Read a Cluster's MachineSets and MachineDeployments.

They stay cached until a watch reports a change, and a watch can lag. Machines are listed at every poll, so they can
reveal a stale cache earlier: a worker has left, or has an owner that the cache lacks.
"""

from typing import NamedTuple

from guards.kube.access import MACHINE_DEPLOYMENT, MACHINE_SET
from guards.kube.capi import rows
from guards.kube.capi.listings import ObjectCache
from guards.kube.capi.machines import ParsedMachine


class WorkerObjects(NamedTuple):
    machine_sets: tuple[rows.ParsedPool, ...] = ()
    deployments: tuple[rows.ParsedPool, ...] = ()


class WorkerReader:
    """Reads the owners of one Cluster's worker Machines, poll after poll."""

    def __init__(self, cache: ObjectCache) -> None:
        self._cache = cache
        self._worker_uids: frozenset[str] = frozenset()
        """The UIDs of the worker Machines at the last poll, except those being deleted."""

    def read(self, machines: list[ParsedMachine]) -> WorkerObjects:
        """Return the MachineSets and MachineDeployments, from the cache unless `machines` show that it is stale."""
        workers = [machine for machine in machines if not machine.is_control_plane]
        worker_uids = frozenset(worker.uid for worker in workers if worker.deleting_since is None)
        departed_uids = self._worker_uids - worker_uids
        if departed_uids:
            # A worker has left, so its MachineSet may have been scaled down before the watch could report that.
            self._cache.invalidate((MACHINE_SET, MACHINE_DEPLOYMENT))
        self._worker_uids = worker_uids

        set_uids = {row.owner.uid for row in machines if row.owner.kind == MACHINE_SET.name}
        sets = self._cache.list_including(MACHINE_SET, rows.parse_machine_set, _uid, set_uids)
        deployment_uids = {row.owner.uid for row in sets if row.owner.kind == MACHINE_DEPLOYMENT.name}
        deployments = self._cache.list_including(MACHINE_DEPLOYMENT, rows.parse_deployment, _uid, deployment_uids)
        return WorkerObjects(machine_sets=tuple(sets), deployments=tuple(deployments))


def _uid(row: rows.ParsedPool) -> str:
    return row.uid
