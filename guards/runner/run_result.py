"""Read the result of a rollout from its finished Workflow.

The result comes from the Workflow's exit handler, the `report` step. The Workflow's phase is not reliable: Argo marks a
Workflow as Succeeded if it is terminated while it waits for the cluster's mutex.

A run that failed in the queue needs no report. For any other, the last attempt of `report` decides: it succeeds if the
rollout did, and otherwise its message holds the failure. If the report is missing or unreadable, or the phase
contradicts its success, the outcome is unknown.
"""

from typing import Any

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.built_in_steps import result_from_finished_steps
from guards.kube.argo.early_failures import find_queue_failure
from guards.kube.argo.failures import parse_failure_message
from guards.kube.argo.nodes import list_argo_nodes, sort_by_start_time
from guards.kube.argo.step_results import read_steps
from guards.kube.argo.stops import reword_if_stopped
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.ending_steps import HOOKS_ENDED_STEP

REPORT_TEMPLATE = "report"
_FINAL_PHASES = ("Succeeded", "Failed", "Error")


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
    if phase not in _FINAL_PHASES:
        return None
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
        return Result(Exit.DONE, f"{_success_message(workflow)}; {warning}")
    if get_str(report, "phase") != "Succeeded":
        report_message = get_str(report, "message")
        if failure := parse_failure_message(report_message, report):
            return failure
        return unknown_outcome(f"its report step ended with {report_message!r}")

    if phase != "Succeeded" and not _was_stopped_late(workflow):
        return unknown_outcome(f"its report step succeeded, but the Workflow ended as {phase} ({message})")
    return Result(Exit.DONE, _success_message(workflow))


def _was_stopped_late(workflow: Object) -> bool:
    """Return whether the run was shut down during its `afterRollout` hooks, when the rollout was already over."""
    for node in list_argo_nodes(workflow):
        if get_str(node, "displayName") == HOOKS_ENDED_STEP and get_str(node, "phase") == "Failed":
            return True
    return False


def unknown_outcome(reason: str) -> Result:
    """Return the result of a run whose outcome cannot be determined."""
    return Result(Exit.BUG, f"outcome not established: {reason}. Next: capi-rollout plan")


def _success_message(workflow: Object) -> str:
    """Return the status message of a run that has succeeded. Like the exit handler's, it covers every scope."""
    result = result_from_finished_steps(read_steps(workflow))
    if result and result.sentence:
        return result.sentence
    return "the rollout is done"


def report_nodes(workflow: Object) -> list[dict[str, Any]]:
    """Return the Argo nodes of each attempt of the `report` exit handler, oldest first.

    Their parent Retry node is omitted, because it lacks their message.
    """
    nodes = (node for node in list_argo_nodes(workflow) if get_str(node, "templateName") == REPORT_TEMPLATE)
    return sort_by_start_time(node for node in nodes if get_str(node, "type") != "Retry")
