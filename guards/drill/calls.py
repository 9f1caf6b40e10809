"""Build the arguments for the trials of the hooks.

A *trial* starts a hook's pod before any machine is removed, to find faults such as a missing image or Secret. A *call*
is the output parameter that tells Argo which hooks to start, and with which values. No replacement exists yet, so a
trial gets the values of an existing machine, which also stands in for the successor.
"""

from itertools import product

from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Pool, Snapshot
from guards.parameters import Parameters
from guards.shared.argo.hooks import DRY_RUN_INPUT, Phase, encode_hook_inputs, pool_name, select_hook_names
from guards.shared.argo.trials import NODES_INPUT, PREPARED_BY_INPUT, trial_name
from guards.shared.storage import storage_step_inputs


def build_trial_call(snapshot: Snapshot, parameters: Parameters, *, drill: bool) -> str:
    """Return the encoded call that starts one trial for each hook in the run's scope.

    A hook that applies to several pools is tried once, with a machine of the first of those pools. With `drill`,
    the storage steps also get the names of the Nodes, and report what they would destroy on each.
    """
    pools = _pools_to_try(snapshot, parameters)
    drill_inputs = {NODES_INPUT: _node_names(snapshot, pools)} if drill else {}
    storage_inputs = storage_step_inputs(parameters.storage, drill_inputs)

    standard_values: dict[str, dict[str, str]] = {}
    extra_values: dict[str, dict[str, str]] = {}
    for phase, pool in product(Phase, pools):
        pool_keys = [pool_key_of(pool)]
        before_hooks = select_hook_names(parameters.hooks, Phase.BEFORE_MACHINE, pool_keys)
        user_before_hooks = [hook for hook in before_hooks if hook not in storage_inputs]
        for hook in select_hook_names(parameters.hooks, phase, pool_keys):
            trial = trial_name(phase, hook)
            if trial in standard_values:
                continue
            standard_values[trial] = _hook_values(snapshot, parameters, pool, phase)
            if hook in storage_inputs:  # a storage step, which runs as a built-in hook
                extra_values[trial] = storage_inputs[hook]
            else:
                extra_values[trial] = _dry_run_inputs(hook, user_before_hooks)
    return encode_hook_inputs(standard_values, extra_values)


def _dry_run_inputs(hook: str, before_hooks: list[str]) -> dict[str, str]:
    """Return the extra inputs for the trial of a user's hook. `before_hooks` are the user's `beforeMachine` hooks.

    A hook can receive the result of a `beforeMachine` hook. If the pool has only one of those, its result is used.
    Otherwise the two hooks are paired by name.
    """
    source_hook = before_hooks[0] if len(before_hooks) == 1 else hook
    return {DRY_RUN_INPUT: "true", PREPARED_BY_INPUT: trial_name(Phase.BEFORE_MACHINE, source_hook)}


def _pools_to_try(snapshot: Snapshot, parameters: Parameters) -> list[Pool]:
    """Return the pools whose hooks the run would call. Pools without machines come last."""
    if not parameters.enforce:
        return []
    pools = [pool for pool in snapshot.pools if pool.is_covered_by(parameters) and not pool.is_exempt]
    return sorted(pools, key=lambda pool: not snapshot.machines_in_pool(pool))


def _node_names(snapshot: Snapshot, pools: list[Pool]) -> str:
    """Return the names of the pools' Nodes, sorted and separated by commas."""
    names = []
    for pool in pools:
        names += [machine.node_name for machine in snapshot.machines_in_pool(pool) if machine.node_name]
    return ",".join(sorted(names))


def _hook_values(snapshot: Snapshot, parameters: Parameters, pool: Pool, phase: Phase) -> dict[str, str]:
    """Return the standard inputs of a hook in this phase, using one of the pool's machines as an example."""
    values = {
        "cluster": snapshot.cluster.name,
        "namespace": snapshot.cluster.namespace,
        "run": parameters.workflow_name,
    }
    if phase is Phase.AFTER_ROLLOUT:
        return values | {"outcome": "succeeded"}

    values |= {"pool": pool_name(pool_key_of(pool)), "new_version": pool.version}
    machines = snapshot.machines_in_pool(pool)
    if not machines:
        return values

    machines_with_node = [machine for machine in machines if machine.node_name]
    machine = min(machines_with_node or machines, key=lambda machine: machine.name)
    values |= {
        "machine": machine.name,
        "node": machine.node_name,
        "addresses": ",".join(machine.addresses),
        "old_version": machine.version,
    }
    if phase is Phase.AFTER_MACHINE:
        values |= {"successor": machine.name, "successor_node": machine.node_name}
    return values
