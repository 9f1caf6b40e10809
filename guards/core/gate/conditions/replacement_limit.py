"""Limit how many machine replacements may be open at once.

A replacement stays open until its hooks, soak time and checks show that the storage has recovered. With a limit of one,
the open replacement of w-1 blocks the removal of w-2. With a limit of two, it only takes one of the two places.
"""

from guards.core.gate.conditions.after_hooks import are_after_hooks_due
from guards.core.gate.conditions.completion import has_data_safeguards
from guards.core.gate.conditions.hooks import has_machine_hooks
from guards.core.gate.conditions.priority import queued_repairs, takes_only_failed_successors
from guards.core.gate.conditions.records import other_replacements
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, max_unavailable_in
from guards.core.replacements import Replacement
from guards.parameters import SCOPES, Scope
from guards.shared.hooks import parse_hooks


def find_blocking_replacements(poll: Poll, pool: Pool, removal: Removal) -> list[Replacement]:
    """Return the open replacements that leave no room for this removal, in the cluster or in its own scope."""
    competing = find_competing_replacements(poll, pool, removal)
    new_count = len(machines_with_data(removal))
    if len(competing) + new_count > max_open_replacements(poll, *SCOPES):
        return competing

    in_same_scope = [record for record in competing if record.scope == pool.scope]
    if len(in_same_scope) + new_count > max_open_replacements(poll, pool.scope):
        return in_same_scope
    return []


def max_open_replacements(poll: Poll, *scopes: Scope) -> int:
    """Return how many replacements may be open in `scopes`: their budget, or 1 with hooks and in a repair run."""
    has_hooks = any(has_machine_hooks(poll, key) for key in parse_hooks(poll.parameters.hooks))
    if has_hooks or poll.parameters.repair:
        return 1
    return max_unavailable_in(poll, *scopes)


def find_competing_replacements(poll: Poll, pool: Pool, removal: Removal) -> list[Replacement]:
    """Return the other open replacements that count towards `max_open_replacements` for this removal.

    A replacement counts if its own pool or `pool` has a soak time, a check or a per-machine hook.
    """
    competing = other_replacements(poll, removal.machines, broken=removal.loss is Loss.BROKEN)
    if takes_only_failed_successors(poll, removal):
        # If two successors have failed and each waited for the other's replacement, neither could be removed.
        competing = _exclude_awaiting_repair(poll, competing)
    return [record for record in competing if _has_safeguards_in_either(poll, pool, record)]


def _exclude_awaiting_repair(poll: Poll, records: list[Replacement]) -> list[Replacement]:
    """Leave out the replacements that cannot advance until their failed successor gets a permit itself."""
    queued_names: set[str] = set()
    for pool in poll.snapshot.pools:
        queued_names.update(machine.name for machine in queued_repairs(poll, pool))

    advancing = []
    for record in records:
        if record.successor_name not in queued_names or are_after_hooks_due(poll, record):
            advancing.append(record)
    return advancing


def _has_safeguards_in_either(poll: Poll, pool: Pool, record: Replacement) -> bool:
    return has_data_safeguards(poll, pool_key_of(pool)) or has_data_safeguards(poll, record.pool_key)


def machines_with_data(removal: Removal) -> list[Machine]:
    """Return the machines in this removal that may have data on their disks.

    The replacement of each of them is tracked.
    """
    if removal.loss is Loss.NOTHING:
        return []
    return [machine for machine in removal.machines if machine.node_name or machine.has_host]
