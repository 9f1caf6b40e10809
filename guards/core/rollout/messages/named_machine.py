"""The first and last status messages of a run with `--replace`."""

from guards.core.gate.conditions.named_machine import describe_successor
from guards.core.gate.machines.named import is_named_replacement, is_updated_in_place, named_pool
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.parameters import Scope


def describe_replacement(poll: Poll) -> str:
    """Say what the run replaces, for its first status message and notification."""
    name = poll.parameters.replace_machine
    if successor := describe_successor(poll):
        return f"replaces only {name}; {successor}"
    return f"replaces only {name}, whose removal has begun"


def describe_replaced(poll: Poll, scope: Scope) -> str:
    """Return the status message of a step that has succeeded."""
    pool, name = named_pool(poll), poll.parameters.replace_machine
    if pool is None or pool.scope not in poll.scopes_up_to(scope):
        return f"{scope}: no machine was to be replaced"
    outdated_count = sum(bool(machine.outdated_reasons) for machine in poll.snapshot.machines)
    rest = f"; the rollout stays held for {outdated_count} outdated" if outdated_count else ""
    if (machine := poll.snapshot.find_machine(name)) and is_updated_in_place(poll, machine):
        return f"{pool.scope}: {name} has been updated in place{rest}"
    if _lacks_successor(poll, pool):
        return f"{pool.scope}: {name} has been deleted, and has no successor because {pool} was scaled down{rest}"
    is_open = any(is_named_replacement(poll, record) for record in open_replacements(poll))
    untested = "; its successor has not been tested, because another machine is down" if is_open else ""
    return f"{pool.scope}: {name} has been replaced{untested}{rest}"


def _lacks_successor(poll: Poll, pool: Pool) -> bool:
    """Return whether the run has seen the named machine, and its pool has had no new one since."""
    pin = poll.run_state.named_machine
    began_at = poll.run_started_at.replace(microsecond=0)
    return bool(pin and pin.uid) and all(each.created_at < began_at for each in poll.snapshot.machines_in_pool(pool))
