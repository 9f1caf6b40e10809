"""What every rule goes by: what one look saw, what earlier looks have taught, and what the run was asked for."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any

from guards.core.memory import Memory
from guards.core.model import Facts, Machine, Pool, Ready, Snapshot
from guards.parameters import SCOPES, Parameters, Scope

AFTER_UPDATE = timedelta(seconds=90)
"""The settle time of an in-place update, which can report its end before the reboot that it causes is noticed."""
KUBELET_LIMIT = timedelta(days=1)
"""An old kubelet is blamed on an in-place update for so long. A Talos patch can also pin its version."""


@dataclass(frozen=True)  # without slots: cached properties
class Look(Facts):
    """The one argument of a rule."""

    snapshot: Snapshot
    memory: Memory
    """With what this very look has taught."""
    parameters: Parameters

    @property
    def now(self) -> datetime:
        """The instant of this look, by our own steady clock."""
        return self.snapshot.taken_at

    @cached_property
    def scopes(self) -> tuple[Scope, ...]:
        """Those whose machines count in this run, in the order of waiting."""
        return tuple(scope for scope in SCOPES if self.parameters.covers(scope))

    def up_to(self, scope: Scope) -> tuple[Scope, ...]:
        """This scope and the one that it waits for: MachineSets create nothing until the control plane is stable."""
        return tuple(each for each in self.scopes if SCOPES.index(each) <= SCOPES.index(scope))

    @property
    def scopes_with_pools(self) -> tuple[Scope, ...]:
        return tuple(scope for scope in self.scopes if self.snapshot.pools_of(scope))

    @cached_property
    def pools(self) -> tuple[Pool, ...]:
        """Those that count in this run, in the order of waiting."""
        return tuple(pool for scope in self.scopes for pool in self.snapshot.pools_of(scope))

    @cached_property
    def machines(self) -> tuple[Machine, ...]:
        """Those that count in this run, foreign ones with the Cluster's labels too."""
        return tuple(machine for scope in self.scopes for machine in self.snapshot.machines_of(scope))

    @property
    def paused(self) -> tuple[str, ...]:
        """Everything paused that matters to this run, as `Kind name`."""
        cluster = self.snapshot.cluster
        found = [f"Cluster {cluster.name}"] if cluster.paused else []
        for scope in self.scopes:
            found += [what for pool in self.snapshot.pools_of(scope) for what in pool.paused]
            found += [f"Machine {machine.name}" for machine in self.snapshot.machines_of(scope) if machine.paused]
        return tuple(found)

    @cached_property
    def parked(self) -> tuple[Pool, ...]:
        """MachineDeployments that cannot roll, and that the run need not wait for yet: another pool has work."""
        busy = [pool for pool in self.pools if _is_busy(self.snapshot, pool)]
        stuck = [pool for pool in self.pools if is_paused(pool) or pool.wrong_strategy]
        others_go_on = any(pool not in stuck for pool in busy)
        workers = (pool for pool in stuck if pool.scope is Scope.WORKERS)
        return tuple(pool for pool in workers if others_go_on or pool not in busy)

    @cached_property
    def blocking_pauses(self) -> tuple[str, ...]:
        """`paused` without the parked pools, their MachineSets and their Machines."""
        aside = {what for pool in self.parked for what in pool.paused}
        aside |= {f"Machine {machine.name}" for pool in self.parked for machine in self.snapshot.machines_in(pool)}
        return tuple(what for what in self.paused if what not in aside)

    def progress_timeout(self, scope: Scope) -> timedelta:
        """Longest time without progress of a scope."""
        asked = self.parameters
        return asked.control_plane_timeout if scope is Scope.CONTROL_PLANE else asked.workers_timeout

    def remembering(self, **streaks: Any) -> "Look":
        """The same look with streaks that were continued by what it has counted: no count depends on a streak."""
        look = replace(self, memory=replace(self.memory, **streaks))
        look.worked_out.update(self.worked_out)
        return look


def is_paused(pool: Pool) -> bool:
    """Return whether the pool itself is paused, not only one of its MachineSets."""
    return str(pool) in pool.paused


def _is_busy(snapshot: Snapshot, pool: Pool) -> bool:
    machines = snapshot.machines_in(pool)
    return len(machines) != pool.replicas or any(
        m.outdated or not (is_available(m) and has_settled(m)) for m in machines
    )


def allowed(look: Look, *scopes: Scope) -> int:
    """How many machines of one budget may be down at the same time. Of a control plane never more than etcd can spare:
    the number is one for all pools, and meant for the workers where it is larger than 1.
    """
    limit = look.parameters.max_concurrent_unavailable
    if scopes != (Scope.CONTROL_PLANE,):
        return limit
    members = sum(pool.replicas for pool in look.snapshot.pools if pool.scope is Scope.CONTROL_PLANE)
    return min(limit, max(1, (members - 1) // 2))


def age(instant: datetime, look: Look) -> timedelta:
    """How old something is that the server has dated; never longer than since its clock jumped last, never negative.

    What lies in the future after a jump back has no age yet: a controller whose clock did not jump may have said it.
    """
    found = look.snapshot.server_time - instant
    if look.memory.ages_since is not None:
        found = min(found, look.now - look.memory.ages_since)
    return max(found, timedelta(0))


def is_young(machine: Machine, look: Look) -> bool:
    """Return whether the machine may still be starting: younger than the progress timeout, and its Node not lost."""
    has_died = bool(machine.node) and machine.kubelet_silent
    return not has_died and age(machine.created_at, look) < look.progress_timeout(machine.scope)


def is_hidden(machine: Machine) -> bool:
    """This look does not tell how it is."""
    return machine.stale or machine.unread


def is_ready(machine: Machine) -> bool:
    """Seen at this look: Ready is True."""
    return machine.ready is Ready.TRUE and not is_hidden(machine)


def is_available(machine: Machine) -> bool:
    """Seen at this look: Ready, a pool's own, and nothing is taking it away or changing it."""
    return is_ready(machine) and may_serve(machine)


def has_settled(machine: Machine) -> bool:
    """Ready for minReadySeconds, as Cluster API asks of the Machines of a MachineDeployment."""
    return machine.scope is not Scope.WORKERS or machine.available is Ready.TRUE


def updated_at(machine: Machine) -> datetime | None:
    """Return when the machine's last in-place update ended; None if one is running or it never had one."""
    return None if machine.updating else machine.update_changed_at


def is_settling(machine: Machine, look: Look) -> bool:
    """Return whether the machine has yet to run its version, and be Ready for AFTER_UPDATE, since its update ended.

    A change of Ready more than a progress timeout after the update is not attributed to it.
    """
    if (ended := updated_at(machine)) is None:
        return False
    if machine.old_kubelet and age(ended, look) < KUBELET_LIMIT:
        return True
    since = max(ended, machine.ready_since or ended)
    related = since - ended < look.progress_timeout(machine.scope)
    return related and not (machine.ready is Ready.TRUE and age(since, look) >= AFTER_UPDATE)


def is_in_update(machine: Machine, look: Look) -> bool:
    """Return whether an in-place update of the machine is running or has not settled."""
    return bool(machine.updating) or is_settling(machine, look)


def may_serve(machine: Machine) -> bool:
    """A pool's own, and nothing is taking it away or changing it."""
    unmet = machine.unmet and not is_hidden(machine)  # else its conditions are as old as the rest
    return machine.deleting_since is None and not (machine.foreign or machine.updating or unmet or machine.leaving)


def seen_available(snapshot: Snapshot) -> frozenset[str]:
    """UIDs of the machines that are. Nearly all are at nearly every look: what is asked of the others costs little."""
    return snapshot.once(_available)


def _available(snapshot: Snapshot) -> frozenset[str]:
    return frozenset(m.uid for m in snapshot.machines if is_available(m))


def others(snapshot: Snapshot) -> tuple[Machine, ...]:
    """The machines that are not."""
    return snapshot.once(_others)


def _others(snapshot: Snapshot) -> tuple[Machine, ...]:
    well = seen_available(snapshot)
    return tuple(machine for machine in snapshot.machines if machine.uid not in well)
