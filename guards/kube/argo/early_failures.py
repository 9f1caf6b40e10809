"""Find the failure of a run that ended in the queue or in the trials.

In the queue, a run waits for a slot under `maxConcurrentClusters`. The trials test whether the hooks' pods can start.
Stopping the run also makes these Argo nodes fail; `spec.shutdown` tells that case apart.
"""

from guards.core.gate.commands import CHECK_INSTALLATION
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.failures import failure_result, parse_failure_message, stop_result
from guards.kube.argo.nodes import FAILED_PHASES, find_queue_nodes, list_argo_nodes, sort_by_start_time
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.remedies import suggest_rerun
from guards.shared.trials import TRIALS_TEMPLATE, VERDICT_TEMPLATE

_RESUBMIT_REMEDY = suggest_rerun(command="", text="submit another run")


def find_queue_failure(workflow: Object) -> Result | None:
    """Return the failure result of a run that ended while still queued for the `maxConcurrentClusters` semaphore.

    None for any other run. Raises Malformed.
    """
    for node in find_queue_nodes(list_argo_nodes(workflow)):
        if get_str(node, "phase") not in FAILED_PHASES:
            continue
        if node.get("children"):  # the run got its slot, and failed later
            continue
        if get_str(workflow, "spec", "shutdown"):
            return stop_result("the run was stopped in the queue, so the rollout stays held", _RESUBMIT_REMEDY)
        cause = f"Argo gave the run no slot: {get_str(node, 'message')}"
        return failure_result(Exit.CONTRACT, cause, CHECK_INSTALLATION)
    return None


def find_trial_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed while trying whether its hooks' pods can start, or None."""
    nodes = list_argo_nodes(workflow)
    trial_groups = [node for node in nodes if get_str(node, "templateName") == TRIALS_TEMPLATE]
    failed_groups = [node for node in trial_groups if get_str(node, "phase") in FAILED_PHASES]
    if not failed_groups:
        return None

    verdict_nodes = (node for node in nodes if get_str(node, "templateName") == VERDICT_TEMPLATE)
    verdict_pods = sort_by_start_time(node for node in verdict_nodes if get_str(node, "type") == "Pod")
    if get_str(workflow, "spec", "shutdown"):
        return stop_result("the run was stopped before its first permit", _RESUBMIT_REMEDY)

    last_pod = verdict_pods[-1] if verdict_pods else None
    message = get_str(last_pod or failed_groups[0], "message")
    if result := parse_failure_message(message, last_pod):
        return result
    return Result(Exit.BUG, f"the trials ended without a verdict: {message or 'no message'}")
