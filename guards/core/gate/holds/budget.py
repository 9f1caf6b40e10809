"""The holds that keep the number of unavailable machines within `maxConcurrentUnavailable`.

They count the worst case, in which every permit that can still be used has been used (`machines.accounting`).

Each hold gets a `PermitRequest` for one removal from one pool, and yields its objections, the most important first:

- `budget_holds` looks across pools. A pool's *peers* share its budget: those of its scope, or all
  of them with `budgetScope: cluster`.
- `one_machine_per_pool_holds` looks inside the pool. Even with a budget of 2, two healthy workers of a pool go in turn.
- `availability_loss_holds` covers a removal that should need no budget, such as that of a surplus machine.
- `reboot_holds` is the only one that the state of the machine of `--replace` itself can cause, and only for a while.

A machine is *stable* once it has been available for long enough to be relied on.
"""

from collections.abc import Collection, Iterator

from guards.core.gate.conditions.priority import queued_repairs
from guards.core.gate.conditions.upgrade_cycle import count_stranded_replicas, upgrade_cycle_holds
from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import count_stable_machines, count_worst_case_down, is_gate_open
from guards.core.gate.machines.health import is_down, is_named, is_stable, unstable_uids, was_named_when_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, is_in_update, is_ready, max_unavailable_in
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated, names_with_verb, waiting_for
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy, new_run_remedy


def budget_holds(request: PermitRequest) -> Iterator[Finding]:
    """Let a machine go only if the budget has room for it beside everything else that uses the budget."""
    poll = request.poll
    pool = request.pool
    scopes = SCOPES if poll.parameters.budget_scope is BudgetScope.CLUSTER else (pool.scope,)
    peers = [peer for peer in poll.snapshot.pools if peer is not pool and peer.scope in scopes]

    usage = _count_budget_usage(request, scopes, peers)
    limit = max_unavailable_in(poll, *scopes)
    if sum(usage.values()) < limit:
        return

    # Stranded workers come back only after the control plane's upgrade, so waiting would not free the budget.
    stranded_count = sum(count_stranded_replicas(poll, peer) for peer in peers)
    if stranded_count >= limit:
        submit = commands.submit_with_budget_per_scope(poll)
        separate_budgets = new_run_remedy(submit, text="roll with a budget for each scope")
        yield from upgrade_cycle_holds(poll, pool, request.removal, "the shared budget is used up", separate_budgets)
    yield Finding("budget", f"the budget of {limit} is in use by {join_truncated(usage)}")


def _count_budget_usage(request: PermitRequest, scopes: Collection[Scope], peers: list[Pool]) -> dict[str, int]:
    """Return how much of the budget each pool or orphaned Machine uses, apart from the requested removal."""
    poll = request.poll
    pool = request.pool
    usage: dict[str, int] = {}
    for peer in peers:
        count = count_worst_case_down(poll, peer)
        if count == 0 and _is_about_to_remove(request, peer):
            count = 1
        if count > 0:
            usage[peer.reference] = count

    for machine in poll.snapshot.machines:
        # No pool counts an orphaned Machine, but its Node is as much a part of the cluster as any other.
        is_orphan_in_scope = bool(machine.orphan_reason) and machine.scope in scopes
        if is_orphan_in_scope and (machine.deleting_since or not is_ready(machine)):
            usage[machine.name] = 1

    # Assume that one of this pool's unavailable machines is the machine to remove, so that it does not count twice.
    # If that is not so, `one_machine_per_pool_holds` or `quorum_holds` withholds the permit.
    others_in_the_pool = count_worst_case_down(poll, pool) - 1
    if others_in_the_pool > 0:
        usage[pool.reference] = others_in_the_pool
    return usage


def _is_about_to_remove(request: PermitRequest, peer: Pool) -> bool:
    """Return whether the pool needs room in the budget soon, because it is ahead in the queue or needs no permit."""
    if peer in request.pools_ahead:
        return True
    return is_gate_open(request.poll.snapshot, peer) and bool(predict_removals(request.poll, peer))


def one_machine_per_pool_holds(request: PermitRequest) -> Iterator[Finding]:
    """Let a worker go only while the rest of its pool is complete. The control plane has `quorum_holds`."""
    poll = request.poll
    pool = request.pool
    removal = request.removal
    if pool.scope is not Scope.WORKERS:
        return

    machines = poll.snapshot.machines_in_pool(pool)
    # Machines that are down until they get a permit must not wait for each other, or none of them could go.
    may_be_down: set[str] = set()
    if removal.takes_only_unavailable:
        may_be_down = {machine.name for machine in (*removal.machines, *queued_repairs(poll, pool))}
    may_be_down |= {each.name for each in removal.machines if is_named(each, poll) and not is_stable(each, poll)}
    must_be_up = [machine for machine in machines if machine.name not in may_be_down]

    is_deleting = any(machine.deleting_since is not None for machine in machines)
    if is_deleting or count_stable_machines(poll, pool) + len(may_be_down) < pool.replicas:
        all_unstable = unstable_uids(poll)
        unstable = [machine for machine in must_be_up if machine.uid in all_unstable]
        yield Finding("budget", _describe_incomplete_pool(poll, removal, unstable))

    updating = [machine for machine in must_be_up if is_in_update(machine, poll)]
    if updating:  # the count above overlooks them if the pool has a surplus
        yield Finding("budget", f"waiting for the in-place update of {join_machine_names(updating)}")
    # Even if every permit is used, only one machine may be down, or as many as are already waiting for a repair.
    if count_worst_case_down(poll, pool, [removal.permit]) > max(1, len(may_be_down)):
        yield Finding("budget", "an earlier permit of this pool may still be used")


def _describe_incomplete_pool(poll: Poll, removal: Removal, unstable: list[Machine]) -> str:
    if others := [machine for machine in unstable if machine not in removal.machines]:
        return waiting_for(others)
    if unstable:
        limit = format_duration(poll.parameters.repair_after)
        return f"{names_with_verb(unstable)} not stable, and must first recover or stay down for {limit} (repairAfter)"
    return "waiting for a replacement to be created"


def reboot_holds(request: PermitRequest) -> Iterator[Finding]:
    """Keep the named machine while it is unavailable, but counts neither as broken nor as degraded."""
    poll = request.poll
    for machine in request.removal.machines:
        is_up = is_ready(machine) and not machine.unmet_condition_messages
        if is_up or not is_named(machine, poll) or request.removal.takes_only_unavailable:
            continue
        repair_after = f"it has been down for {format_duration(poll.parameters.repair_after)}"
        if not is_down(machine, poll):
            text = "it has only just failed"
        elif was_named_when_down(machine, poll):
            text = f"it goes once the other Nodes have fresh heartbeats, or {repair_after}"
        else:
            text = f"it failed after the command had asked, so it goes once {repair_after}"
        yield Finding("repair-after", f"{machine.name} may still come back: {text}")


def availability_loss_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit for an unavailable or surplus machine if it would cost availability after all.

    It would if an earlier permit is used too, or if a scale-down takes a healthy worker and keeps one that is down.
    """
    poll = request.poll
    pool = request.pool
    removal = request.removal
    if removal.keeps_availability and _would_cost_availability(poll, pool, removal):
        kept = _find_down_machine_kept(poll, pool, removal)
        if kept and removal.loss is Loss.SURPLUS:
            remedy = _go_first_remedy(poll, kept, removal)
            yield Finding("delete-machine", f"it would go instead of {kept.name}, which is down", remedies=(remedy,))
        yield Finding("budget", "an earlier permit of this pool may still be used, or a machine is not stable yet")


def _would_cost_availability(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal takes an available machine that the pool needs, or adds to its worst case."""
    # A machine that has only just become Ready is not relied on, but its removal is a loss all the same.
    available = [machine for machine in poll.snapshot.machines_in_pool(pool) if is_available(machine)]
    staying = [machine for machine in available if machine not in removal.machines]
    if len(staying) < min(len(available), pool.replicas):
        return True
    return count_worst_case_down(poll, pool, [removal.permit]) > count_worst_case_down(poll, pool)


def _find_down_machine_kept(poll: Poll, pool: Pool, removal: Removal) -> Machine | None:
    """Return a machine that is down, and that the shrinking MachineSet would keep."""
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        stays_in_set = machine.machine_set_uid == removal.permit.uid and machine not in removal.machines
        if stays_in_set and is_down(machine, poll):
            return machine
    return None


def _go_first_remedy(poll: Poll, down_machine: Machine, removal: Removal) -> Remedy:
    steps = [commands.mark_for_deletion(poll, down_machine.name)]
    for machine in removal.machines:
        if machine.has_delete_annotation and is_stable(machine, poll):
            steps.append(commands.unmark_for_deletion(poll, machine.name))
    return marking_remedy(poll, [down_machine], f"make {down_machine.name} go first", steps)
