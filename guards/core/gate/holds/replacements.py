"""The hold that limits the open (unfinished) replacements, where a soak time, a check or a hook guards the data.

It holds a machine until the earlier successors are available. From then on, their soak times, checks and hooks hold it
(`waits`).

For example, a check waits for Ceph to recover after each machine. Wiping w-2 before that check has passed for w-1 could
destroy a second copy of the same data. A pool with such a *data safeguard* is called *guarded*. The limit is the
budget, or one if there are per-machine hooks or this is a repair run.

Each open replacement has a *record* in the RolloutPermit. A removal is *ahead* if it was allowed earlier in this poll.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.data_safety import (
    find_blocking_replacements,
    find_competing_replacements,
    machines_with_data,
)
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas, find_stranded_workers, upgrade_cycle_holds
from guards.core.gate.conditions.wiping import overrides_unless_last_copy
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import is_gate_open
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss
from guards.core.gate.machines.roster import find_record_pool, pool_key_of
from guards.core.gate.replacements.records import (
    has_data_safeguards,
    max_open_replacements,
    open_replacements,
    other_replacements,
)
from guards.core.model import Machine, Pool
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.parameters import SCOPES, Scope
from guards.shared.messages.remedies import safe_remedy
from guards.shared.runs import RunKind


def open_replacement_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit if too many replacements would then be open at once."""
    yield from _large_scale_down_holds(request)
    yield from _recorded_replacement_holds(request)
    yield from _imminent_replacement_holds(request)


def _large_scale_down_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit for a scale-down that would wipe more machines at once than the limit allows."""
    poll = request.poll
    pool = request.pool
    to_wipe = machines_with_data(request.removal)
    limit = max_open_replacements(poll, *SCOPES)
    if poll.parameters.kind is RunKind.REPAIR:
        return  # a repair run has a stricter hold of its own
    if not has_data_safeguards(poll, pool_key_of(pool)) or len(to_wipe) <= limit:
        return

    machine_count = len(exclude_deleting(poll.snapshot.machines_in_pool(pool)))
    remedies = [
        safe_remedy(f"set replicas of {pool} to {machine_count} in git, submit, and scale down after the rollout")
    ]
    override_text = "remove them together, which skips their checks and hooks and can lose their data"
    override = commands.override_remedy(poll, to_wipe[0], override_text)
    remedies += overrides_unless_last_copy(poll, to_wipe, override)
    limit_text = f"the soak time, checks or hooks allow {limit} at a time"
    text = f"Cluster API would remove {len(to_wipe)} machines in one write, and {limit_text}"
    yield Finding("scale-down", text, remedies=tuple(remedies))


def _recorded_replacement_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit while the open replacements leave no room, and their successors are not available."""
    poll = request.poll
    for record in find_blocking_replacements(poll, request.pool, request.removal):
        record_pool = find_record_pool(poll, record)
        # A stranded successor is replaced only after the control plane's upgrade, so waiting for it would never end.
        if record_pool and record.successor_name in find_stranded_workers(poll, record_pool):
            yield from upgrade_cycle_holds(poll, request.pool, request.removal, f"{record} is open")
        if record.available_at is None:
            yield Finding("replacement", f"{record} is open, and waits for {record.wait_message}")


def _imminent_replacement_holds(request: PermitRequest) -> Iterator[Finding]:
    """Count the removals that have no record yet: those that get a permit at this poll, and those that need none."""
    poll = request.poll
    removal = request.removal
    limit = max_open_replacements(poll, *SCOPES)
    is_guarded_ahead = _is_guarded_removal_ahead(request)
    record_names = _counted_record_names(request, is_guarded_ahead=is_guarded_ahead)
    machines_ahead = _unrecorded_machines_ahead(request, record_names, is_guarded_ahead=is_guarded_ahead)

    open_count = len(record_names) + len(machines_ahead) + len(machines_with_data(removal))
    if machines_ahead and open_count > limit:
        yield Finding("replacement", f"the replacement of {join_machine_names(machines_ahead)} comes first")

    overridden = [pool for pool in _overridden_pools(request) if _either_is_guarded(request, pool)]
    if overridden and open_count + len(overridden) > limit:
        yield Finding("replacement", f"{join_truncated(map(str, overridden))} is open and rolls without permits")


def _counted_record_names(request: PermitRequest, *, is_guarded_ahead: bool) -> set[str]:
    """Return the other open replacements that count: normally, those where either pool is guarded."""
    poll = request.poll
    removal = request.removal
    # If a pool with data safeguards gets a permit at this poll, all replacements count, even those of unguarded pools.
    if is_guarded_ahead and not has_data_safeguards(poll, pool_key_of(request.pool)):
        return {record.name for record in other_replacements(poll, removal.machines)}
    return {record.name for record in find_competing_replacements(poll, request.pool, removal)}


def _unrecorded_machines_ahead(
    request: PermitRequest, record_names: set[str], *, is_guarded_ahead: bool
) -> list[Machine]:
    """Return the machines that get a permit earlier in this poll, and whose new records will count too."""
    machines_ahead = []
    for pool, earlier in request.allowed_removals_ahead:
        if is_guarded_ahead or _either_is_guarded(request, pool):
            machines_ahead += [machine for machine in machines_with_data(earlier) if machine.name not in record_names]
    return machines_ahead


def _is_guarded_removal_ahead(request: PermitRequest) -> bool:
    """Return whether a pool with data safeguards gets a permit to wipe a machine earlier in this poll."""
    for pool, earlier in request.allowed_removals_ahead:
        if has_data_safeguards(request.poll, pool_key_of(pool)) and machines_with_data(earlier):
            return True
    return False


def _either_is_guarded(request: PermitRequest, other: Pool) -> bool:
    """Return whether the request's pool or `other` has a soak time, a check or a hook.

    Data can be replicated across pools, so a safeguard in one of them makes both wait for each other.
    """
    return any(has_data_safeguards(request.poll, pool_key_of(pool)) for pool in (request.pool, other))


def _overridden_pools(request: PermitRequest) -> list[Pool]:
    """Return the pools that an override lets roll without permits, so that they may remove a machine at any moment."""
    poll = request.poll
    if request.removal.loss is Loss.BROKEN and request.pool.scope is Scope.CONTROL_PLANE:
        return []  # etcd does not wait for workers

    recorded_pool_keys = {record.pool_key for record in open_replacements(poll) if record.available_at is None}
    overridden_pools = []
    for pool in poll.snapshot.pools:
        if not is_gate_open(poll.snapshot, pool) or not predict_removals(poll, pool):
            continue
        if pool.is_exempt:
            continue  # the user has chosen not to have it counted
        if pool_key_of(pool) in recorded_pool_keys:
            continue  # its record is counted already
        if pool.is_paused or count_blocked_replicas(poll, pool):
            continue  # its controller removes nothing now
        overridden_pools.append(pool)
    return overridden_pools
