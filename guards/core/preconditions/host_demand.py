"""Work out which bare-metal hosts a pool's rollout frees, and how many spare hosts it needs.

For example, a pool of two replicas runs on hosts A and B, and its new template does not fit B. The rollout frees both
hosts but can reuse only A, so it needs one spare.
"""

from collections.abc import Collection
from dataclasses import dataclass

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Pool, Snapshot
from guards.core.preconditions.hosts import Host, HostProblem, Inventory
from guards.shared.preconditions import is_waived
from guards.shared.rules import RuleId


@dataclass(frozen=True, slots=True)
class HostFault:
    """A reason why a removed machine's bare-metal host may not be reusable for its replacement."""

    rule: RuleId
    host: Host
    problem: HostProblem

    def is_waived_by(self, waivers: Collection[str]) -> bool:
        return is_waived(waivers, self.rule, self.host.name)


@dataclass(frozen=True, slots=True)
class HostDemand:
    """The bare-metal hosts that one pool frees and needs during the rest of its rollout."""

    pool: Pool
    usable_host_names: frozenset[str]
    """The names of the bare-metal hosts that the pool's new machines could be provisioned on."""
    freed_hosts: tuple[Host, ...]
    """The hosts of the machines that the rollout has yet to remove."""
    faults: tuple[HostFault, ...]
    lost_host_names: frozenset[str]
    """The names of the freed hosts that cannot be reused, because of a fault that the user has not waived."""
    surplus: int
    """The number of the pool's machines that have a host, minus its desired replicas.

    Negative while a replica waits for a host.
    """
    unidentified_machines: tuple[Machine, ...]
    """The machines to remove whose host is not in the inventory."""

    @property
    def spares_needed(self) -> int:
        """How many other hosts the pool needs to make up for those that it cannot reuse."""
        return len(self.lost_host_names) - max(0, self.surplus)


def compute_host_demands(snapshot: Snapshot, inventory: Inventory, waivers: Collection[str]) -> list[HostDemand]:
    """Return which hosts each pool frees and needs."""
    pools = [pool for pool in snapshot.pools if pool.reference in inventory.template_matches]
    return [_compute_demand(snapshot, pool, inventory, waivers) for pool in pools]


def _compute_demand(snapshot: Snapshot, pool: Pool, inventory: Inventory, waivers: Collection[str]) -> HostDemand:
    """Return which hosts the pool's rollout frees, and which of them its new machines cannot use."""
    misfits = inventory.template_matches[pool.reference].problems_by_host
    host_by_machine = {host.machine_name: host for host in inventory.hosts}
    machines = exclude_deleting(snapshot.machines_in_pool(pool))
    hosted_names = set()
    for machine in machines:
        if machine.name in host_by_machine or machine.has_host or machine.node_name:
            hosted_names.add(machine.name)

    to_replace = [machine for machine in machines_to_replace(snapshot, pool) if machine.name in hosted_names]
    freed = tuple(host_by_machine[machine.name] for machine in to_replace if machine.name in host_by_machine)

    faults = []
    for host in freed:
        if misfit := misfits.get(host.name):
            faults.append(HostFault("host-match", host, misfit))
        if host.power_problem:
            faults.append(HostFault("host-power", host, host.power_problem))
    return HostDemand(
        pool=pool,
        usable_host_names=frozenset(host.name for host in inventory.hosts if host.name not in misfits),
        freed_hosts=freed,
        faults=tuple(faults),
        lost_host_names=frozenset(fault.host.name for fault in faults if not fault.is_waived_by(waivers)),
        surplus=len(hosted_names) - pool.replicas,
        unidentified_machines=tuple(machine for machine in to_replace if machine.name not in host_by_machine),
    )


def machines_to_replace(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    """Return the pool's machines that the rollout is yet to remove. An in-place update frees no host."""
    in_place_sets = {machine_set.uid for machine_set in pool.machine_sets if machine_set.updates_in_place}
    outdated_sets = {machine_set.uid for machine_set in pool.machine_sets if machine_set.is_outdated}
    machines = []
    for machine in exclude_deleting(snapshot.machines_in_pool(pool)):
        is_outdated = machine.outdated_reasons or machine.machine_set_uid in outdated_sets
        if is_outdated and not machine.in_place_update_message and machine.machine_set_uid not in in_place_sets:
            machines.append(machine)
    return machines
