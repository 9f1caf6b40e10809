"""Decide whether enough spare hosts remain for a pool once every other waiting machine has taken one.

For example, a pool cannot reuse host B (a "fault"), and host C is free. That is enough. But if a machine of another
cluster is waiting and could use C, it is assumed to get C, and the shortage is certain. If a suitable host D is being
wiped meanwhile, the shortage lasts only until D is free.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from guards.core.model import Snapshot
from guards.core.preconditions.host_claims import assign_hosts, foreign_claims, local_claims, spare_claims
from guards.core.preconditions.host_demand import HostDemand, HostFault
from guards.core.preconditions.hosts import Host, HostClaim, HostProblem, HostState, Inventory
from guards.core.wording import join_truncated
from guards.shared.preconditions import is_waived


@dataclass(frozen=True, slots=True)
class HostShortage:
    """The faults that no spare host makes up for."""

    certain: Sequence[HostFault] = ()
    """The faults that remain even once the hosts that are being released are free."""
    possible: Sequence[HostFault] = ()
    """The faults that remain only until the `awaited_hosts` are free."""
    awaited_hosts: Sequence[Host] = ()


def find_shortage(
    snapshot: Snapshot,
    inventory: Inventory,
    waivers: Collection[str],
    *,
    demand: HostDemand,
    demands: Sequence[HostDemand],
) -> HostShortage:
    """Compare the `demand` of one pool with the supply of hosts. `demands` has those of all pools."""
    free, releasing = _find_supply(snapshot, inventory, waivers)
    # A successor in mid-replacement waits for its predecessor's host, so this Cluster gets the released hosts first.
    reuse = assign_hosts(local_claims(snapshot, inventory, demand, demands), releasing, demand.usable_host_names)
    claims = reuse.unserved_claims + foreign_claims(snapshot, inventory)
    other_demands = [other for other in demands if other is not demand]

    if faults := _shortage_causes(demand, other_demands, claims, free | reuse.remaining_hosts, waivers):
        return HostShortage(certain=faults)
    return HostShortage(
        possible=_shortage_causes(demand, other_demands, claims, free, waivers),
        awaited_hosts=[host for host in inventory.hosts if host.name in reuse.remaining_hosts],
    )


def _find_supply(snapshot: Snapshot, inventory: Inventory, waivers: Collection[str]) -> tuple[set[str], set[str]]:
    """Return the names of the usable hosts that are free, and of those that are being released."""
    deleting = {machine.name for machine in snapshot.machines if machine.deleting_since}
    free = set()
    releasing = set()
    for host in inventory.hosts:
        if host.power_problem and not is_waived(waivers, "host-power", host.name):
            continue  # it cannot be power-cycled
        if host.state is HostState.FREE:
            free.add(host.name)
        if host.state is HostState.RELEASING or host.machine_name in deleting:
            releasing.add(host.name)
    return free, releasing


def _shortage_causes(
    demand: HostDemand,
    other_demands: list[HostDemand],
    claims: list[HostClaim],
    supply: set[str],
    waivers: Collection[str],
) -> list[HostFault]:
    """Return why the pool's new machines may get no host out of `supply`. Empty if there are enough hosts."""
    usable = demand.usable_host_names
    after_claims = assign_hosts(claims, supply, usable)
    after_other_pools = assign_hosts(spare_claims(other_demands), after_claims.remaining_hosts, usable)
    spares_left = len(after_other_pools.remaining_hosts & usable)

    competitors = [claim for claim in after_claims.unserved_claims if claim.is_competitor]
    contentions = _find_contentions(demand, competitors)
    if demand.spares_needed + _count_taken_hosts(contentions, competitors, waivers) > spares_left:
        return [*demand.faults, *contentions]
    return []


def _find_contentions(demand: HostDemand, competitors: list[HostClaim]) -> list[HostFault]:
    """Return a fault for each reusable host that a machine of another pool could take once it is free."""
    faults = []
    for host in demand.freed_hosts:
        if host.name in demand.lost_host_names:
            continue
        takers = {claim.description for claim in competitors if host.name in claim.candidate_host_names}
        if takers:
            cause = f"could be taken by {join_truncated(sorted(takers))}, which is waiting for a host"
            faults.append(HostFault("host-contention", host, HostProblem(cause, fix="scale that pool down")))
    return faults


def _count_taken_hosts(contentions: list[HostFault], competitors: list[HostClaim], waivers: Collection[str]) -> int:
    """Return how many hosts the pool can lose to its competitors, each of which takes only one."""
    at_risk = {fault.host.name for fault in contentions if not fault.is_waived_by(waivers)}
    takers = [claim for claim in competitors if claim.candidate_host_names & at_risk]
    return min(len(at_risk), len(takers))
