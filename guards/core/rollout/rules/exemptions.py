"""Remove or flag, in the snapshot, the pools that the run does not roll out.

These are exempt pools and, with the gate, worker pools whose strategy is OnDelete or unsupported.
"""

from dataclasses import replace

from guards.core.model import Pool, Snapshot
from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.parameters import Parameters, Scope
from guards.shared.canary import pool_key


def with_exemptions(snapshot: Snapshot, parameters: Parameters) -> Snapshot:
    """Return a snapshot in which the pools that the run does not roll out are omitted or marked. This is idempotent.

    An exempt worker pool is omitted, and an exempt control plane is marked as exempt. With the gate, the machines of
    an OnDelete worker pool are marked as up to date, and a worker pool with an unsupported strategy gets an explanation
    in `unsupported_strategy_reason`.
    """
    for pool in snapshot.pools:
        if pool_key(pool.scope, pool.name) in parameters.exempt:
            snapshot = _apply_exemption(snapshot, pool)
        elif parameters.enforce and pool.scope is Scope.WORKERS:
            snapshot = _apply_strategy(snapshot, pool)
    return snapshot


def _apply_exemption(snapshot: Snapshot, pool: Pool) -> Snapshot:
    """Return the snapshot with an exempt pool removed or flagged, so that the gate's rules skip the pool.

    A MachineDeployment is removed, along with its machines. A control plane stays in the snapshot and is flagged as
    exempt, because the workers must still wait for it.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        # The admission policy need not cover an exempt pool.
        return _with_pool(snapshot, replace(pool, is_exempt=True, ungated_reason=""))

    other_pools = [other for other in snapshot.pools if other.uid != pool.uid]
    pool_id = (pool.scope, pool.name)
    other_machines = [machine for machine in snapshot.machines if (machine.scope, machine.pool) != pool_id]
    note = f"{pool} is exempt: it is neither gated nor watched"
    node_names = (machine.node_name for machine in snapshot.machines_in_pool(pool))
    return replace(
        snapshot,
        pools=tuple(other_pools),
        machines=tuple(other_machines),
        notes=(*snapshot.notes, note),
        exempt_node_names=(*snapshot.exempt_node_names, *node_names),
    )


def _apply_strategy(snapshot: Snapshot, pool: Pool) -> Snapshot:
    """Return the snapshot with this worker pool marked if the run cannot roll it out because of its strategy.

    A pool with an unsupported strategy gets an explanation in `unsupported_strategy_reason`.

    The machines of an OnDelete pool are marked as up to date, because an operator replaces them. They still count
    against the unavailability budget, and their replacements are tracked.
    """
    if pool.strategy.type == "OnDelete":
        return _mark_up_to_date(snapshot, pool)

    reason = "; ".join(finding.text for finding in check_pool_strategy(pool))
    if reason == pool.unsupported_strategy_reason:
        return snapshot
    return _with_pool(snapshot, replace(pool, unsupported_strategy_reason=reason))


def _mark_up_to_date(snapshot: Snapshot, pool: Pool) -> Snapshot:
    """Return the snapshot with nothing outdated in this pool. `manual_delete_count` counts the machines that were."""
    outdated_uids = {machine.uid for machine in snapshot.machines_in_pool(pool) if machine.outdated_reasons}
    if not outdated_uids and not pool.unfinished_reasons:
        return snapshot

    sets = tuple(replace(machine_set, is_outdated=False) for machine_set in pool.machine_sets)
    pool = replace(pool, unfinished_reasons=(), machine_sets=sets, manual_delete_count=len(outdated_uids))
    snapshot = _with_pool(snapshot, pool)

    machines = []
    for machine in snapshot.machines:
        if machine.uid in outdated_uids:
            machines.append(replace(machine, outdated_reasons=()))
        else:
            machines.append(machine)

    new_notes = describe_on_delete_pools(snapshot, pool.uid)
    return replace(snapshot, machines=tuple(machines), notes=(*snapshot.notes, *new_notes))


def describe_on_delete_pools(snapshot: Snapshot, uid: str = "") -> list[str]:
    """Return one message for each OnDelete pool that has outdated machines, which an operator must delete.

    If `uid` is given, only the pool with that UID is considered.
    """
    messages = []
    for pool in snapshot.pools:
        if pool.manual_delete_count and (not uid or pool.uid == uid):
            messages.append(f"{pool} is OnDelete and keeps {pool.manual_delete_count} outdated until you delete them")
    return messages


def _with_pool(snapshot: Snapshot, pool: Pool) -> Snapshot:
    return replace(snapshot, pools=tuple(pool if other.uid == pool.uid else other for other in snapshot.pools))
