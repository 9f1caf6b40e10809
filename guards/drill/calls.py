"""Build the arguments for the trials of the hooks.

A *trial* starts a hook's pod before any machine is removed, to find faults such as a missing image or Secret. A *call*
is the output parameter that tells Argo which hooks to start, and with which values. No replacement exists yet, so a
trial gets the values of an existing machine, which also stands in for the successor.
"""

from itertools import product

from guards.core.gate.machines.roster import key_of
from guards.core.model import Pool, Snapshot
from guards.parameters import Parameters
from guards.shared.hooks import DRY_RUN, Phase, encode_call, hooks_of, pool_name
from guards.shared.storage import step_values
from guards.shared.trials import NODES, PREPARED_BY, trial_name


def trial_call(snapshot: Snapshot, parameters: Parameters, *, drill: bool) -> str:
    """Return the call of the trials of all hooks in the run's scope. Each gets a machine of its first pool.

    With `drill`, the storage steps also get the names of the Nodes, and report what they would destroy on each.
    """
    pools = _pools_to_try(snapshot, parameters)
    storage_steps = step_values(parameters.storage, {NODES: _node_names(snapshot, pools)} if drill else {})
    calls: dict[str, dict[str, str]] = {}
    extra_values: dict[str, dict[str, str]] = {}
    for phase, pool in product(Phase, pools):
        before_machine = hooks_of(parameters.hooks, Phase.BEFORE_MACHINE, [key_of(pool)])
        preparers = [hook for hook in before_machine if hook not in storage_steps]
        for hook in hooks_of(parameters.hooks, phase, [key_of(pool)]):
            trial = trial_name(phase, hook)
            if trial in calls:
                continue
            # A hook gets the result of the pool's only beforeMachine hook, or else of the one with its own name.
            preparer = preparers[0] if len(preparers) == 1 else hook
            dry_run = {DRY_RUN: "true", PREPARED_BY: trial_name(Phase.BEFORE_MACHINE, preparer)}
            calls[trial] = _hook_values(snapshot, parameters, pool, phase)
            extra_values[trial] = storage_steps.get(hook, dry_run)
    return encode_call(calls, extra_values)


def _pools_to_try(snapshot: Snapshot, parameters: Parameters) -> list[Pool]:
    """Return the pools for which the run calls hooks, those that have machines first."""
    if not parameters.enforce:
        return []
    pools = [pool for pool in snapshot.pools if parameters.covers(pool.scope) and not pool.exempt]
    return sorted(pools, key=lambda pool: not snapshot.machines_in(pool))


def _node_names(snapshot: Snapshot, pools: list[Pool]) -> str:
    names = []
    for pool in pools:
        names += [machine.node for machine in snapshot.machines_in(pool) if machine.node]
    return ",".join(sorted(names))


def _hook_values(snapshot: Snapshot, parameters: Parameters, pool: Pool, phase: Phase) -> dict[str, str]:
    values = {
        "cluster": snapshot.cluster.name,
        "namespace": snapshot.cluster.namespace,
        "run": parameters.workflow_name,
    }
    if phase is Phase.AFTER_ROLLOUT:
        return values | {"outcome": "succeeded"}
    values |= {"pool": pool_name(key_of(pool)), "new_version": pool.version}
    machines = snapshot.machines_in(pool)
    if machines:
        machine = min(machines, key=lambda machine: (not machine.node, machine.name))  # prefer one with a Node
        values |= {"machine": machine.name, "node": machine.node, "addresses": ",".join(machine.addresses)}
        values["old_version"] = machine.version
        if phase is Phase.AFTER_MACHINE:
            values |= {"successor": machine.name, "successor_node": machine.node}
    return values
