"""Decide which unmet preconditions block a machine's removal.

All of them block a machine whose Node works. A broken machine is blocked only if its successor could not start, so that
a bad commit can be reverted. For example, a missing template in pool A blocks the healthy machines of every pool, but
the broken machines only of A.

A failure that only a new commit can fix ends the run. For any other failure, and for an unknown result, the run waits.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from guards.core.gate.conditions.precondition_findings import outcome_to_finding
from guards.core.gate.conditions.preconditions import (
    unmet_preconditions,
)
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding, Wait
from guards.shared.rules import look_up_rule


def precondition_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield the failed preconditions that block this machine removal and that only a new commit can fix."""
    for outcome in unmet_preconditions(poll):
        if not _blocks_removal(outcome, pool, removal):
            continue
        if outcome.status is Status.FAILED and look_up_rule(outcome.rule).needs_spec_change:
            yield _finding_for_pool(outcome, pool)


def precondition_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait for each unmet precondition.

    If the precondition has failed, the operator is alerted at once.
    """
    for outcome in unmet_preconditions(poll):
        if not _blocks_removal(outcome, pool, removal):
            continue
        finding = _finding_for_pool(outcome, pool)
        has_failed = outcome.status is Status.FAILED
        yield Wait(
            outcome.rule,
            finding.text,
            key=finding.key,
            remedies=finding.remedies,
            urgent=has_failed,
            is_failed_read=not has_failed,
        )


def find_successor_obstacles(poll: Poll, pool: Pool, machine_name: str) -> list[Finding]:
    """Return the unmet preconditions that may keep the replacement for `machine_name` from starting."""
    relevant = [outcome for outcome in unmet_preconditions(poll) if _affects_successor(outcome, pool, [machine_name])]
    return [outcome_to_finding(outcome) for outcome in relevant]


def _blocks_removal(outcome: PreconditionOutcome, pool: Pool, removal: Removal) -> bool:
    may_run_workloads = removal.loss > Loss.BROKEN
    if may_run_workloads:
        return True
    if not removal.machines:
        return False
    if removal.loss is Loss.NOTHING:  # it was never in service, so problems with its own host are ignored
        return _affects_successor(outcome, pool, machine_names=())
    return _affects_successor(outcome, pool, {machine.name for machine in removal.machines})


def _affects_successor(outcome: PreconditionOutcome, pool: Pool, machine_names: Collection[str]) -> bool:
    """Return whether the outcome could keep a successor of these machines from starting."""
    if outcome.rule == "host-provider":
        # The provider may be down because its pod is stuck on the broken machine. That must not block the repair.
        return False
    if outcome.pool_reference != pool.reference:
        return False
    affects_whole_pool = not outcome.machine_name
    return affects_whole_pool or outcome.machine_name in machine_names


def _finding_for_pool(outcome: PreconditionOutcome, pool: Pool) -> Finding:
    """Return the finding to report under `pool`. It names the outcome's pool only if that is another one."""
    finding = outcome_to_finding(outcome)
    if outcome.pool_reference == pool.reference:
        return replace(finding, subject="")
    return replace(finding, subject="", text=f"{outcome.pool_reference}: {finding.text}")
