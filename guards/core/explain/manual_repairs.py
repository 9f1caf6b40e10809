"""What an operator must do by hand about an unavailable machine: mark it, delete it, or override the gate for it.

A permit only allows a removal, and the controller still chooses the machine. If it would choose a healthy one, the
operator must "mark" the failed machine with the `delete-machine` annotation. If a control-plane provider removes
nothing while etcd is unhealthy, the operator must delete the Machine.

This module only gives advice, through three entry points:

- `find_blocked_repairs` finds the machines that need a mark or a delete. The run also uses it to tell whether it needs
  an operator. It includes *passed-over* members: unavailable control-plane machines whose permit the provider has left
  unused for long.
- `manual_repair_findings` adds the machines that are `leaving`: the provider has begun to remove their etcd member, but
  has not deleted them.
- `suggest_overrides` offers the last resort, which lets one removal through the gate without a run.

A `PoolGatePlan` is the gate's plan for one pool: its pending removals, and what holds them. `Machine.has_delete_annotation` says that a
machine is marked.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.explain.unused import passed_over_members
from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.gate.conditions.maintenance import find_maintenance_blockers
from guards.core.gate.conditions.repairs import find_scale_down_blockers
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import count_deleted_first, exclude_deleting, is_skipped_by_update
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.remedies import Remedy, Risk, Step, multi_command_remedy, safe_remedy
from guards.shared.resources import MACHINES


def manual_repair_findings(poll: Poll) -> Iterator[Finding]:
    """Yield manual repair instructions for broken machines that no controller removes by itself."""
    for finding in find_blocked_repairs(poll):
        # A repair run's own holds ask for the marks that it needs, and another mark could get it refused.
        if poll.parameters.repair and finding.rule == "delete-machine":
            continue
        yield finding
    for machine in exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)):
        if machine.is_leaving_etcd:
            cause = "is leaving etcd and is not deleted yet"
            yield _advise_deleting(poll, machine, cause, condition=f"if {machine.name} stays")


def find_blocked_repairs(poll: Poll) -> Iterator[Finding]:
    """Yield instructions for the unavailable machines that stay until an operator marks or deletes them."""
    for turn in plan(poll):
        yield from _pool_repair_findings(poll, turn)
    for machine in passed_over_members(poll):
        condition = f"if a retry does not remove {machine.name}{_last_copy_note(poll)}"
        yield _advise_deleting(poll, machine, "may go, but the provider has not removed it", condition)


def _pool_repair_findings(poll: Poll, turn: PoolGatePlan) -> Iterator[Finding]:
    """Yield advice for each failed machine of one pool that its controller will not remove unaided.

    Suppose that w-1 and w-2 are outdated, and w-2 is down. If their MachineSet would remove the healthy w-1 first, a
    permit would leave both out of service, so the advice is to mark w-2. A mark is of no use if the failed machine
    keeps its provider from removing anything, so that case is tested first.
    """
    pool = turn.pool
    next_to_go_uids: set[str] = set()
    for removal in turn.removals:
        if removal.keeps_availability:
            next_to_go_uids.update(machine.uid for machine in removal.machines)

    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    for machine in machines:
        if not machine.outdated_reasons and len(machines) <= pool.replicas:
            continue  # the controller has no reason to remove it, even with a mark
        if not _is_unattended_failure(poll, pool, machine):
            continue

        if _stops_the_provider(pool, machine):
            cause = "is down and etcd is not healthy" if machine.node_name else "has not joined"
            condition = f"if {machine.name} does not recover"
            yield _advise_deleting(poll, machine, f"{cause}, so the provider removes no machine", condition)
        elif machine.uid not in next_to_go_uids and not _goes_before_healthy_peers(poll, pool, machine):
            yield _advise_marking(poll, pool, machine)


def _is_unattended_failure(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the machine has failed or never joined, and nobody is dealing with it."""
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


def _goes_before_healthy_peers(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the machine has a MachineSet that removes it before any healthy machine."""
    if not machine.machine_set_uid:
        return False
    siblings = sibling_machines(poll, pool, machine)
    healthy = [peer for peer in siblings if classify_loss(poll, peer) is Loss.HEALTHY]
    return bool(count_deleted_first(poll.snapshot, pool, [machine, *healthy], {machine.uid}))


def sibling_machines(poll: Poll, pool: Pool, machine: Machine) -> list[Machine]:
    """Return the machines among which this one's MachineSet or control plane picks the next to remove."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    return [peer for peer in machines if peer.machine_set_uid == machine.machine_set_uid]


def _advise_marking(poll: Poll, pool: Pool, machine: Machine) -> Finding:
    """Return the advice to move the `delete-machine` annotation from any healthy sibling to this failed machine."""
    steps = []
    for peer in sibling_machines(poll, pool, machine):
        if peer.has_delete_annotation and is_available(peer):
            steps.append(commands.unmark_for_deletion(poll, peer.name))
    if not machine.has_delete_annotation or not steps:  # the remedy needs at least one command
        steps.append(commands.mark_for_deletion(poll, machine.name))

    mark = multi_command_remedy(f"if {machine.name} does not recover, make it go first", steps)
    if machine.node_name:  # the mark leads to its wipe, and it may have the last copy of some data
        mark = replace(mark, loss=Risk.DATA)
    text = "is unavailable, but the controller may remove a healthy machine first"
    return Finding("delete-machine", text, subject=f"Machine {machine.name}", remedies=(mark,))


def _advise_deleting(poll: Poll, machine: Machine, cause: str, condition: str) -> Finding:
    return Finding(
        "manual-delete",
        cause,
        subject=f"Machine {machine.name}",
        remedies=(manual_delete_remedy(poll, machine, condition),),
    )


def _last_copy_note(poll: Poll) -> str:
    """Return a warning to append if a check of the control plane fails. Empty otherwise."""
    reasons = []
    for check in checks_for_pools(poll, [Scope.CONTROL_PLANE]):
        wait = find_check_wait(poll, check, after=None, occasion="")
        if wait and is_failing_check(wait):
            reasons.append(wait.reason)
    if not reasons:
        return ""
    return f" (its disks may hold the last copy, because {join_truncated(reasons)})"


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

    health = "that all other members are healthy and have one leader"
    majority = "check that they are a majority of the members"
    if any(pool.provider.startswith("talos") for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)):
        etcd = commands.talosctl(joined, "etcd")
        checks = (Step(f"{condition}, check {health}", f"{etcd} status"), Step(majority, f"{etcd} members"))
    else:
        checks = (Step(f"{condition}, check with etcdctl {health}"), Step(majority))

    text = f"delete {machine.name} only if both are true, which skips all checks"
    delete = commands.kubectl(poll, f"delete {MACHINES} {machine.name}")
    return Remedy(text, delete, loss=Risk.QUORUM, first=checks)


def suggest_overrides(poll: Poll) -> Iterator[Finding]:
    """Yield the override commands with which an operator can replace an unavailable machine without a run.

    They are the last resort if no run, not even a repair run, would permit its removal.
    """
    for turn in plan(poll):
        machine = _first_to_override(poll, turn)
        if machine is None:
            continue
        if turn.blocking_finding and turn.blocking_finding.rule in ("quorum", "override", "unknown"):
            continue  # an override would endanger etcd, exists already, or would rest on an unknown state
        text = f"replace {machine.name} without a run, which skips its checks and hooks and can lose its data"
        override = commands.override_remedy(poll, machine, text)
        yield Finding("override", "is unavailable", subject=f"Machine {machine.name}", remedies=(override,))


def _first_to_override(poll: Poll, turn: PoolGatePlan) -> Machine | None:
    """Return the first unavailable machine that the controller would remove if the gate let it."""
    for removal in turn.removals:
        if not removal.takes_only_unavailable:
            continue
        if find_scale_down_blockers(poll, turn.pool, removal):
            continue  # the controller does not request this removal while those machines are down
        if find_maintenance_blockers(poll, turn.pool, removal):
            continue  # a machine is under maintenance
        if removal.machines:
            return removal.machines[0]
    return None
