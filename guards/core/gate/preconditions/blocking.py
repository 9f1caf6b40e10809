"""Decide which removals an unmet precondition blocks. `volumes` does so for those about a machine's data.

Every unmet precondition blocks a machine whose Node works. A broken machine is blocked only if its successor could not
start, so that a bad commit can be reverted. For example, a missing template in pool A blocks the healthy machines of
every pool, but the broken machines only of A.

A failure that only a new commit can fix ends the run. For any other failure, and for an unknown result, the run waits.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.preconditions.findings import outcome_to_finding
from guards.core.gate.preconditions.unmet import unmet_preconditions
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding, Wait
from guards.shared.messages.rules import PRECONDITION_RULES


def precondition_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield the failed preconditions that block this machine removal and that only a new commit can fix."""
    for outcome in unmet_preconditions(poll):
        if outcome.needs_commit and _blocks_removal(outcome, pool, removal):
            yield _finding_for_pool(outcome, pool)


def precondition_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait for each unmet precondition.

    If the precondition has failed, or the cluster is not connected, the operator is alerted at once.
    """
    blocking = [outcome for outcome in unmet_preconditions(poll) if _blocks_removal(outcome, pool, removal)]
    for outcomes in _group_by_cause(blocking):
        outcome = outcomes[0]
        finding = _finding_for_pool(outcome, pool) if len(outcomes) == 1 else outcome_to_finding(*outcomes)
        has_failed = outcome.status is Status.FAILED
        yield Wait(
            outcome.rule,
            finding.text,
            key=finding.key,
            remedies=finding.remedies,
            urgent=has_failed or outcome.lacks_kubeconfig,
            is_failed_read=not has_failed,
        )


def is_precondition_wait(wait: Wait) -> bool:
    return wait.rule in PRECONDITION_RULES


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


def _group_by_cause(outcomes: Iterable[PreconditionOutcome]) -> list[list[PreconditionOutcome]]:
    """Group the unknown outcomes with the same message, because every pool reports a read that has failed."""
    groups: dict[object, list[PreconditionOutcome]] = {}
    for index, outcome in enumerate(outcomes):
        key = (outcome.rule, outcome.message) if outcome.status is Status.UNKNOWN else index
        groups.setdefault(key, []).append(outcome)
    return list(groups.values())


def _finding_for_pool(outcome: PreconditionOutcome, pool: Pool) -> Finding:
    """Return the finding to report under `pool`. It names the outcome's pool only if that is another one."""
    finding = outcome_to_finding(outcome)
    if outcome.pool_reference == pool.reference:
        return replace(finding, subject="")
    return replace(finding, subject="", text=f"{outcome.pool_reference}: {finding.text}")
