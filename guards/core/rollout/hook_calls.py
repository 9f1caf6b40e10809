"""Build the "calls" with which a round starts a machine's hooks.

A call is one encoded string with the names of the hooks to run and their inputs, such as the machine and its Node. The
built-in steps of a `storage` entry run like hooks, and get further values of their own.
"""

import json
from collections.abc import Sequence

from guards.core.gate import commands
from guards.core.gate.conditions.departures import build_departure
from guards.core.gate.conditions.hooks import find_missing_hooks, find_successor
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.roster import pool_key_of
from guards.core.poll import Poll
from guards.core.replacements import Departure, Replacement
from guards.shared.hooks import (
    GONE_AT_INPUT,
    OTHER_RECORDS_INPUT,
    SKIP_COMMAND_INPUT,
    Phase,
    encode_call,
    pool_name,
    select_hook_names,
)
from guards.shared.storage import storage_step_inputs


def encode_before_calls(poll: Poll, pool_key: str, machine: str) -> dict[Phase, str]:
    """Return the encoded names and inputs of the before hooks that the machine still needs, by phase."""
    values = _hook_inputs(poll, pool_key, build_departure(poll, machine))

    # If this machine is a successor that is being retried, its predecessors' `afterMachine` hooks are still pending.
    earlier_departures: list[Departure] = []
    for record in open_replacements(poll):
        if record.successor == machine:
            earlier_departures += record.pending

    storage_values = _storage_values(poll, {}, machine, earlier_departures)
    names_by_phase = find_missing_hooks(poll, pool_key, machine)
    return {phase: encode_call(dict.fromkeys(names, values), storage_values) for phase, names in names_by_phase.items()}


def encode_after_call(poll: Poll, record: Replacement, departure: Departure) -> str:
    """Return the encoded names and inputs of a departed machine's `afterMachine` hooks."""
    values = _hook_inputs(poll, record.pool, departure)
    if successor := find_successor(poll, record):
        values |= {"successor": successor.name, "successor_node": successor.node}

    still_exists = any(machine.name == departure.machine for machine in poll.snapshot.machines)
    shared_values = {
        GONE_AT_INPUT: record.gone_at.isoformat() if record.gone_at and not still_exists else "",
        SKIP_COMMAND_INPUT: commands.skip_hooks(poll, record, departure.machine),
    }
    storage_values = _storage_values(poll, shared_values, departure.machine, record.pending)

    # The input `prepared` is the result of the `beforeMachine` hook with the same name. If the user has only one
    # `beforeMachine` hook, all of the user's `afterMachine` hooks get its result.
    before_hooks = select_hook_names(poll.parameters.hooks, Phase.BEFORE_MACHINE, [record.pool])
    user_hooks = [name for name in before_hooks if name not in storage_values]
    only_result = departure.prepared.get(user_hooks[0], "") if len(user_hooks) == 1 else ""

    inputs = {}
    for name in select_hook_names(poll.parameters.hooks, Phase.AFTER_MACHINE, [record.pool]):
        default = "" if name in storage_values else only_result
        inputs[name] = values | {"prepared": departure.prepared.get(name, default)}
    return encode_call(inputs, storage_values)


def _storage_values(
    poll: Poll, shared_values: dict[str, str], machine: str, pending: Sequence[Departure]
) -> dict[str, dict[str, str]]:
    """Return the inputs of each storage step, by the step's name.

    After a retry, one replacement has removed several machines. Each step then also gets the results of its
    `beforeMachine` calls for the other machines in `pending`.
    """
    storage_values = storage_step_inputs(poll.parameters.storage, shared_values)
    for name, values in storage_values.items():
        results = [other.prepared[name] for other in pending if other.machine != machine and other.prepared.get(name)]
        if results:
            values[OTHER_RECORDS_INPUT] = json.dumps(results)
    return storage_values


def _hook_inputs(poll: Poll, pool_key: str, departure: Departure) -> dict[str, str]:
    """Return the inputs that every hook of this machine receives."""
    cluster = poll.snapshot.cluster
    return {
        "cluster": cluster.name,
        "namespace": cluster.namespace,
        "run": poll.parameters.workflow_name,
        "pool": pool_name(pool_key),
        "machine": departure.machine,
        "node": departure.node,
        "addresses": departure.addresses,
        "old_version": departure.version,
        "new_version": next((pool.version for pool in poll.snapshot.pools if pool_key_of(pool) == pool_key), ""),
    }
