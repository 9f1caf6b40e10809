"""The notices about a run that does not poll: it is missing, queued, or without a pod."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.gate.machines.accounting import gate_of
from guards.core.rollout.rules.pause_commands import unpaused_rolling_pools
from guards.core.wording import join_truncated
from guards.kube.argo.queue import QueuePeriod
from guards.shared.remedies import inspection_remedy, suggest_rerun
from workflows.live.insight import Insight, Level
from workflows.live.last_failure import can_submit
from workflows.live.mutex import queued_run_mutex_notices
from workflows.live.next_run import submit_command
from workflows.live.run import Run
from workflows.live.situation import Situation
from workflows.live.unsupervised import failed_step_notices

MAX_POLL_GAP = timedelta(minutes=2)
"""How long a run may go without renewing its Lease before `status` reports that it has stopped polling.

A run renews the Lease every 15 s. The rest of the time allows for a pod restart.
"""


def unmonitored_rollout_notices(situation: Situation) -> Iterator[Insight]:
    """Warn if machines are being replaced while no run is polling."""
    if not unpaused_rolling_pools(situation.poll.snapshot):
        return
    if situation.active_run:
        yield from _stopped_polling_notices(situation, situation.active_run)
        return
    if situation.poll.parameters.enforce:
        return  # without a run, no further permit is granted

    remedies = []
    if can_submit(situation):
        remedies.append(suggest_rerun(submit_command(situation)))
    yield Insight(
        level=Level.WARNING,
        what="Machines are being replaced and no run is monitoring them",
        since=_unmonitored_since(situation),
        impact="A second machine failure would go unreported.",
        remedies=tuple(remedies),
    )


def _stopped_polling_notices(situation: Situation, run: Run) -> Iterator[Insight]:
    """Warn if the active run has stopped renewing its Lease for no known reason."""
    if run.is_suspended_in_argo:
        return  # no poll is expected, because Argo starts no pod while the run is suspended
    if any(failed_step_notices(situation)):
        return  # the notice about the failed step or the lost pod already explains it

    polled_at = situation.lease_holder.renewed_at if situation.lease_holder else None
    if polled_at and situation.poll.snapshot.server_time - polled_at > MAX_POLL_GAP:
        get_pods = _pods_command("get", situation, run)
        yield Insight(
            level=Level.WARNING,
            what=f"Run {run.name} has stopped polling",
            since=polled_at,
            impact="Its pod may be waiting for a node, or for its image.",
            remedies=(inspection_remedy("check whether its pod waits for a node or an image", get_pods),),
        )


def _unmonitored_since(situation: Situation) -> datetime | None:
    """Estimate when the rollout began to proceed without a run to monitor it.

    The estimate is the later of two times: the end of the last run, and the rollout's earliest Machine deletion or
    creation that is still visible.
    """
    activity_times = []
    for pool in unpaused_rolling_pools(situation.poll.snapshot):
        machines = situation.poll.snapshot.machines_in_pool(pool)
        activity_times += [machine.deleting_since for machine in machines if machine.deleting_since]
        # A machine that is newer than every outdated one was created by this rollout.
        newest_outdated_at = max((machine.created_at for machine in machines if machine.outdated_reasons), default=None)
        if newest_outdated_at:
            activity_times += [machine.created_at for machine in machines if machine.created_at > newest_outdated_at]

    rollout_began_at = min(activity_times, default=None)
    if rollout_began_at and situation.run and situation.run.ended_at:
        return max(rollout_began_at, situation.run.ended_at)
    return rollout_began_at


def queue_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a notice for each reason why a run has not started: the fleet's limit, the mutex, or another run."""
    run = situation.active_run
    if run is None:
        return

    if run.queued_since:
        ongoing_wait = QueuePeriod(run.queued_since, None)  # it has no end yet
        is_gate_faulty = situation.unintended_gate_gaps or gate_of(situation.poll.snapshot).not_found_message
        impact = "No timeout runs." if is_gate_faulty else "No timeout runs, and the gate holds the rollout."
        yield Insight(
            level=Level.INFO,
            what=f"Run {run.name} {ongoing_wait}",
            since=run.queued_since,
            impact=impact,
            remedies=(inspection_remedy("Wait. To see the other clusters", "capi-rollout status --all"),),
        )

    if mutex_notices := list(queued_run_mutex_notices(situation)):
        yield from mutex_notices
    elif run.phase == "Pending" and run.blocked_reason:
        yield Insight(level=Level.INFO, what=f"Run {run.name} is waiting: {run.blocked_reason}", since=run.created_at)

    if situation.queued_runs:
        queued_names = join_truncated(queued.name for queued in situation.queued_runs)
        yield Insight(
            level=Level.INFO,
            what=f"Queued behind {run.name}: {queued_names}",
            since=min(queued.created_at for queued in situation.queued_runs),
            impact="A cluster has one run at a time.",
        )


def pending_pod_notices(situation: Situation) -> Iterator[Insight]:
    """Warn if the run has started but its pod cannot, for example because of the image or a lack of Node capacity."""
    run = situation.active_run
    if run is None or run.phase == "Pending" or not run.blocked_reason:
        return
    yield Insight(
        level=Level.WARNING,
        what=f"Run {run.name} is waiting: {run.blocked_reason}",
        since=run.created_at,
        headline=f"A pod of run {run.name} cannot start",
        remedies=(inspection_remedy("check the run's pods", _pods_command("describe", situation, run)),),
    )


def _pods_command(verb: str, situation: Situation, run: Run) -> str:
    return f"kubectl -n {situation.run_namespace} {verb} pods -l workflows.argoproj.io/workflow={run.name}"
