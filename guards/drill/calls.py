"""The values with which hooks are tried: those of a real machine, which is also its own successor."""

from guards.core.gate.machines.roster import key_of
from guards.core.model import Pool, Snapshot
from guards.parameters import Parameters
from guards.shared.hooks import DRY_RUN, Phase, encode_call, hooks_of, pool_name
from guards.shared.storage import step_values
from guards.shared.trials import NODES, PREPARED_BY, trial_name


def trial_call(snapshot: Snapshot, parameters: Parameters, *, drill: bool) -> str:
    """Return the call of the trials of all hooks in the run's scope. Each gets a machine of its first pool."""
    pools = [pool for pool in snapshot.pools if parameters.enforce and parameters.covers(pool.scope)]
    pools = sorted((pool for pool in pools if not pool.exempt), key=lambda pool: not snapshot.machines_in(pool))
    nodes = ",".join(sorted(m.node for pool in pools for m in snapshot.machines_in(pool) if m.node))
    storage = step_values(parameters.storage, {NODES: nodes} if drill else {})
    calls: dict[str, dict[str, str]] = {}
    more: dict[str, dict[str, str]] = {}
    for pool, phase in ((pool, phase) for phase in Phase for pool in pools):
        before = [n for n in hooks_of(parameters.hooks, Phase.BEFORE_MACHINE, [key_of(pool)]) if n not in storage]
        for hook in hooks_of(parameters.hooks, phase, [key_of(pool)]):
            source = hook if hook in before or len(before) != 1 else before[0]
            own = {DRY_RUN: "true", PREPARED_BY: trial_name(Phase.BEFORE_MACHINE, source)}
            calls.setdefault(trial_name(phase, hook), _values(snapshot, parameters, pool, phase))
            more.setdefault(trial_name(phase, hook), storage.get(hook, own))
    return encode_call(calls, more)


def _values(snapshot: Snapshot, parameters: Parameters, pool: Pool, phase: Phase) -> dict[str, str]:
    values = {"cluster": snapshot.cluster.name, "namespace": snapshot.cluster.namespace}
    values["run"] = parameters.workflow_name
    if phase is Phase.AFTER_ROLLOUT:
        return values | {"outcome": "succeeded"}
    values |= {"pool": pool_name(key_of(pool)), "new_version": pool.version}
    if machine := min(snapshot.machines_in(pool), key=lambda m: (not m.node, m.name), default=None):
        values |= {"machine": machine.name, "node": machine.node, "addresses": ",".join(machine.addresses)}
        values["old_version"] = machine.version
        if phase is Phase.AFTER_MACHINE:
            values |= {"successor": machine.name, "successor_node": machine.node}
    return values
