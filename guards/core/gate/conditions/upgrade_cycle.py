"""Detect the deadlock between a control-plane upgrade and a lost worker (an "upgrade cycle"), and offer remedies.

Cluster API creates no worker while the control plane changes its version. Suppose that a storage worker dies during the
upgrade. The storage's health check fails until the worker is replaced, and the failing check holds the next
control-plane machine. The upgrade then never finishes, so the worker is never replaced: it is "stranded".

A stranded replica is either *blocked*, if its Machine is missing and Cluster API does not create one, or *lost*, if its
outdated Machine still exists but is not expected to recover. Each remedy breaks the cycle at one point: repair the
worker, revert the upgrade, let Cluster API create workers during the upgrade, or override the gate.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.wiping import last_copy_warning
from guards.core.gate.machines.health import ready_condition_age
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.gate.machines.versions import could_join_now, waits_for_control_plane
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, safe_remedy, sort_by_risk


def describe_upgrade_cycle(poll: Poll, pool: Pool, cause: str) -> str:
    """Return a message that describes the deadlock, or "" if `pool` is no control plane or no worker is stranded.

    `cause` says what holds the control plane, such as "a check fails".
    """
    stranded_pools = [str(workers) for workers in poll.snapshot.pools if count_stranded_replicas(poll, workers)]
    if pool.scope is not Scope.CONTROL_PLANE or not stranded_pools:
        return ""
    return (
        f"{cause} while {join_truncated(stranded_pools)} lacks a machine, "
        "which Cluster API creates only after the control plane's upgrade"
    )


def upgrade_cycle_holds(
    poll: Poll, pool: Pool, removal: Removal, cause: str, *extra_remedies: Remedy
) -> Iterator[Finding]:
    """Yield a finding with remedies if `cause` holds a control-plane removal while a worker is stranded."""
    if text := describe_upgrade_cycle(poll, pool, cause):
        remedies = sort_by_risk((*upgrade_cycle_remedies(poll, removal), *extra_remedies))
        yield Finding("cycle", text, remedies=remedies)


def upgrade_cycle_remedies(poll: Poll, removal: Removal) -> tuple[Remedy, ...]:
    """Return the remedies for a deadlock that holds this removal of a control-plane machine, the safest first."""
    stranded: set[str] = set()
    for pool in poll.snapshot.pools:
        stranded.update(find_stranded_workers(poll, pool))
    down = [machine for machine in poll.snapshot.machines if machine.name in stranded and machine.node_name]

    remedies = []
    if down:
        remedies.append(commands.repair_remedy(poll, down[0]))
    remedies.append(safe_remedy("revert the control plane's version in git"))

    stranded_pools = [pool for pool in poll.snapshot.pools if count_stranded_replicas(poll, pool)]
    joinable_pools = [pool for pool in stranded_pools if could_join_now(poll.snapshot, pool)]
    if joinable_pools:
        remedies.append(commands.skip_upgrade_wait_remedy(poll, joinable_pools[0]))

    # If the machine may hold a last copy, offer an override only if the workers cannot all be created first.
    warning = last_copy_warning(poll, removal.machines)
    can_create_all_workers = joinable_pools == stranded_pools
    if not warning or not can_create_all_workers:
        text = f"permit the control plane's machines one by one, without checks and hooks, starting with {removal}"
        if warning:
            text += f", which {warning}"
        remedies.append(commands.override_remedy(poll, removal.machines[0], text))
    return tuple(remedies)


def count_blocked_replicas(poll: Poll, pool: Pool) -> int:
    """Count the workers that Cluster API does not create until the control plane has its new version."""
    missing = pool.replicas - len(poll.snapshot.machines_in_pool(pool))
    if missing > 0 and waits_for_control_plane(poll.snapshot, pool):
        return missing
    return 0


def count_stranded_replicas(poll: Poll, pool: Pool) -> int:
    """Count the pool's missing or unavailable workers that cannot be replaced until the control plane is upgraded."""
    return count_blocked_replicas(poll, pool) + len(find_stranded_workers(poll, pool))


def find_stranded_workers(poll: Poll, pool: Pool) -> list[str]:
    """Return the names of the unavailable workers that cannot be replaced until the control plane is upgraded.

    A worker whose Node may still be running workloads is included only once it has been unavailable for `repairAfter`,
    because it may recover.
    """
    lost = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        if machine.outdated_reasons and _is_lost(poll, machine):
            lost.append(machine.name)
    if lost and waits_for_control_plane(poll.snapshot, pool):
        return lost
    return []


def _is_lost(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is down and is not expected to recover by itself."""
    loss = classify_loss(poll, machine)
    if loss is Loss.DEGRADED:
        return ready_condition_age(machine, poll) >= poll.parameters.repair_after
    return loss in (Loss.NOTHING, Loss.BROKEN)
