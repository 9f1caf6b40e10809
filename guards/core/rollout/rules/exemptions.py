"""Adjust the snapshot for pools that the run does not roll out.

These are exempt pools and, in enforce mode, worker pools whose strategy is OnDelete or unsupported.
"""

from dataclasses import replace

from guards.core.model import Pool, Snapshot
from guards.core.rollout.rules.strategy import strategy_of
from guards.parameters import Parameters, Scope
from guards.shared.canary import pool_key


def with_exemptions(snapshot: Snapshot, parameters: Parameters) -> Snapshot:
    """Return the snapshot adjusted for exempt pools and for OnDelete or unsupported worker strategies. Idempotent."""
    for pool in snapshot.pools:
        if pool_key(pool.scope, pool.name) in parameters.exempt:
            snapshot = _exempt(snapshot, pool)
        elif parameters.enforce and pool.scope is Scope.WORKERS:
            snapshot = _by_strategy(snapshot, pool)
    return snapshot


def _exempt(snapshot: Snapshot, pool: Pool) -> Snapshot:
    """Return the snapshot adjusted for a pool that is exempt from the gate.

    An exempt MachineDeployment is dropped, along with its machines. An exempt control plane stays and is only flagged
    as exempt, because the workers still wait for it.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return _with_pool(snapshot, replace(pool, exempt=True, ungated=""))
    return replace(
        snapshot,
        pools=tuple(each for each in snapshot.pools if each.uid != pool.uid),
        machines=tuple(m for m in snapshot.machines if (m.scope, m.pool) != (pool.scope, pool.name)),
        notes=(*snapshot.notes, f"{pool} is exempt: it is neither gated nor watched"),
    )


def _by_strategy(snapshot: Snapshot, pool: Pool) -> Snapshot:
    """Return the snapshot, adjusted for a worker pool whose rollout strategy is unsupported or OnDelete.

    For an unsupported strategy, `wrong_strategy` is set to the reason. The machines of an OnDelete pool are treated as
    up to date, because an operator replaces them. They still count against the budget, and their replacements are
    tracked.
    """
    if pool.strategy.type != "OnDelete":
        wrong = "; ".join(each.text for each in strategy_of(pool))
        return snapshot if wrong == pool.wrong_strategy else _with_pool(snapshot, replace(pool, wrong_strategy=wrong))
    outdated = {m.uid for m in snapshot.machines_in(pool) if m.outdated}
    if not outdated and not pool.unfinished:
        return snapshot
    sets = tuple(replace(each, outdated=False) for each in pool.sets)
    snapshot = _with_pool(snapshot, replace(pool, unfinished=(), sets=sets, left_to_delete=len(outdated)))
    machines = tuple(replace(m, outdated=()) if m.uid in outdated else m for m in snapshot.machines)
    return replace(snapshot, machines=machines, notes=(*snapshot.notes, *left_to_delete(snapshot, pool.uid)))


def left_to_delete(snapshot: Snapshot, uid: str = "") -> list[str]:
    """Describe the outdated machines of OnDelete pools, or of the one with this UID."""
    pools = (pool for pool in snapshot.pools if pool.left_to_delete and uid in ("", pool.uid))
    return [f"{pool} is OnDelete and keeps {pool.left_to_delete} outdated until you delete them" for pool in pools]


def _with_pool(snapshot: Snapshot, pool: Pool) -> Snapshot:
    return replace(snapshot, pools=tuple(pool if each.uid == pool.uid else each for each in snapshot.pools))
