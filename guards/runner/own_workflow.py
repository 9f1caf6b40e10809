"""Read the run's own Workflow: whether it is suspended or has ended, and which of its hooks have finished.

An operator can suspend or stop a Workflow while the step's pod keeps running, so the pod must check before it acts.
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.observations import QueuedRun
from guards.core.poll import Poll
from guards.core.rollout.rules.between_machines import may_make_way
from guards.core.rounds import WORKFLOW_FULL_KEY, RoundsStatus
from guards.core.verdict import Finding, Verdict
from guards.core.wording import commands
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.backstop import has_failed_for_size
from guards.kube.argo.hooks import describe_unscheduled_hook, is_failed_hook
from guards.kube.argo.nodes import nodes_by_id
from guards.kube.argo.queued_runs import list_queued_runs
from guards.kube.argo.rounds import read_rounds_state
from guards.kube.argo.run_status import (
    FINISH_CHECK_INTERVAL,
    finished_reason,
    is_suspended,
    not_running_reason,
)
from guards.kube.argo.shutdowns import is_unattended, not_rolling_reason, takes_no_machine
from guards.kube.argo.unstarted import explain_unstarted_pods
from guards.kube.errors import Forbidden, KubeError
from guards.kube.ports import ManagementCluster, Object
from guards.runner.revocation import PermitWithheld
from guards.runner.session import LeaseSession
from guards.shared.messages.remedies import new_run_remedy

_QUEUE_READ_INTERVAL = timedelta(seconds=15)


@dataclass
class OwnWorkflowReader:
    cluster: ManagementCluster
    session: LeaseSession
    is_unreadable: bool = False
    """Whether the last `with_workflow_state` failed, so that the Workflow may be suspended unnoticed."""
    has_step_ended: bool = False
    """Whether the last successful `with_workflow_state` found that Argo no longer runs this step."""
    was_asked_to_stop: bool = False
    """Whether the latest read, for whatever purpose, has found that the run may take no further machine."""
    _last_read: Object = field(default_factory=dict)
    _checked_at: datetime | None = None
    _queue_read_at: datetime | None = None

    def end_if_finished(self, poll: Poll, verdict: Verdict) -> Verdict:
        """Return the verdict, changed to end the step if Argo has finished the Workflow without ending this pod."""
        self._checked_at = self._checked_at or poll.now  # the step has read the Workflow when it began
        if verdict.exit is None and poll.now - self._checked_at >= FINISH_CHECK_INTERVAL:
            self._checked_at = poll.now
            with suppress(KubeError):
                self._fetch_workflow()
        return end_with_workflow(poll, verdict, self._last_read)

    def with_workflow_state(self, poll: Poll) -> Poll:
        """Return the poll with the Workflow's current state, or unchanged if that cannot be read."""
        self._checked_at = poll.now
        try:
            workflow = self._fetch_workflow()
            rounds_status = self._read_rounds_status(workflow, poll)
        except KubeError:
            self.is_unreadable = True
            return poll

        self.is_unreadable = False
        self.has_step_ended = bool(not_running_reason(workflow, poll.parameters, str(self.session.scope)))
        state = replace(
            poll.run_state.workflow,
            is_suspended=is_suspended(workflow),
            is_stopping=self.was_asked_to_stop,
            is_unattended=is_unattended(workflow, poll.parameters, poll.snapshot.server_time),
            rounds_status=rounds_status,
        )
        if state == poll.run_state.workflow:
            return poll
        return poll.with_run_state(workflow=state)

    def with_queued_runs(self, poll: Poll) -> Poll:
        """Return the poll with the runs that people have queued, if this run may have to make way for one."""
        queued_runs: tuple[QueuedRun, ...] = ()
        if may_make_way(poll):
            is_recent = self._queue_read_at is not None and poll.now - self._queue_read_at < _QUEUE_READ_INTERVAL
            if is_recent and not poll.run_state.workflow.queued_runs:
                return poll
            self._queue_read_at = poll.now
            try:
                queued_runs = list_queued_runs(self.cluster, poll.parameters)
            except Forbidden:
                raise
            except KubeError:
                queued_runs = ()  # the read is repeated soon
        if queued_runs == poll.run_state.workflow.queued_runs:
            return poll
        return poll.with_run_state(workflow=replace(poll.run_state.workflow, queued_runs=queued_runs))

    def require_running(self) -> None:
        """Raise PermitWithheld unless Argo still runs this step. A pod can outlive its step."""
        reason = not_running_reason(self._fetch_workflow(), self.session.parameters, str(self.session.scope))
        if reason:
            raise PermitWithheld(reason)

    def require_rolling(self) -> None:
        """Raise PermitWithheld unless the step may start on another machine. A suspended or stopping run may not."""
        record = self.session.lock.request_record
        reason = not_rolling_reason(self._fetch_workflow(), record, self.session.parameters, str(self.session.scope))
        if reason:
            raise PermitWithheld(reason)

    def _fetch_workflow(self) -> Object:
        parameters = self.session.parameters
        self._last_read = self.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        self.was_asked_to_stop = takes_no_machine(self._last_read, self.session.lock.request_record)
        return self._last_read

    def _read_rounds_status(self, workflow: Object, poll: Poll) -> RoundsStatus:
        """Return the state of the hooks as the Workflow's nodes show it, with the cause of any failure."""
        nodes = nodes_by_id(workflow)
        status = read_rounds_state(workflow, nodes)
        if any(hook.failure_message for hook in status.hook_runs):
            workflow_with_causes = explain_unstarted_pods(self.cluster, workflow, is_failed_hook)
            status = read_rounds_state(workflow, nodes_by_id(workflow_with_causes))

        unscheduled_hook = describe_unscheduled_hook(workflow, nodes, poll.snapshot.server_time)
        return replace(status, unscheduled_hook_message=unscheduled_hook)


def end_with_workflow(poll: Poll, verdict: Verdict, workflow: Object) -> Verdict:
    """Return the verdict, changed to end the step with the exit code for an unknown outcome if its Workflow has failed.

    No rule has failed, so the next run needs no acknowledgement. The Workflow's own status decides whether the backstop
    continues.
    """
    if verdict.exit is not None:
        return verdict
    reason = finished_reason(workflow, poll.parameters.workflow_uid)
    if not reason:
        return verdict
    key = WORKFLOW_FULL_KEY if has_failed_for_size(workflow) else ""
    finding = Finding("new-run", reason, remedies=(new_run_remedy(commands.submit(poll)),), key=key)
    return verdict.with_failure(Exit.BUG, finding)
