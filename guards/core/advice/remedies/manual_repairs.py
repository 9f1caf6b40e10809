"""Advise an operator about a failed machine that its controller will not remove.

A permit only allows a removal, and the controller still chooses the machine. If it would choose a healthy one, the
operator must mark the failed machine with the `delete-machine` annotation. If a control-plane provider removes nothing
while etcd is unhealthy, the operator must use `--replace`.

A manual delete remains for a control-plane machine that would get no successor, or that has begun to leave etcd. The
gate does not hold it, so the operator must verify that etcd keeps its quorum without the machine.
"""

from collections.abc import Iterator

from guards.core.advice.diagnoses.unused_permits import passed_over_members
from guards.core.advice.remedies.preparations import count_surplus
from guards.core.advice.remedies.replace_runs import replace_remedies
from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.etcd_evidence import has_talos_control_plane, objections_of_members
from guards.core.gate.machines.health import is_down, unstable_uids
from guards.core.gate.machines.order import (
    count_deleted_first,
    exclude_deleting,
    is_skipped_by_update,
    sibling_machines,
)
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Risk, Step, inspection_remedy, safe_remedy
from guards.shared.runs import RunKind


def manual_repair_findings(poll: Poll) -> Iterator[Finding]:
    """Yield manual repair instructions for broken machines that no controller removes by itself."""
    for finding in find_blocked_repairs(poll, active=bool(poll.parameters.workflow_name)):
        # A repair run reports by itself which machines to mark. Marking another one could get the run refused.
        if poll.parameters.kind is RunKind.REPAIR and finding.rule == "delete-machine":
            continue
        yield finding
    for machine in exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)):
        if machine.is_leaving_etcd:
            remedy = manual_delete_remedy(poll, machine, f"if {machine.name} stays")
            yield _stuck_member(machine, "is leaving etcd and is not deleted yet", [remedy])


def find_blocked_repairs(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield instructions for the unavailable machines that stay until an operator marks or deletes them."""
    for pool_plan in plan(poll):
        yield from _pool_repair_findings(poll, pool_plan, active=active)
    # These control-plane machines had a permit, which their provider did not use.
    for machine in passed_over_members(poll):
        remedies = give_up_remedies(poll, machine, f"the provider does not remove {machine.name}", active=active)
        yield _stuck_member(machine, "may go, but the provider has not removed it", remedies)


def _pool_repair_findings(poll: Poll, pool_plan: PoolGatePlan, *, active: bool) -> Iterator[Finding]:
    """Yield advice for each failed machine of one pool that its controller will not remove unaided.

    Suppose that w-1 and w-2 are outdated, and w-2 is down. If their MachineSet would remove the healthy w-1 first, a
    permit would leave both out of service, so the advice is to mark w-2. A mark is of no use if the failed machine
    keeps its provider from removing anything, so that case is tested first.
    """
    pool = pool_plan.pool
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    unstable = unstable_uids(poll)
    for machine in (each for each in machines if each.uid in unstable):
        if not machine.outdated_reasons and len(machines) <= pool.replicas:
            continue  # the controller has no reason to remove it, even with a mark
        if not _is_unattended_failure(poll, pool, machine):
            continue

        if _stops_the_provider(pool, machine):
            cause = "is down and etcd is not healthy" if machine.node_name else "has not joined"
            condition = f"{machine.name} does not recover"
            if len(machines) > pool.replicas and not (machine.node_name or machine.has_host):
                cause = "is an extra Machine without a host"
                condition = f"no host is free for {machine.name} (docs/a-pending-rollout.md)"
            has_own_finding = machine in passed_over_members(poll)
            remedies = [] if has_own_finding else give_up_remedies(poll, machine, condition, active=active)
            yield _stuck_member(machine, f"{cause}, so the provider removes no machine", remedies)
        elif not _already_goes_first(poll, pool_plan, machine):
            yield _advise_marking(poll, pool, machine)


def _is_unattended_failure(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the machine has failed or never joined, and needs an operator.

    It needs none if it is under maintenance, is already leaving etcd, or is being remediated by its provider.
    """
    if machine.maintenance_annotations:
        return False
    never_joined = pool.scope is Scope.CONTROL_PLANE and not machine.node_name and is_down(machine, poll)
    if not never_joined and classify_loss(poll, machine) is Loss.HEALTHY:
        return False  # it is healthy, or may only be rebooting
    if machine.is_leaving_etcd:
        return False
    if is_skipped_by_update(pool, machine):
        return False  # an in-place update passes it over even with a mark
    return machine.name not in pool.remediating_machine_names


def _stops_the_provider(pool: Pool, machine: Machine) -> bool:
    """Return whether this failed machine keeps the control-plane provider from removing any machine."""
    if pool.scope is not Scope.CONTROL_PLANE:
        return False
    if pool.etcd_safe_to_remove_names is not None:
        return False  # this provider knows the health of each member, and disregards the one that it removes
    return not machine.node_name or not pool.etcd_healthy


def _already_goes_first(poll: Poll, pool_plan: PoolGatePlan, machine: Machine) -> bool:
    """Return whether the controller would remove the machine before any healthy one."""
    for removal in pool_plan.removals:
        if removal.keeps_availability and any(removed.uid == machine.uid for removed in removal.machines):
            return True
    if not machine.machine_set_uid:
        return False
    siblings = sibling_machines(poll, pool_plan.pool, machine)
    healthy = [sibling for sibling in siblings if classify_loss(poll, sibling) is Loss.HEALTHY]
    return count_deleted_first(poll.snapshot, pool_plan.pool, [machine, *healthy], {machine.uid}) > 0


def _advise_marking(poll: Poll, pool: Pool, machine: Machine) -> Finding:
    """Return the advice to move the `delete-machine` annotation from any healthy sibling to this failed machine."""
    marking_commands = []
    for sibling in sibling_machines(poll, pool, machine):
        if sibling.has_delete_annotation and is_available(sibling):
            marking_commands.append(commands.unmark_for_deletion(poll, sibling.name))
    if not machine.has_delete_annotation or not marking_commands:  # the remedy needs at least one command
        marking_commands.append(commands.mark_for_deletion(poll, machine.name))

    remedy = marking_remedy(poll, [machine], f"if {machine.name} does not recover, make it go first", marking_commands)
    text = "is unavailable, but the controller may remove a healthy machine first"
    return Finding("delete-machine", text, subject=f"Machine {machine.name}", remedies=(remedy,))


def _stuck_member(machine: Machine, cause: str, remedies: list[Remedy]) -> Finding:
    return Finding("manual-delete", cause, subject=f"Machine {machine.name}", remedies=tuple(remedies))


def give_up_remedies(poll: Poll, machine: Machine, cause: str = "", *, active: bool) -> list[Remedy]:
    """Return `replace_remedies`, or a manual delete for a machine that no run can ever take."""
    pool = poll.snapshot.pool_of(machine)
    remedies = replace_remedies(poll, machine, cause, active=active)
    if pool is None or any(remedy.run for remedy in remedies):
        return remedies

    condition = f"if {cause or f'{machine.name} does not recover'}"
    if machine.node_name or machine.has_host:
        condition += " and its data exists elsewhere"
    if pool.scope is Scope.WORKERS:
        delete = Remedy(f"{condition}, delete it, which skips all checks", commands.delete_machine(poll, machine.name))
        return [*remedies, delete] if pool.is_exempt else remedies
    by_hand = manual_delete_remedy(poll, machine, condition)
    is_a_warning = not by_hand.is_last_resort
    return [*remedies, by_hand] if pool.is_exempt or count_surplus(poll, pool) > 0 or is_a_warning else remedies


def manual_delete_remedy(poll: Poll, machine: Machine, condition: str) -> Remedy:
    """Return the steps that delete a control-plane Machine. They keep quorum only if the operator heeds the checks.

    The instruction begins with `condition`, such as "if cp-1 does not recover".
    """
    members = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
    peers = [peer for peer in members if peer is not machine]
    # talosctl can reach only the peers that have joined. The output of `etcd members` still lists every member.
    joined = [peer for peer in peers if peer.addresses or peer.node_name]
    if not joined:
        reason = f"{machine.name} is the only control-plane machine"
        if peers:
            reason += " that has joined"
        return safe_remedy(f"{reason}, so do not delete it: etcd's data would go with it")

    if poll.snapshot.etcd_answers and any(objections_of_members(poll, machine)):
        text = f"do not delete {machine.name} until the other etcd members are healthy"
        return inspection_remedy(text, commands.talosctl(joined, "etcd status"))

    health = "that all other members are healthy and have one leader"
    majority = "check that they are a majority of the members, so that etcd keeps its quorum"
    if has_talos_control_plane(poll.snapshot):
        etcd = commands.talosctl(joined, "etcd")
        checks = (Step(f"{condition}, check {health}", f"{etcd} status"), Step(majority, f"{etcd} members"))
    else:
        checks = (Step(f"{condition}, check with etcdctl {health}"), Step(majority))

    text = f"delete {machine.name} only if both are true, which skips all checks"
    delete = commands.delete_machine(poll, machine.name)
    return Remedy(text, delete, loss=Risk.QUORUM, first=checks)
