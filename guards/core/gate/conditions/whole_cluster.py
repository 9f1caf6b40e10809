"""Hold a healthy machine, and the run's success, while a workload that worked when the rollout began is broken.

A fault can show anywhere: a new API server breaks pods on old workers, or an evicted pod crashes on an earlier
successor. So with `preconditions.workloads`, the run surveys the whole cluster once before each permit, and once at its
end. It repeats the survey only while something is owed. `gate.replacements.cluster_baseline` decides what is.
"""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.machines.health import is_reverted, ready_condition_age, spec_applied_at
from guards.core.gate.machines.removals import Loss, Removal, is_named_retry, removal_candidates
from guards.core.gate.machines.versions import parse_version_numbers
from guards.core.gate.replacements.baselines import connect_cluster_remedy, describe_regressions, regression_remedies
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.cluster_baseline import (
    has_current_survey,
    is_rollout_at_its_end,
    owed_workloads,
    rollout_baseline,
)
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording import join_truncated
from guards.core.workloads import ClusterBaseline
from guards.shared.messages.remedies import Remedy, Risk

_SUBJECT = "the cluster's workloads"
_KEY_PREFIX = "whole cluster "  # the key of any other wait for workloads is a Machine's name


def owed_workload_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait while the latest survey shows a workload that the rollout has broken."""
    if not _may_be_the_cure(poll, pool, removal):
        yield from _owed_waits(poll)


def survey_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait until the cluster has been surveyed for this removal."""
    if needs_survey(poll, pool, removal):
        yield from _unsurveyed_waits(poll)


def last_survey_waits(poll: Poll) -> list[Wait]:
    """Return what a run waits for once its last replacement is complete."""
    if not needs_last_survey(poll):
        return []
    if poll.run_state.is_read_only:  # a read-only CLI command makes no survey, so it repeats the run's stored waits
        return [wait for wait in poll.run_state.waits if is_whole_cluster_wait(wait)]
    return list(_owed_waits(poll)) or list(_unsurveyed_waits(poll))


def needs_last_survey(poll: Poll) -> bool:
    return is_rollout_at_its_end(poll, open_replacements(poll))


def needs_survey(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal needs a current survey. One serves until the machine has left, if it goes promptly."""
    if not poll.parameters.compares_workloads or _may_be_the_cure(poll, pool, removal):
        return False
    baseline = rollout_baseline(poll)
    if baseline and baseline.owed_names:
        return True
    if removal.loss is not Loss.HEALTHY or removal.permit in outstanding_permits(poll.snapshot):
        return False

    preparations = [poll.run_state.preparations.get(machine.name) for machine in removal.machines]
    return baseline is None or not all(preparation and not preparation.is_stale for preparation in preparations)


def is_whole_cluster_wait(wait: Wait) -> bool:
    """Return whether the wait is for a workload that the rollout owes, or for a survey that has failed."""
    return wait.key.startswith(_KEY_PREFIX)


def _wait_key(poll: Poll) -> str:
    """Return a key that names the newest machine, so that a hold after a later replacement is announced too."""
    return _KEY_PREFIX + max(poll.snapshot.machines, key=spec_applied_at).name


def describe_owed(baseline: ClusterBaseline) -> str:
    """Name what the RolloutPermit records as broken, for when no current survey says why."""
    return f"at the last survey, these workloads no longer worked: {join_truncated(baseline.owed_names)}"


def skip_cluster_remedy(poll: Poll) -> Remedy:
    text = "accept the workloads that are broken now, for this rollout"
    return Remedy(text, commands.cli(poll, "gate skip", "--workloads"), Risk.SAFEGUARDS)


def _may_be_the_cure(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal is a repair, a retry or a revert, which a broken workload must not block."""
    if removal.loss is Loss.NOTHING or removal.takes_only_unavailable or is_named_retry(poll, pool, removal):
        return True
    successor_names = {record.successor_name for record in open_replacements(poll)}
    candidates = removal_candidates(poll, pool, removal)
    return all(machine.name in successor_names or _is_taken_back(poll, pool, machine) for machine in candidates)


def _is_taken_back(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether this rollout has created the machine, and a revert now replaces it."""
    baseline = rollout_baseline(poll)
    if baseline is None or spec_applied_at(machine) < baseline.read_at:
        return False
    if is_reverted(poll, pool, machine):
        return True

    # Once the pool's last old machine has gone, nothing shows its old spec. Any change but an upgrade may be a revert.
    has_old_machine = any(spec_applied_at(peer) < baseline.read_at for peer in poll.snapshot.machines_in_pool(pool))
    is_upgrade = parse_version_numbers(pool.version) > parse_version_numbers(machine.version)
    return not has_old_machine and not is_upgrade


def _owed_waits(poll: Poll) -> Iterator[Wait]:
    regressions = [workload.regression for workload in owed_workloads(poll)]
    if regressions:
        yield Wait(
            "workload",
            describe_regressions(regressions),
            key=_wait_key(poll),
            remedies=regression_remedies(poll, regressions, skip_cluster_remedy(poll)),
            urgent=_is_stuck(poll),
            awaited_description=_SUBJECT,
        )


def _is_stuck(poll: Poll) -> bool:
    """Return whether the hold has lasted for `stuckAfter` with all machines in place. A pod may wait for its Node."""
    reading = poll.snapshot.workload_readings.survey
    if reading is None or any(record.available_at is None for record in open_replacements(poll)):
        return False
    ages = [ready_condition_age(machine, poll) for machine in poll.snapshot.machines]
    return min([poll.now - reading.asked_since, *ages]) >= poll.parameters.stuck_after


def _unsurveyed_waits(poll: Poll) -> Iterator[Wait]:
    if has_current_survey(poll):
        return
    reading = poll.snapshot.workload_readings.survey
    if reading and reading.error:
        yield Wait(
            "baseline",
            f"{_SUBJECT} cannot be read",
            detail=reading.error,
            key=_wait_key(poll),
            remedies=(connect_cluster_remedy(poll),),
            is_failed_read=True,
            awaited_description=_SUBJECT,
        )
    else:
        yield Wait("baseline", f"{_SUBJECT} are being read", key=ROUTINE_WAIT_KEY, awaited_description=_SUBJECT)
