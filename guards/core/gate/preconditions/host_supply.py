"""Check that a bare-metal host will be available for every replacement machine of a pool.

A new machine normally reuses the host of the one that it replaces. Three kinds of fault can prevent that:

- `host-match`: the host does not fit the pool's new template.
- `host-power`: the host cannot be power-cycled.
- `host-contention`: a waiting machine of another pool may take the host.

A fault fails the precondition if there are too few spare hosts, or if no spare host could make up for it. Once the
host of a dead machine is retired, the deletion no longer depends on it, so a spare makes up for any fault.

Each waiting machine is one `HostClaim`. Providers pick any free host, even one that another machine needs, so the
simulation assumes the worst case for the pool that is being checked.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.preconditions.hosts import Host, HostClaim, HostProblem, HostState, Inventory
from guards.core.model import Machine, Pool, Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.wording.host_providers import DEAD_HOST_PAGE, may_have_dead_host
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import safe_remedy
from guards.shared.messages.rules import RuleId
from guards.shared.preconditions import is_waived

_RETIRED = HostProblem("is retired", f"undo that if it is repaired ({DEAD_HOST_PAGE})")
_UNIDENTIFIED = HostProblem("cannot be identified", "check its infrastructure machine", is_inconclusive=True)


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
    """The bare-metal hosts that one pool frees and needs during the rest of its rollout.

    For example, a pool of two replicas runs on hosts A and B, and its new template does not fit B. The rollout frees
    both hosts but can reuse only A, so it needs one spare.
    """

    pool: Pool
    usable_host_names: frozenset[str]  # those that fit the pool's new template
    freed_hosts: tuple[Host, ...]  # those of the machines that the rollout has yet to remove
    faults: tuple[HostFault, ...]
    lost_host_names: frozenset[str]  # freed, but with a fault that the user has not waived
    surplus: int  # the machines with a host, minus the replicas; negative while a replica waits for a host
    unidentified_machines: tuple[Machine, ...]  # working, and to be removed, but their host is not in the inventory

    @property
    def spares_needed(self) -> int:
        """How many other hosts the pool needs to make up for those that it cannot reuse."""
        return len(self.lost_host_names) - max(0, self.surplus)

    @property
    def unreported_claim(self) -> HostClaim:
        """A claim that takes a host for the pool. Its empty description keeps it out of the list of competitors."""
        return HostClaim(description="", candidate_host_names=self.usable_host_names)


@dataclass(frozen=True, slots=True)
class _HostShortage:
    """The faults that no spare host makes up for."""

    certain: Sequence[HostFault] = ()  # these remain even once the hosts that are being released are free
    possible: Sequence[HostFault] = ()  # these remain only until the `awaited_hosts` are free
    awaited_hosts: Sequence[Host] = ()


def host_outcomes(
    snapshot: Snapshot,
    pool: Pool,
    inventory: Inventory,
    waivers: Collection[str] = (),
    demands: Sequence[HostDemand] = (),
) -> Iterator[PreconditionOutcome]:
    """Yield why the pool's new machines might get no host. `inventory.template_matches` must have the pool.

    To check many pools, call `compute_host_demands` once, and pass its result as `demands`.
    """
    match_error = inventory.template_matches[pool.reference].match_error
    if match_error:
        yield PreconditionOutcome(
            "host-match", Status.UNKNOWN, pool_reference=pool.reference, object_name=pool.name, message=match_error
        )
        if not is_waived(waivers, "host-match", pool.name):
            return

    if not demands:
        demands = compute_host_demands(snapshot, inventory, waivers)
    demand = next(other for other in demands if other.pool == pool)
    for machine in demand.unidentified_machines:
        text = f"the host of Machine {machine.name} cannot be identified"
        check = safe_remedy(f"check the infrastructure machine of {machine.name}")
        yield PreconditionOutcome(
            "host-match",
            Status.UNKNOWN,
            pool_reference=pool.reference,
            object_name=machine.name,
            message=text,
            machine_name=machine.name,
            remedies=(check,),
        )

    shortage = _find_shortage(snapshot, inventory, waivers, demand, demands)
    yield from _report_faults(demand, shortage, waivers)


def _report_faults(
    demand: HostDemand, shortage: _HostShortage, waivers: Collection[str]
) -> Iterator[PreconditionOutcome]:
    """Yield an outcome for each host fault that no spare host makes up for, and for each that the user has waived."""
    pool = demand.pool
    certain_faults = set(shortage.certain)
    possible_faults = set(shortage.possible)
    for fault in dict.fromkeys([*demand.faults, *shortage.certain, *shortage.possible]):
        fix = f"for {fault.host}, {fault.problem.fix}"
        if fault.problem.blocks_deletion:
            fix += f", or retire it if it is dead and beyond repair ({DEAD_HOST_PAGE})"
            yield _fault_outcome(pool, fault, Status.FAILED, "the deletion of the Machine would not finish", fix)
        elif fault.problem.skips_wipe:
            consequence = "the successor would start with the old configuration"
            yield _fault_outcome(pool, fault, Status.FAILED, consequence, fix)
        elif fault in certain_faults:
            status = Status.UNKNOWN if fault.problem.is_inconclusive else Status.FAILED
            yield _fault_outcome(pool, fault, status, "too few other hosts are free", f"{fix}, or add a host")
        elif fault in possible_faults:
            pending = join_truncated(str(host) for host in shortage.awaited_hosts)
            wait = f"wait for the cleaning of {pending}"
            yield _fault_outcome(pool, fault, Status.UNKNOWN, "too few other hosts are free yet", wait)
        elif fault.is_waived_by(waivers):
            # A waived host counts as reusable, so no spare was sought for it. Its fault is still reported as failed:
            # the gate applies the waivers to the outcomes afterwards.
            yield _fault_outcome(pool, fault, Status.FAILED, "no other host is set aside for it", fix)


def _fault_outcome(pool: Pool, fault: HostFault, status: Status, consequence: str, fix: str) -> PreconditionOutcome:
    host = fault.host
    text = f"{host} of Machine {host.machine_name} {fault.problem.cause}, and {consequence}"
    return PreconditionOutcome(
        fault.rule,
        status,
        pool_reference=pool.reference,
        object_name=host.name,
        message=text,
        machine_name=host.machine_name,
        remedies=(safe_remedy(fix),),
    )


def compute_host_demands(snapshot: Snapshot, inventory: Inventory, waivers: Collection[str]) -> list[HostDemand]:
    pools = [pool for pool in snapshot.pools if pool.reference in inventory.template_matches]
    return [_compute_demand(snapshot, pool, inventory, waivers) for pool in pools]


def _compute_demand(snapshot: Snapshot, pool: Pool, inventory: Inventory, waivers: Collection[str]) -> HostDemand:
    misfits = inventory.template_matches[pool.reference].problems_by_host
    host_by_machine = {host.machine_name: host for host in inventory.hosts}
    hosted_names = set()
    for machine in exclude_deleting(snapshot.machines_in_pool(pool)):
        if machine.name in host_by_machine or machine.has_host or machine.node_name:
            hosted_names.add(machine.name)

    freed = []
    faults: list[HostFault] = []
    unidentified = []  # these have a host, but the inventory does not say which
    for machine in machines_to_replace(snapshot, pool):
        is_dead = may_have_dead_host(machine)
        if host := host_by_machine.get(machine.name):
            freed.append(host)
            faults += _host_faults(host, misfits.get(host.name), is_dead=is_dead)
        elif machine.name in hosted_names and is_dead:
            unknown_host = Host("host", machine.name, HostState.TAKEN, machine.name)
            faults.append(HostFault("host-match", unknown_host, _UNIDENTIFIED))
        elif machine.name in hosted_names:
            unidentified.append(machine)

    return HostDemand(
        pool=pool,
        usable_host_names=frozenset(host.name for host in inventory.hosts if host.name not in misfits),
        freed_hosts=tuple(freed),
        faults=tuple(faults),
        lost_host_names=frozenset(fault.host.name for fault in faults if not fault.is_waived_by(waivers)),
        surplus=len(hosted_names) - pool.replicas,
        unidentified_machines=tuple(unidentified),
    )


def _host_faults(host: Host, misfit: HostProblem | None, *, is_dead: bool) -> Iterator[HostFault]:
    if is_dead and host.is_retired:
        yield HostFault("host-match", host, _RETIRED)
        return
    if misfit:
        yield HostFault("host-match", host, misfit)
    if host.power_problem:
        yield HostFault("host-power", host, host.power_problem)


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


def _find_shortage(
    snapshot: Snapshot,
    inventory: Inventory,
    waivers: Collection[str],
    demand: HostDemand,
    demands: Sequence[HostDemand],
) -> _HostShortage:
    """Compare the `demand` of one pool with the supply of hosts. `demands` has those of all pools.

    For example, a pool cannot reuse host B (a "fault"), and host C is free. That is enough. But if a machine of another
    cluster is waiting and could use C, it is assumed to get C, and the shortage is certain. If a suitable host D is
    being wiped meanwhile, the shortage lasts only until D is free.
    """
    free, releasing = _find_supply(snapshot, inventory, waivers)
    # A successor in mid-replacement waits for its predecessor's host, so this Cluster gets the released hosts first.
    local_claims = _local_claims(snapshot, inventory, demand, demands)
    unserved_claims, awaited = _assign_hosts(local_claims, releasing, demand.usable_host_names)
    local_names = {machine.name for machine in snapshot.machines}
    foreign_claims = [claim for claim in inventory.pending_claims if claim.machine_name not in local_names]
    claims = unserved_claims + foreign_claims

    if faults := _shortage_causes(demand, demands, claims, free | awaited, waivers):
        return _HostShortage(certain=faults)
    return _HostShortage(
        possible=_shortage_causes(demand, demands, claims, free, waivers),
        awaited_hosts=[host for host in inventory.hosts if host.name in awaited],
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
    demands: Sequence[HostDemand],
    claims: list[HostClaim],
    supply: set[str],
    waivers: Collection[str],
) -> list[HostFault]:
    """Return why the pool's new machines may get no host out of `supply`. Empty if there are enough hosts."""
    unserved_claims, remaining_hosts = _assign_hosts(claims, supply, demand.usable_host_names)
    spare_claims = []  # for the spare hosts that the other pools will need later in their rollouts
    for other in demands:
        if other is not demand:
            spare_claims += [other.unreported_claim] * other.spares_needed
    _, spare_hosts = _assign_hosts(spare_claims, remaining_hosts, demand.usable_host_names)
    spares_left = len(spare_hosts & demand.usable_host_names)

    competitors = [claim for claim in unserved_claims if claim.is_competitor]
    contentions = _find_contentions(demand, competitors)
    # Each competitor takes only one host.
    at_risk = {fault.host.name for fault in contentions if not fault.is_waived_by(waivers)}
    takers = [claim for claim in competitors if claim.candidate_host_names & at_risk]
    if demand.spares_needed + min(len(at_risk), len(takers)) > spares_left:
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
            fix = "revert that pool's change if it has more machines than replicas, or else scale it down"
            faults.append(HostFault("host-contention", host, HostProblem(cause, fix)))
    return faults


def _assign_hosts(
    claims: Iterable[HostClaim], hosts: set[str], pool_hosts: frozenset[str]
) -> tuple[list[HostClaim], set[str]]:
    """Give each claim one of `hosts`, and return the claims and the hosts that are left.

    Those that the checked pool could have used (`pool_hosts`) are given away first.
    """
    remaining = set(hosts)
    unserved = []
    fewest_options_first = sorted(claims, key=lambda claim: len(claim.candidate_host_names & hosts))
    for claim in fewest_options_first:
        if options := claim.candidate_host_names & remaining:
            contested = options & pool_hosts
            remaining.remove(min(contested or options))  # `min` only makes the choice deterministic
        else:
            unserved.append(claim)
    return unserved, remaining


def _local_claims(
    snapshot: Snapshot, inventory: Inventory, checked: HostDemand, demands: Sequence[HostDemand]
) -> list[HostClaim]:
    """Return this Cluster's claims.

    A pool in `demands` has one for each replica without a host, even if its Machine does not exist yet. `checked` is
    the demand of the pool that is being checked, which is not reported as its own competitor.

    Another pool can also have a waiting Machine beyond its replicas, left by a rollout that began with a surge. It
    takes a freed host like any other.
    """
    claims = []
    # The machines of the other pools count only if they have a pending claim.
    uncounted_names = {machine.name for machine in exclude_deleting(snapshot.machines)}
    for demand in demands:
        machine_names = {machine.name for machine in snapshot.machines_in_pool(demand.pool)}
        waiting_names = {claim.machine_name for claim in inventory.pending_claims} & machine_names & uncounted_names
        uncounted_names -= machine_names
        if demand is checked:
            claims += [demand.unreported_claim] * max(0, -demand.surplus)
        else:
            claims += [_competing_claim(inventory, demand, machine_names)] * max(len(waiting_names), -demand.surplus)
    return claims + [claim for claim in inventory.pending_claims if claim.machine_name in uncounted_names]


def _competing_claim(inventory: Inventory, demand: HostDemand, machine_names: set[str]) -> HostClaim:
    """Return a claim on any host that fits the pool's template, or one of its waiting machines."""
    candidates = demand.usable_host_names
    for claim in inventory.pending_claims:
        if claim.machine_name in machine_names:
            candidates |= claim.candidate_host_names
    return HostClaim(description=f"a new machine of {demand.pool}", candidate_host_names=candidates)
