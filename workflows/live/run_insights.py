"""The notices about a run that does not poll: it is missing, queued, or without a pod."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.gate.machines.accounting import gate_of
from guards.core.rollout.rules.pause_commands import moving
from guards.core.wording import few
from guards.kube.argo.queue import Queued
from guards.shared.remedies import inspection, rerun
from workflows.live.insight import Insight, Level
from workflows.live.last_failure import can_submit
from workflows.live.mutex import holder_of_queued_run
from workflows.live.next_run import submit_command
from workflows.live.run import Run
from workflows.live.situation import Situation
from workflows.live.unsupervised import unsupervised

UNWATCHED = timedelta(minutes=2)
"""How long a run may go without renewing its Lease before `status` reports that it has stopped polling.

A run renews the Lease every 15 s. The rest of the time allows for a pod restart.
"""


def unwatched(situation: Situation) -> Iterator[Insight]:
    """Warn if machines are being replaced while no run is polling."""
    run = situation.live
    snapshot = situation.poll.snapshot
    is_idle_in_enforce_mode = run is None and situation.poll.parameters.enforce
    if not moving(snapshot) or is_idle_in_enforce_mode:
        return

    polled_at = situation.watcher.looked_at if situation.watcher else None
    if run is None:
        yield Insight(
            level=Level.WARNING,
            what="Machines are being replaced and no run is monitoring them",
            since=_unwatched_since(situation),
            impact="A second machine failure would go unreported.",
            remedies=(rerun(submit_command(situation)),) if can_submit(situation) else (),
        )
    elif run.suspended_in_argo:
        return  # no poll is expected, because Argo starts no pod while the run is suspended
    elif any(unsupervised(situation)):
        return  # the notice about the failed step or the lost pod already explains it
    elif polled_at and snapshot.server_time - polled_at > UNWATCHED:
        get_pods = _pods_command("get", situation, run)
        yield Insight(
            level=Level.WARNING,
            what=f"Run {run.name} has stopped polling",
            since=polled_at,
            impact="Its pod may be waiting for a node, or for its image.",
            remedies=(inspection("check whether its pod waits for a node or an image", get_pods),),
        )


def _unwatched_since(situation: Situation) -> datetime | None:
    """Estimate when the rollout began to proceed without a run to monitor it.

    The estimate is the later of two times: the end of the last run, and the rollout's earliest Machine deletion or
    creation that is still visible.
    """
    activity_times = []
    for pool in moving(situation.poll.snapshot):
        machines = situation.poll.snapshot.machines_in(pool)
        activity_times += [machine.deleting_since for machine in machines if machine.deleting_since]
        # A machine that is newer than every outdated one was created by this rollout.
        newest_outdated = max((machine.created_at for machine in machines if machine.outdated), default=None)
        if newest_outdated:
            activity_times += [machine.created_at for machine in machines if machine.created_at > newest_outdated]

    began = min(activity_times, default=None)
    if began and situation.run and situation.run.ended_at:
        return max(began, situation.run.ended_at)
    return began


def in_the_queue(situation: Situation) -> Iterator[Insight]:
    """Yield a notice for each reason why a run has not started: the fleet's limit, the mutex, or another run."""
    run = situation.live
    if run is None:
        return

    if run.in_queue:
        impact = "No timeout runs, and the gate holds the rollout."
        if situation.faults or gate_of(situation.poll.snapshot).missing:
            impact = "No timeout runs."
        yield Insight(
            level=Level.INFO,
            what=f"Run {run.name} {Queued(run.in_queue, None)}",
            since=run.in_queue,
            impact=impact,
            remedies=(inspection("Wait. To see the other clusters", "capi-rollout status --all"),),
        )

    if holders := list(holder_of_queued_run(situation)):
        yield from holders
    elif run.phase == "Pending" and run.waits:
        yield Insight(level=Level.INFO, what=f"Run {run.name} is waiting: {run.waits}", since=run.created_at)

    if situation.queued:
        yield Insight(
            level=Level.INFO,
            what=f"Queued behind {run.name}: {few(queued.name for queued in situation.queued)}",
            since=min(queued.created_at for queued in situation.queued),
            impact="A cluster has one run at a time.",
        )


def without_pod(situation: Situation) -> Iterator[Insight]:
    """Warn if the run has started but its pod cannot, for example because of the image or a lack of Node capacity."""
    run = situation.live
    if run is None or run.phase == "Pending" or not run.waits:
        return
    yield Insight(
        level=Level.WARNING,
        what=f"Run {run.name} is waiting: {run.waits}",
        since=run.created_at,
        headline=f"A pod of run {run.name} cannot start",
        remedies=(inspection("check the run's pods", _pods_command("describe", situation, run)),),
    )


def _pods_command(verb: str, situation: Situation, run: Run) -> str:
    return f"kubectl -n {situation.namespace} {verb} pods -l workflows.argoproj.io/workflow={run.name}"
