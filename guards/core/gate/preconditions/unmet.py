"""Collect the preconditions that have not passed, for `plan` and the run.

The versions are judged here at every poll. The other outcomes come from the latest evaluation of the probes.
"""

from collections.abc import Iterator

from guards.core.gate.machines.health import due_machines
from guards.core.gate.machines.named import precondition_view, uses_permit
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.preconditions.findings import outcome_to_finding
from guards.core.gate.preconditions.probe_rules import unevaluated_outcome
from guards.core.gate.preconditions.versions import version_outcomes
from guards.core.gate.preconditions.volumes import data_loss_outcomes, machines_to_wipe
from guards.core.model import Pool, Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.preconditions import (
    PER_MACHINE_PROBES,
)


def pools_to_replace(snapshot: Snapshot) -> list[Pool]:
    """Return the non-exempt pools that have replicas and an outdated machine or MachineSet."""
    return [pool for pool in snapshot.pools if pool.replicas and not pool.is_exempt and _is_outdated(snapshot, pool)]


def _is_outdated(snapshot: Snapshot, pool: Pool) -> bool:
    if any(machine_set.is_outdated and machine_set.replicas for machine_set in pool.machine_sets):
        return True
    return bool(outdated_machines_in(snapshot, pool))


def precondition_outcomes(poll: Poll) -> tuple[PreconditionOutcome, ...]:
    """Return every precondition of the run's pools that has not passed, including waived and skipped ones."""
    outcomes = list(poll.memoize(_pool_outcomes))
    for pool in poll.pools:
        if not pool.is_exempt and not _stays_as_it_is(poll, pool):
            outcomes += data_loss_outcomes(poll, pool, machines_to_wipe(poll, pool))
    return tuple(outcomes)


def _stays_as_it_is(poll: Poll, pool: Pool) -> bool:
    return pool.is_paused or (poll.is_left_alone(pool) and not poll.parameters.repair_machines)


def _pool_outcomes(poll: Poll) -> tuple[PreconditionOutcome, ...]:
    """Return the outcomes that concern whole pools: first those of the versions, then those of the probes."""
    snapshot = precondition_view(poll.snapshot, poll.parameters, by_permit=uses_permit(poll))
    rolling_uids = {pool.uid for pool in poll.pools if not _stays_as_it_is(poll, pool)}
    rolling_uids.update(pool.uid for pool, _ in due_machines(poll.snapshot))
    pools = [pool for pool in pools_to_replace(snapshot) if pool.uid in rolling_uids]
    outcomes: list[PreconditionOutcome] = []
    for pool in pools:
        outcomes += version_outcomes(snapshot, pool)

    for pool in pools:
        for probe, probe_outcomes in snapshot.probe_results.outcomes_by_probe.items():
            if probe not in PER_MACHINE_PROBES:
                outcomes += [outcome for outcome in probe_outcomes if outcome.pool_reference == pool.reference]

    outcomes += _unevaluated_outcomes(poll, pools)
    return tuple(outcomes)


def _unevaluated_outcomes(poll: Poll, pools: list[Pool]) -> Iterator[PreconditionOutcome]:
    """Yield an unknown outcome for each pool and each probe without a result, if the run grants permits."""
    grants_permits = poll.parameters.enforce and not poll.run_state.is_read_only
    for probe in poll.parameters.preconditions.probes:
        if probe in PER_MACHINE_PROBES:
            continue  # `data_loss_outcomes` reports these
        if grants_permits and probe not in poll.snapshot.probe_results.outcomes_by_probe:
            yield from (unevaluated_outcome(probe, pool) for pool in pools)


def unmet_preconditions(poll: Poll) -> list[PreconditionOutcome]:
    """Return the unmet preconditions that block permits. The `volumes` module handles those about a machine's data.

    Those that failed come before those with an unknown result.
    """
    unmet = [outcome for outcome in poll.memoize(_pool_outcomes) if outcome.is_unmet(poll.parameters.waive)]
    return sorted(unmet, key=lambda outcome: outcome.status is not Status.FAILED)


def reasons_not_to_start(poll: Poll) -> list[Finding]:
    """Return a finding for each failed precondition that is not waived."""
    return [outcome_to_finding(outcome) for outcome in unmet_preconditions(poll) if outcome.status is Status.FAILED]


def failures_needing_commit(poll: Poll) -> Iterator[Finding]:
    """Yield the precondition failures that need a new commit and therefore end the run."""
    return (outcome_to_finding(outcome) for outcome in unmet_preconditions(poll) if outcome.needs_commit)


def are_preconditions_current(poll: Poll) -> bool:
    """Return whether the probes ran at this poll, or none is enabled.

    No permit is granted on older results.
    """
    if not poll.parameters.preconditions.probes:
        return True
    return poll.snapshot.probe_results.evaluated_at == poll.now
