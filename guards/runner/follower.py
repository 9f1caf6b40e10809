"""Wait for a run's Workflow to finish, and read its result.

Meanwhile the caller is told, once each time, when the run stops to wait: because it has suspended itself, as for an
approval, because a user has suspended the whole Workflow in Argo, or because it is queued.

The result comes from the Workflow's exit handler, the `report` step. The Workflow's phase is not reliable: Argo marks a
Workflow as Succeeded if it is terminated while it waits for the cluster's mutex.

A run that failed in the queue needs no report. For any other, the last attempt of `report` decides: it succeeds if the
rollout did, and otherwise its message holds the failure. If the report is missing or unreadable, or the phase
contradicts its success, the outcome is unknown.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Protocol

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW, Kind
from guards.kube.argo import suspensions
from guards.kube.argo.nodes import get_output, list_argo_nodes, sort_by_start_time
from guards.kube.argo.run_result import (
    deleted_run_result,
    find_queue_failure,
    parse_failure_message,
    result_from_finished_steps,
    reword_if_stopped,
)
from guards.kube.argo.run_status import is_suspended
from guards.kube.argo.shutdowns import was_removed_from_queue
from guards.kube.argo.step_results import read_steps
from guards.kube.argo.synchronization import QueuePeriod, in_queue_since
from guards.kube.errors import NotFound, Unreachable
from guards.kube.fields import get_str
from guards.kube.lease.holder import FINISHED_PHASES
from guards.kube.ports import Object
from guards.runner.poller import MANAGEMENT_OUTAGE_LIMIT
from guards.shared.argo.step_names import HOOKS_ENDED_STEP
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.messages.text import printable

POLL_SECONDS = 5.0  # a watch event ends the pause early
_MAX_REASON_LENGTH = 2_000

REPORT_TEMPLATE = "report"


class WorkflowSource(Protocol):
    """The part of an API client that waiting for a Workflow needs."""

    def get(self, kind: Kind, namespace: str, name: str) -> Object: ...


class WaitClock(Protocol):
    """The part of a clock that waiting for a Workflow needs."""

    def now(self) -> datetime: ...

    def wait(self, seconds: float) -> object: ...


class UnfinishedResult(Result):
    """The result returned when waiting stopped before the run finished."""


@dataclass
class WorkflowFollower:
    """Polls one Workflow, identified by name and UID."""

    cluster: WorkflowSource
    clock: WaitClock
    namespace: str
    name: str
    uid: str
    on_wait: Callable[[str], object] | None = None  # receives a message when the run is suspended or queued
    workflow: Object = field(default_factory=dict, init=False)  # as last read
    _last_suspension: suspensions.Suspension | None = None
    _was_suspended_by_user: bool = False
    _queued_since: datetime | None = None
    _unreachable_since: datetime | None = None

    def wait_for_result(self, timeout: timedelta | None) -> Result:
        """Wait for the run to end, and return its result.

        Return an `UnfinishedResult` if `timeout` passes or the API stays unreachable for too long.
        """
        started_at = self.clock.now()
        while True:
            result = self.poll()
            if result is not None:
                return result
            if timeout is None:
                self.clock.wait(POLL_SECONDS)
                continue

            seconds_left = (started_at + timeout - self.clock.now()).total_seconds()
            if seconds_left <= 0:
                message = f"not finished within {format_duration(timeout)}; the run continues"
                return UnfinishedResult(Exit.CLI_TIMEOUT, message)
            self.clock.wait(min(POLL_SECONDS, seconds_left))

    def poll(self) -> Result | None:
        """Read the Workflow once. Return the run's result, or None to keep waiting."""
        try:
            workflow = self.cluster.get(WORKFLOW, self.namespace, self.name)
        except NotFound:
            # A Workflow that vanishes between polls was deleted. One that was never seen may have expired long ago.
            if self.workflow:
                return deleted_run_result(self.namespace, self.name)
            return unknown_outcome(f"Workflow {self.namespace}/{self.name} is gone")
        except Unreachable as error:
            return self._note_outage(error)

        self._unreachable_since = None
        if workflow["metadata"].get("uid") != self.uid:
            return unknown_outcome(f"Workflow {self.namespace}/{self.name} is another one of the same name")
        self.workflow = workflow
        if self.on_wait:
            self._report_new_waits(workflow, self.on_wait)
        return read_run_result(workflow)

    def _report_new_waits(self, workflow: Object, notify: Callable[[str], object]) -> None:
        """Call `notify` if the run has been suspended or queued since the last poll."""
        suspension = suspensions.find_active_suspension(workflow)
        if suspension and suspension != self._last_suspension:
            self._last_suspension = suspension
            notify(f"{self.name} is suspended: {printable(suspension.reason, _MAX_REASON_LENGTH)}")

        if is_suspended(workflow) and not self._was_suspended_by_user:
            notify(f"{self.name} is suspended in Argo. Next: capi-rollout explain")
        self._was_suspended_by_user = is_suspended(workflow)

        queued_since = in_queue_since(workflow)
        if queued_since and queued_since != self._queued_since:
            self._queued_since = queued_since
            notify(f"{self.name} {QueuePeriod(queued_since, None)}")

    def _note_outage(self, error: Unreachable) -> Result | None:
        """Return None to keep retrying, or a result once the API has been unreachable for too long."""
        now = self.clock.now()
        if self._unreachable_since is None:
            self._unreachable_since = now
        if now - self._unreachable_since < MANAGEMENT_OUTAGE_LIMIT:
            return None
        message = f"unreachable for {format_duration(MANAGEMENT_OUTAGE_LIMIT)}: {error}; the run continues"
        return UnfinishedResult(Exit.UNREACHABLE, message)


def read_run_result(workflow: Object) -> Result | None:
    """Return the run's result from its `report` step, or None while it runs.

    Without a report the outcome is unknown, unless a person has stopped the run.
    """
    result = _reported_result(workflow)
    return reword_if_stopped(workflow, result) if result else None


def _reported_result(workflow: Object) -> Result | None:
    """Return the result that the `report` step has published, or None if the Workflow is still running."""
    phase = get_str(workflow, "status", "phase")
    message = get_str(workflow, "status", "message") or "without a message"
    if phase not in FINISHED_PHASES:
        return None
    if was_removed_from_queue(workflow):
        return Result.failed(Exit.BUG, Finding("stopped", "the run was stopped in the queue, before it began"))
    # A run that ended while it waited for a slot may have no report: `stop` sets a deadline, and Argo does not wait for
    # the report after it.
    if queue_failure := find_queue_failure(workflow):
        return queue_failure

    attempts = report_nodes(workflow)
    if not attempts:
        return unknown_outcome(f"the Workflow ended as {phase} ({message}) without its report")

    report = attempts[-1]
    # The report succeeded, but Argo marks its node as Error if the artifact store is down.
    if get_str(report, "phase") == "Error" and get_str(report, "outputs", "exitCode") == "0":
        warning = f"Argo could not store the report: {get_str(report, 'message')}"
        return Result(Exit.DONE, f"{_success_message(workflow, report)}; {warning}")
    if get_str(report, "phase") != "Succeeded":
        report_message = get_str(report, "message")
        if failure := parse_failure_message(report_message, report):
            return failure
        return unknown_outcome(f"its report step ended with {report_message!r}")

    if phase != "Succeeded" and not _was_stopped_late(workflow):
        return unknown_outcome(f"its report step succeeded, but the Workflow ended as {phase} ({message})")
    return Result(Exit.DONE, _success_message(workflow, report))


def _was_stopped_late(workflow: Object) -> bool:
    """Return whether the run was shut down during its `afterRollout` hooks, when the rollout was already over."""
    for node in list_argo_nodes(workflow):
        if get_str(node, "displayName") == HOOKS_ENDED_STEP and get_str(node, "phase") == "Failed":
            return True
    return False


def unknown_outcome(reason: str) -> Result:
    look = inspection_remedy("see what is left to do", "capi-rollout plan")
    return Result.failed(Exit.BUG, Finding("", f"outcome not established: {reason}", remedies=(look,)))


def _success_message(workflow: Object, report: Object) -> str:
    """Return the status message of a run that has succeeded: that of its report, or else that of its steps."""
    if summary := get_output(report, "summary"):
        return summary
    result = result_from_finished_steps(read_steps(workflow))
    if result and result.sentence:
        return result.sentence
    return "the rollout is done"


def report_nodes(workflow: Object) -> list[Object]:
    """Return the Argo nodes of each attempt of the `report` exit handler, oldest first.

    Their parent Retry node is omitted, because it lacks their message.
    """
    attempts = []
    for node in list_argo_nodes(workflow):
        if get_str(node, "templateName") == REPORT_TEMPLATE and get_str(node, "type") != "Retry":
            attempts.append(node)
    return sort_by_start_time(attempts)
