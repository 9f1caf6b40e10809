"""Build the "calls" with which a round starts a machine's hooks.

A call is one encoded string with the names of the hooks to run and their inputs, such as the machine and its Node. The
built-in steps of a `storage` entry run like hooks, and get further inputs of their own.
"""

import json
from collections.abc import Collection, Sequence

from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.departures import build_departure
from guards.core.gate.replacements.hooks import find_missing_hooks, find_successor
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll
from guards.core.replacements import Departure, Replacement
from guards.core.wording import commands
from guards.shared.argo.hooks import (
    DATA_ELSEWHERE_INPUT,
    DISCARDING_RUN_INPUT,
    GONE_AT_INPUT,
    OTHER_RECORDS_INPUT,
    SKIP_COMMAND_INPUT,
    Phase,
    encode_hook_inputs,
    pool_name,
    select_hook_names,
)
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.storage import storage_step_inputs
from guards.shared.stored import type_adapter


def encode_before_calls(poll: Poll, pool_key: str, machine: str) -> dict[Phase, str]:
    """Return the encoded names and inputs of the before hooks that the machine still needs, by phase."""
    inputs = _hook_inputs(poll, pool_key, build_departure(poll, machine))

    # If this machine is a successor that is being retried, its predecessors' `afterMachine` hooks are still pending.
    earlier_departures: list[Departure] = []
    for record in open_replacements(poll):
        if record.successor_name == machine:
            earlier_departures += record.departures_awaiting_hooks

    storage_inputs = _storage_inputs(poll, shared_inputs={}, machine=machine, departures=earlier_departures)
    calls = {}
    for phase, hook_names in find_missing_hooks(poll, pool_key, machine).items():
        inputs_by_hook = dict.fromkeys(hook_names, inputs)
        calls[phase] = encode_hook_inputs(inputs_by_hook, storage_inputs)
    return calls


def encode_after_call(poll: Poll, record: Replacement, departure: Departure) -> str:
    """Return the encoded names and inputs of a departed machine's `afterMachine` hooks."""
    inputs = _hook_inputs(poll, record.pool_key, departure)
    if successor := find_successor(poll, record):
        inputs |= {"successor": successor.name, "successor_node": successor.node_name}

    shared_inputs = {
        GONE_AT_INPUT: _gone_at(poll, record, departure),
        SKIP_COMMAND_INPUT: commands.skip_hooks(poll, record, departure.machine_name),
        DISCARDING_RUN_INPUT: _discarding_run(poll, record, departure.machine_name),
    }
    storage_inputs = _storage_inputs(poll, shared_inputs, departure.machine_name, record.departures_awaiting_hooks)

    results = _prepared_results(poll, record.pool_key, departure, storage_steps=storage_inputs.keys())
    inputs_by_hook = {name: inputs | {"prepared": prepared} for name, prepared in results.items()}
    return encode_hook_inputs(inputs_by_hook, storage_inputs)


def _gone_at(poll: Poll, record: Replacement, departure: Departure) -> str:
    still_exists = any(machine.name == departure.machine_name for machine in poll.snapshot.machines)
    if record.gone_at and not still_exists:
        return record.gone_at.isoformat()
    return ""


def _discarding_run(poll: Poll, record: Replacement, machine: str) -> str:
    """Return the run that lets a storage step discard the copies on the machine's kept disks, or "" if none does."""
    if record.is_in_place or not record.is_about(machine):
        return ""
    run = commands.submit_replacement(poll, machine, has_copy_elsewhere=True)
    return type_adapter(AdvisedRun).dump_json(run).decode()


def _prepared_results(
    poll: Poll, pool_key: str, departure: Departure, storage_steps: Collection[str]
) -> dict[str, str]:
    """Return, for each `afterMachine` hook, the result of the `beforeMachine` hook with the same name.

    If the user has only one `beforeMachine` hook, all of the user's `afterMachine` hooks get its result.
    """
    before_hooks = select_hook_names(poll.parameters.hooks, Phase.BEFORE_MACHINE, [pool_key])
    user_hooks = [name for name in before_hooks if name not in storage_steps]
    only_result = ""
    if len(user_hooks) == 1:
        only_result = departure.before_hook_results.get(user_hooks[0], "")

    results = {}
    for name in select_hook_names(poll.parameters.hooks, Phase.AFTER_MACHINE, [pool_key]):
        default = "" if name in storage_steps else only_result
        results[name] = departure.before_hook_results.get(name, default)
    return results


def _storage_inputs(
    poll: Poll, shared_inputs: dict[str, str], machine: str, departures: Sequence[Departure]
) -> dict[str, dict[str, str]]:
    """Return the inputs of each storage step, by the step's name.

    After a retry, one replacement has removed several machines. Each step then also gets the results of its
    `beforeMachine` calls for the other machines in `departures`.
    """
    if machine in poll.parameters.repair_machines:
        shared_inputs = shared_inputs | {DATA_ELSEWHERE_INPUT: "true"}
    storage_inputs = storage_step_inputs(poll.parameters.storage, shared_inputs)
    other_departures = [departure for departure in departures if departure.machine_name != machine]
    for name, inputs in storage_inputs.items():
        results = [other.before_hook_results[name] for other in other_departures if other.before_hook_results.get(name)]
        if results:
            inputs[OTHER_RECORDS_INPUT] = json.dumps(results)
    return storage_inputs


def _pool_version(poll: Poll, pool_key: str) -> str:
    """Return the version in the pool's spec, or "" if the pool no longer exists."""
    for pool in poll.snapshot.pools:
        if pool_key_of(pool) == pool_key:
            return pool.version
    return ""


def _hook_inputs(poll: Poll, pool_key: str, departure: Departure) -> dict[str, str]:
    """Return the inputs that every hook of this machine receives."""
    cluster = poll.snapshot.cluster
    return {
        "cluster": cluster.name,
        "namespace": cluster.namespace,
        "run": poll.parameters.workflow_name,
        "pool": pool_name(pool_key),
        "machine": departure.machine_name,
        "node": departure.node_name,
        "addresses": departure.addresses,
        "old_version": departure.version,
        "new_version": _pool_version(poll, pool_key),
    }
