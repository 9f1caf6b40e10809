"""Warn early about a storage setting that will hold a later machine.

A failed `storage-setup` precondition delays only the machines whose data it concerns. Their turn may come hours into
the rollout, so the run reports the failure in advance, and the operator can correct it in the meantime.
"""

from collections.abc import Iterator

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.removals import removal_candidates
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.preconditions.volumes import find_wipe_blockers, machines_to_wipe
from guards.core.gate.replacements.records import open_replacements
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.preconditions import Probe

_MAX_WARNINGS = 3


def upcoming_storage_failures(poll: Poll) -> list[Finding]:
    """Return the `storage-setup` failures of the machines that wait for their turn."""
    if not poll.snapshot.probe_results.outcomes_by_probe.get(Probe.STORAGE):
        return []

    pool_plans = [pool_plan for pool_plan in plan(poll) if pool_plan.pool in poll.pools]
    # A failure that already delays a removal is reported as a wait, and needs no advance warning.
    wait_keys: set[str] = set()
    for pool_plan in pool_plans:
        wait_keys.update(wait.key for wait in pool_plan.waits)

    findings: dict[str, Finding] = {}
    for outcome in _upcoming_blockers(poll, pool_plans):
        key = outcome.key
        is_setup_failure = outcome.rule == "storage-setup" and outcome.status is Status.FAILED
        if is_setup_failure and key not in wait_keys and key not in findings:
            text = f"will be held when its turn comes: {outcome.message}"
            findings[key] = Finding(outcome.rule, text, outcome.pool_reference, remedies=outcome.remedies, key=key)
    return list(findings.values())[:_MAX_WARNINGS]


def _upcoming_blockers(poll: Poll, pool_plans: list[PoolGatePlan]) -> Iterator[PreconditionOutcome]:
    """Yield what would block the wipe of a later machine."""
    if not pool_plans:
        return
    current_plan, *later_plans = pool_plans
    # While a machine is being replaced, the storage is rebuilding its copies, and the failures may be temporary.
    records = (*open_replacements(poll), *gate_of(poll.snapshot).records.replacements)
    if not any(record.removal_started_at for record in records):
        yield from _blockers_after_next_removal(poll, current_plan)
    for pool_plan in later_plans:
        yield from find_wipe_blockers(poll, pool_plan.pool, machines_to_wipe(poll, pool_plan.pool))


def _blockers_after_next_removal(poll: Poll, pool_plan: PoolGatePlan) -> list[PreconditionOutcome]:
    """Return the pool's blockers, without those that its next removal reports as waits."""
    outcomes = find_wipe_blockers(poll, pool_plan.pool, machines_to_wipe(poll, pool_plan.pool))
    next_machines = removal_candidates(poll, pool_plan.pool, pool_plan.removals[0]) if pool_plan.removals else []
    current_blockers = find_wipe_blockers(poll, pool_plan.pool, next_machines)
    current_failures = {(outcome.rule, outcome.object_name) for outcome in current_blockers}
    return [outcome for outcome in outcomes if (outcome.rule, outcome.object_name) not in current_failures]
