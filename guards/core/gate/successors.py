"""Check that Cluster API would create a worker's successor, which it does not verify before deleting the worker."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate import commands
from guards.core.gate.order import living
from guards.core.gate.removals import Removal
from guards.core.gate.versions import awaits_version, numbers, skew, waits_for_control_plane
from guards.core.look import Look
from guards.core.model import Pool
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.preconditions import is_waived

REACTION = timedelta(minutes=1)
"""The time that the provider of an unsupported control plane gets to start an upgrade from the same commit."""


def no_successor(look: Look, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield the reasons why a removed worker would get no successor.

    Unfilled replicas and surplus machines need none.
    """
    if pool.scope is not Scope.WORKERS:
        return
    staying = len(living(look.snapshot.machines_in(pool))) - len(removal.machines)
    if removal.machines and staying < pool.replicas:
        yield from not_created(look, pool)
    if all(each.outdated for each in pool.sets):
        text = f"no MachineSet has the new template yet; if that lasts: {commands.nudge(look, pool)}, and then"
        yield Finding("order", f"{text}: {commands.kubectl(look, f'describe machinedeployment {pool.name}')}")


def not_created(look: Look, pool: Pool) -> Iterator[Finding]:
    """Yield the reasons why Cluster API would not create a machine for this MachineDeployment now."""
    snapshot = look.snapshot
    known = snapshot.pools_of(Scope.CONTROL_PLANE)
    if awaits_version(snapshot, pool):
        yield Finding("order", pool.pending)
    if not known:
        yield from unfinished_control_plane(look)
    versions = [each.version for each in known or snapshot.machines_of(Scope.CONTROL_PLANE)]
    why = skew(pool, min(versions, key=numbers, default=""), "the control plane")
    if why and not is_waived(look.parameters.waive, "version-skew", pool.name):
        if not known and look.now - look.memory.started_at < REACTION:
            yield Finding("order", f"waiting for the control plane to start its upgrade: {why}")
        yield Finding("version-skew", f"{why}, or Cluster API creates no replacement; correct it in git")
    if waits_for_control_plane(snapshot, pool):
        yield Finding("order", "Cluster API creates no successor until the control plane has its new version")


def unfinished_control_plane(look: Look) -> Iterator[Finding]:
    """Yield signs of an unfinished control-plane rollout from the Machines and the Cluster, even
    for unsupported kinds.
    """
    cluster, machines = look.snapshot.cluster, look.snapshot.machines_of(Scope.CONTROL_PLANE)
    if len({m.version for m in machines}) > 1:
        yield Finding("order", "the control-plane machines have different versions")
    if look.snapshot.pools_of(Scope.CONTROL_PLANE) or not (machines or look.memory.control_plane_size):
        return  # a hosted control plane has replicas, but no Machines
    desired, count = cluster.control_plane_replicas or look.memory.control_plane_size, len(living(machines))
    if count < desired:
        yield Finding("order", f"waiting for the control plane ({count} of {desired} machines exist)")
    if (done := cluster.control_plane_up_to_date) is not None and done < desired:
        yield Finding("order", f"the control plane is rolling out ({done} of {desired} machines are up to date)")
