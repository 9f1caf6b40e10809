"""Delay a machine's removal until the user's health checks have passed for long enough.

A check such as "Ceph is healthy" must pass for its `stableFor` period, counted from the cluster's last disturbance. The
gate asks through `health_check_waits`. The remediation of stuck machines calls `check_waits_for_machines` directly.

A check may fail because of the very machine that is to be removed, and waiting would then never end. So there are two
exceptions:

- In a *retry*, the operator has named a successor that is to be replaced again. The failing checks of its pool are
  deferred to the next successor.
- A machine is *broken* if its Node has been down for `repairAfter`. It may skip a failing check that has
  `skipForRepair`, unless `reasons_not_to_skip` objects or another replacement is under way.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.check_skips import reasons_not_to_skip
from guards.core.gate.conditions.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.gate.conditions.disturbances import last_disturbance_time
from guards.core.gate.conditions.records import (
    open_replacements,
    other_replacements,
    retried_records,
)
from guards.core.gate.conditions.upgrade_cycle import describe_upgrade_cycle, upgrade_cycle_remedies
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.retried import is_named_retry
from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording import join_truncated
from guards.shared.check_specs import Check
from guards.shared.remedies import Remedy


def health_check_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to delay this machine removal for each health check that has not passed for long enough.

    Failing checks come before those that pass but must keep passing for longer.
    """
    deferred = _deferred_checks(poll, pool, removal)
    is_broken = removal.loss is Loss.BROKEN
    waits = list(check_waits_for_machines(poll, pool, removal.machines, broken=is_broken, deferred=deferred))

    if any(is_failing_check(wait) for wait in waits):
        # Detect a deadlock: the check may need a worker that Cluster API creates only after this upgrade.
        cycle = describe_upgrade_cycle(poll, pool, "a check fails")
        if cycle:
            yield Wait("cycle", cycle, key=removal.key, remedies=upgrade_cycle_remedies(poll, removal), urgent=True)
    yield from sorted(waits, key=lambda wait: not is_failing_check(wait))


def _deferred_checks(poll: Poll, pool: Pool, removal: Removal) -> list[Check]:
    """Return the checks that a retry leaves to the next successor, because the current one may be why they fail."""
    if is_named_retry(poll, pool, removal) and not _removes_checked_successor(poll, removal):
        return checks_for_pools(poll, [record.pool_key for record in retried_records(poll)])
    return []


def _removes_checked_successor(poll: Poll, removal: Removal) -> bool:
    """Return whether the removal takes an available successor whose health checks have already passed.

    Such a successor has rebuilt its copies of the data. If a check fails now, they may be the last copies.
    """
    if removal.takes_only_unavailable:
        return False  # some retries need the successor taken down, which fails the checks
    removed_names = {machine.name for machine in removal.machines}
    return any(
        record.has_passed_checks and record.successor_name in removed_names for record in open_replacements(poll)
    )


def check_waits_for_machines(
    poll: Poll, pool: Pool, machines: Collection[Machine], *, broken: bool, deferred: Collection[Check] = ()
) -> Iterator[Wait]:
    """Yield a reason to wait for each health check that does not yet allow these machines to be removed.

    The pool's own checks apply, and so do those of any other pool in which a replacement is in progress. A
    check in `deferred` is ignored while it fails.

    Set `broken` if the machines are broken. A failing check with `skipForRepair` may then be skipped.
    """
    started_records = [
        record for record in open_replacements(poll) if record.removal_started_at and not record.awaits_only_workloads
    ]
    disturbed_at = last_disturbance_time(poll, pool, started_records)
    removal_name = f"{pool.reference} {join_truncated(machine.name for machine in machines)}"
    pool_keys = [pool_key_of(pool)] + [record.pool_key for record in started_records]
    for check in checks_for_pools(poll, pool_keys):
        wait = find_check_wait(poll, check, disturbed_at, removal_name)
        if wait is None:
            continue
        is_failing = is_failing_check(wait)
        if is_failing and check in deferred:
            continue
        if is_failing and broken:
            yield from _wait_unless_skippable(poll, check, wait, machines)
        else:
            yield wait


def _wait_unless_skippable(poll: Poll, check: Check, wait: Wait, machines: Collection[Machine]) -> Iterator[Wait]:
    """Yield the wait for a failing check, with the reasons why a repair cannot skip it. Nothing if it can."""
    reasons: list[str] = []
    for machine in machines:
        reasons += reasons_not_to_skip(poll, check, machine)
    for record in other_replacements(poll, machines):
        if record.removal_started_at:
            reasons.append(f"{record} is open")

    if reasons:
        distinct_reasons = "; ".join(dict.fromkeys(reasons))
        reason = f"it is broken, but {wait.reason}, and {distinct_reasons}"
        remedies = _broken_machine_remedies(poll, next(iter(machines)))
        yield replace(wait, reason=reason, remedies=remedies, urgent=True)


def _broken_machine_remedies(poll: Poll, machine: Machine) -> tuple[Remedy, ...]:
    """Return the remedies for a broken machine that a failing check holds.

    A successor needs no override, because it can be retried. Notifications and `explain` say how.
    """
    if any(record.successor_name == machine.name for record in open_replacements(poll)):
        return commands.repair_remedy(poll, machine), commands.explain_remedy(poll)
    text = f"override the gate, which may destroy data: it skips the checks and hooks of {machine.name}"
    return commands.repair_remedy(poll, machine), commands.override_remedy(poll, machine, text)
