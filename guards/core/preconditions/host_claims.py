"""List the machines that wait for a bare-metal host, and simulate which hosts they get.

Each waiting machine is one `HostClaim`. Providers pick any free host, even one that another machine needs, so the
simulation assumes the worst case for the pool that is being checked.

The claims that `assign_hosts` serves come from this Cluster (`local_claims`), from other Clusters (`foreign_claims`),
and from pools that will need a spare host later (`spare_claims`). A `HostDemand` says what one pool needs.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Snapshot
from guards.core.preconditions.host_demand import HostDemand
from guards.core.preconditions.hosts import HostClaim, Inventory


@dataclass(frozen=True, slots=True)
class HostAssignment:
    """What is left after hosts have been handed out to claims."""

    unserved_claims: list[HostClaim]
    remaining_hosts: set[str]


def assign_hosts(claims: Iterable[HostClaim], hosts: set[str], pool_hosts: frozenset[str]) -> HostAssignment:
    """Give each claim one of `hosts`, starting with those that the checked pool could have used (`pool_hosts`)."""
    remaining = set(hosts)
    unserved = []
    fewest_options_first = sorted(claims, key=lambda claim: len(claim.candidate_host_names & hosts))
    for claim in fewest_options_first:
        if options := claim.candidate_host_names & remaining:
            contested = options & pool_hosts
            # `min` only makes the choice deterministic.
            remaining.remove(min(contested or options))
        else:
            unserved.append(claim)
    return HostAssignment(unserved_claims=unserved, remaining_hosts=remaining)


def local_claims(
    snapshot: Snapshot, inventory: Inventory, checked: HostDemand, demands: Sequence[HostDemand]
) -> list[HostClaim]:
    """Return this Cluster's claims.

    A pool in `demands` has one for each replica without a host, even if its Machine does not exist yet. `checked` is
    the demand of the pool that is being checked, which is not reported as its own competitor.
    """
    claims = []
    for demand in demands:
        claim = _unreported_claim(demand) if demand is checked else _competing_claim(snapshot, inventory, demand)
        # A negative surplus is the number of hosts that the pool lacks.
        missing_host_count = max(0, -demand.surplus)
        claims += [claim] * missing_host_count
    return claims + _claims_of_other_pools(snapshot, inventory, demands)


def foreign_claims(snapshot: Snapshot, inventory: Inventory) -> list[HostClaim]:
    """Return the claims of other Clusters' machines."""
    local_names = {machine.name for machine in snapshot.machines}
    return [claim for claim in inventory.pending_claims if claim.machine_name not in local_names]


def spare_claims(demands: Iterable[HostDemand]) -> list[HostClaim]:
    """Return a claim for each spare host that these pools will need later in their rollouts."""
    claims = []
    for demand in demands:
        claims += [_unreported_claim(demand)] * demand.spares_needed
    return claims


def _unreported_claim(demand: HostDemand) -> HostClaim:
    """Return a claim that takes a host for the pool. Its empty description keeps it out of the list of competitors."""
    return HostClaim(description="", candidate_host_names=demand.usable_host_names)


def _competing_claim(snapshot: Snapshot, inventory: Inventory, demand: HostDemand) -> HostClaim:
    """Return a claim on any host that fits the pool's template, or one of its waiting machines."""
    machine_names = {machine.name for machine in snapshot.machines_in_pool(demand.pool)}
    candidates = demand.usable_host_names
    for claim in inventory.pending_claims:
        if claim.machine_name in machine_names:
            candidates |= claim.candidate_host_names
    return HostClaim(description=f"a new machine of {demand.pool}", candidate_host_names=candidates)


def _claims_of_other_pools(snapshot: Snapshot, inventory: Inventory, demands: Sequence[HostDemand]) -> list[HostClaim]:
    """Return the claims of this Cluster's machines that are neither deleting nor in a pool of `demands`."""
    counted_names = {machine.name for demand in demands for machine in snapshot.machines_in_pool(demand.pool)}
    other_names = {machine.name for machine in exclude_deleting(snapshot.machines) if machine.name not in counted_names}
    return [claim for claim in inventory.pending_claims if claim.machine_name in other_names]
