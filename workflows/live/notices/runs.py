"""The notices about a run that does not poll: it is missing, queued, or without a pod.

Argo shows a run as Running even if the pod of its step has ended, so that nothing monitors the cluster. Either the step
has failed for good and the run is about to end, or the pod was lost, for example with its Node, and Argo is waiting to
retry the step.

An Argo mutex lets a cluster have one run at a time. Users can take the same mutex in their own Workflows, such as a
firmware update, and a run then stays Pending until that Workflow ends.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.named import machine_to_delete, uses_permit
from guards.core.gate.machines.pauses import unpaused_rolling_pools
from guards.core.rollout.messages.named_machine import describe_replacement
from guards.core.verdict import Finding, Level
from guards.core.wording.phrases import join_truncated
from guards.kube.access import WORKFLOW
from guards.kube.argo import synchronization
from guards.kube.argo.step_results import StepResult
from guards.kube.argo.synchronization import QueuePeriod
from guards.kube.errors import Forbidden, Malformed, NotServed, UnknownApi
from guards.kube.fields import get_str, get_time
from guards.kube.ports import ManagementCluster, Object
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, suggest_rerun
from guards.shared.messages.text import printable
from guards.shared.runs import RunKind
from workflows.live.last_failure import can_submit
from workflows.live.next_run import cli_command, next_run
from workflows.live.run import Run
from workflows.live.situation import Situation

MAX_POLL_GAP = timedelta(minutes=2)
"""How long a run may go without renewing its Lease before `status` reports that it has stopped polling.

A run renews the Lease every 15 s. The rest of the time allows for a pod restart.
"""

RUN_ENDING_KEY = "ending"  # of the notice about a step that has failed and will not be retried
_LOST_POD_KEY = "lost-pod"  # of the notice about a step that has lost its pod, and that Argo will retry
_UNFINISHED_SELECTOR = "workflows.argoproj.io/completed=false"


def unmonitored_rollout_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of an unfinished rollout while no run is polling. It may be stalled, as for lack of a spare host."""
    if not unpaused_rolling_pools(situation.poll.snapshot):
        return
    if situation.active_run:
        yield from _stopped_polling_notices(situation, situation.active_run)
        return
    if situation.poll.parameters.enforce:
        return  # without a run, no further permit is granted

    remedies = []
    if can_submit(situation):
        remedies.append(suggest_rerun(next_run(situation)))
    yield Finding(
        "",
        "A rollout is unfinished, and no run is monitoring it",
        level=Level.WARNING,
        since=_unmonitored_since(situation),
        impact="A second machine failure would go unreported.",
        remedies=tuple(remedies),
    )


def _stopped_polling_notices(situation: Situation, run: Run) -> Iterator[Finding]:
    """Warn if the active run has stopped renewing its Lease for no known reason."""
    if run.is_suspended_in_argo:
        return  # no poll is expected, because Argo starts no pod while the run is suspended
    if any(failed_step_notices(situation)):
        return  # the notice about the failed step or the lost pod already explains it

    polled_at = situation.lease_holder.renewed_at if situation.lease_holder else None
    if polled_at and situation.poll.snapshot.server_time - polled_at > MAX_POLL_GAP:
        get_pods = _pods_command("get", situation, run)
        yield Finding(
            "",
            f"Run {run.name} has stopped polling",
            level=Level.WARNING,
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


def replace_run_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a note if the active run replaces only one machine."""
    run, poll = situation.active_run, situation.poll
    if run and poll.parameters.kind is RunKind.REPLACE:
        needs_command = machine_to_delete(poll) and not uses_permit(poll)
        impact = "It goes only while its `submit` command keeps running." if needs_command else ""
        yield Finding("", f"Run {run.name} {describe_replacement(poll)}", impact=impact)


def queue_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a notice for each reason why a run has not started: the fleet's limit, the mutex, or another run."""
    run = situation.active_run
    if run is None:
        return

    if run.queued_since:
        ongoing_wait = QueuePeriod(run.queued_since, None)  # it has no end yet
        is_gate_faulty = situation.unintended_gate_gaps or gate_of(situation.poll.snapshot).not_found_message
        impact = "No timeout runs, and the gate holds the rollout."
        if is_gate_faulty:
            impact = "No timeout runs."
        yield Finding(
            "",
            f"Run {run.name} {ongoing_wait}",
            since=run.queued_since,
            impact=impact,
            remedies=(inspection_remedy("Wait. To see the other clusters", "capi-rollout status --all"),),
        )

    if run.phase == "Pending":
        yield from _pending_run_notices(run)

    if situation.queued_runs:
        queued_names = join_truncated(queued.name for queued in situation.queued_runs)
        yield Finding(
            "",
            f"Queued behind {run.name}: {queued_names}",
            since=min(queued.created_at for queued in situation.queued_runs),
            impact="A cluster has one run at a time.",
        )


def _pending_run_notices(run: Run) -> Iterator[Finding]:
    if run.mutex_holder:
        yield _mutex_notice(run.mutex_holder, f"run {run.name} waits for it")
    elif run.blocked_reason:
        yield Finding("", f"Run {run.name} is waiting: {run.blocked_reason}", since=run.created_at)


def read_mutex_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Finding]:
    """Yield a notice if a run would have to wait for the mutex. This takes a request, so only `explain` asks."""
    if situation.active_run:
        return
    workload_cluster = situation.poll.snapshot.cluster

    def name_if_holder(workflow: Object) -> str:
        is_holder = synchronization.holds_mutex(workflow, workload_cluster.namespace, workload_cluster.name)
        return get_str(workflow, "metadata", "name") if is_holder else ""

    try:
        names = cluster.list(WORKFLOW, situation.run_namespace, _UNFINISHED_SELECTOR, name_if_holder)
    except Forbidden, NotServed, UnknownApi, Malformed:
        return  # the runs could not be listed either, and `status` says that
    for name in filter(None, names):
        yield _mutex_notice(f"{situation.run_namespace}/{name}", "a run would wait for it")


def _mutex_notice(holder: str, effect: str) -> Finding:
    """Return the note about `holder` (NAMESPACE/NAME), with the commands to inspect or stop that Workflow."""
    namespace, _, name = printable(holder, 320).partition("/")
    inspect = inspection_remedy(f"wait for {name}, or check what it is doing", f"argo get -n {namespace} {name}")
    stop = Remedy(
        f"if {name} is stuck, stop it; it may leave its work half done (docs/runbook.md#a-stuck-mutex)",
        f"argo stop -n {namespace} {name}",
        Risk.SAFEGUARDS,
    )
    message = f"Workflow {namespace}/{name} holds the cluster's mutex, so {effect}"
    return Finding("", message, remedies=(inspect, stop))


def pending_pod_notices(situation: Situation) -> Iterator[Finding]:
    """Warn if the run has started but its pod cannot, for example because of the image or a lack of Node capacity."""
    run = situation.active_run
    if run is None or run.phase == "Pending" or not run.blocked_reason:
        return
    yield Finding(
        "",
        f"A pod of run {run.name} cannot start: {run.blocked_reason}",
        key=run.name,
        level=Level.WARNING,
        since=run.created_at,
        remedies=(inspection_remedy("check the run's pods", _pods_command("describe", situation, run)),),
    )


def _pods_command(verb: str, situation: Situation, run: Run) -> str:
    return f"kubectl -n {situation.run_namespace} {verb} pods -l workflows.argoproj.io/workflow={run.name}"


def failed_step_notices(situation: Situation) -> Iterator[Finding]:
    """Warn if the active run's step has failed for good, or waits for Argo to retry it."""
    run = situation.active_run
    if run is None or run.shutdown_strategy:  # a stop also ends the pod, but is no accident
        return

    watch_command = cli_command("watch", situation)
    if run.failed_step:
        headline = f"Run {run.name} is ending, because its step {run.failed_step.name} has failed"
        impact = "It permits no further removal. Hooks that are running finish first."
        wait_remedy = inspection_remedy("wait for the run to end, which shows the next command", watch_command)
        yield _step_warning(RUN_ENDING_KEY, run.failed_step, headline, impact, wait_remedy)
    elif run.step_with_lost_pod and not run.is_suspended_in_argo:
        headline = f"Run {run.name} has lost the pod of its step {run.step_with_lost_pod.name}"
        impact = "Nothing monitors the cluster until Argo starts another pod."
        wait_remedy = inspection_remedy("wait for Argo to retry the step, which can take 20 minutes", watch_command)
        yield _step_warning(_LOST_POD_KEY, run.step_with_lost_pod, headline, impact, wait_remedy)


def _step_warning(key: str, step: StepResult, gist: str, impact: str, remedy: Remedy) -> Finding:
    text = f"{gist}: {printable(step.argo_message, 200) or 'no message'}"
    since = get_time(step.argo_node, "finishedAt")
    gist = gist if key == RUN_ENDING_KEY else ""  # `watch` prints the failure when the run has ended
    return Finding("", text, remedies=(remedy,), gist=gist, key=key, level=Level.WARNING, impact=impact, since=since)


def adapt_notice_for_watch(notice: Finding) -> Finding:
    """Return the notice without the advice to run `watch`, and without the failure that `watch` prints at its end."""
    return notice.brief if notice.key in (RUN_ENDING_KEY, _LOST_POD_KEY) else notice
