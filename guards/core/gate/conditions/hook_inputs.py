"""Collect the inputs of a machine's `afterMachine` hooks, as a `Departure`.

The Machine is gone by the time that these hooks run, so the inputs are collected as soon as its removal is permitted.
"""

from guards.core.gate.conditions.before_hooks import find_before_machine_run
from guards.core.gate.conditions.hooks import find_hook_run_in_round, find_machine, has_succeeded_for
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.worst_case import machines_pending_removal
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.replacements import Departure, Replacement
from guards.shared.hooks import Phase


def find_permitted_departure(poll: Poll, record: Replacement, saved: Departure | None) -> Departure | None:
    """Return the inputs for the `afterMachine` hooks of the Machine that is about to be removed, or None.

    `saved` has the inputs that an earlier poll saved. They are kept if the `beforeMachine` results are no longer
    available because the Machine's round has ended: a controller may still use the permit, even after its revocation.
    """
    pool = next((pool for pool in poll.snapshot.pools if pool_key_of(pool) == record.pool_key), None)
    # Once the original machine has left, the next one that can leave is its successor.
    name = record.successor_name if record.removal_started_at else record.name
    if pool is None or not _is_about_to_go(poll, pool, name):
        return None
    current = build_departure(poll, name)
    if saved is None or saved.machine_name != name:
        return current
    has_hook_results = bool(current.before_hook_results)
    return current if has_hook_results else saved


def _is_about_to_go(poll: Poll, pool: Pool, name: str) -> bool:
    return any(machine.name == name for machine in machines_pending_removal(poll, pool))


def build_departure(poll: Poll, name: str) -> Departure:
    """Return the input of a Machine's hooks: its Node, addresses and version, and the `beforeMachine` results."""
    results = _before_machine_results(poll, name)
    machine = find_machine(poll, name)
    if machine is None:
        return Departure(machine_name=name, before_hook_results=results)
    return Departure(
        machine_name=name,
        node_name=machine.node_name,
        addresses=",".join(machine.addresses),
        version=machine.version,
        before_hook_results=results,
    )


def _before_machine_results(poll: Poll, name: str) -> dict[str, str]:
    """Return the outputs of the Machine's successful `beforeMachine` hooks, by hook name."""
    run = find_before_machine_run(poll, name)
    preparation = poll.run_state.preparations.get(name)
    if run is None and preparation:  # an operator's override can let the machine go after its round has ended
        run = find_hook_run_in_round(poll, preparation.round_number, Phase.BEFORE_MACHINE)
    if not has_succeeded_for(run, name):
        return {}

    results = {}
    for hook in run.hook_names:
        if hook not in run.results:  # its result was too long, and no other hook's result may take its place
            results[hook] = ""
        elif run.results[hook]:
            results[hook] = run.results[hook]
    return results
