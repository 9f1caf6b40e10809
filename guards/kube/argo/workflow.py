"""Determine a run's result in its exit handler, from the status of the Argo Workflow.

Argo knows only which steps have failed. This module finds what has ended the run, and recovers the exit code, the
causes and the remedies. The exit handler can start before Argo has recorded the last steps, so it may have to read the
Workflow several times.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.added_steps import find_failed_added_step
from guards.kube.argo.built_in_steps import result_of_built_in_steps
from guards.kube.argo.early_failures import find_queue_failure, find_trial_failure
from guards.kube.argo.failures import failure_result
from guards.kube.argo.hook_pods import is_failed_hook
from guards.kube.argo.hook_runs import read_hook_runs
from guards.kube.argo.node_names import own_template_name
from guards.kube.argo.nodes import FAILED_PHASES, nodes_by_id
from guards.kube.argo.stops import reword_if_stopped
from guards.kube.argo.unstarted import explain_unstarted_pods
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.ending_steps import CONCLUDE_STEP
from guards.shared.hooks import Phase
from guards.shared.remedies import Remedy, inspection_remedy

STATUS_SETTLE_TIMEOUT = timedelta(seconds=30)
"""How long the exit handler waits for Argo to record the steps that just finished in the Workflow's status.

If they are not recorded by then, the run's outcome is unknown.
"""
_POLL_INTERVAL_SECONDS = 2


def wait_for_run_result(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> Result:
    """Return the run's exit code and status message. The code is also non-zero if the outcome cannot be determined."""
    subject = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if not all((parameters.workflow_name, parameters.workflow_namespace, parameters.workflow_uid)):
        return Result(Exit.USAGE, "report needs --workflow-name, --workflow-namespace and --workflow-uid")

    deadline = clock.now() + STATUS_SETTLE_TIMEOUT
    workflow: Object = {}
    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
            explained_workflow = explain_unstarted_pods(cluster, workflow, is_failed_hook)
            result = derive_run_result(explained_workflow, parameters)
        except NotFound:
            return Result(Exit.BUG, f"{subject} does not exist: the outcome is not established")
        except KubeError as error:
            result = None
            why_unknown = f"could not read {subject}: {error}"
        else:
            why_unknown = f"{subject}: its steps are not finished, the outcome is not established"

        if result is not None:
            return result
        if clock.now() >= deadline:
            command = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
            remedy = inspection_remedy("check the Workflow", command)
            return reword_if_stopped(workflow, failure_result(Exit.BUG, why_unknown, remedy))
        clock.wait(_POLL_INTERVAL_SECONDS)


def derive_run_result(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the run's result from the Argo nodes in the Workflow's status, or None while a step is unfinished.

    If several steps have failed, the result comes from the first one that failed.
    """
    if get_str(workflow, "metadata", "uid") != parameters.workflow_uid:
        return Result(Exit.BUG, f"Workflow {parameters.workflow_name} was recreated with another UID")

    result = find_queue_failure(workflow) or find_trial_failure(workflow) or _result_of_all_steps(workflow, parameters)
    if result is None:
        return None
    return add_after_rollout_failure(workflow, reword_if_stopped(workflow, result))


def _result_of_all_steps(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the result of the built-in steps and those that the user has added. A built-in step's failure wins."""
    built_in_result = result_of_built_in_steps(workflow, parameters)
    if built_in_result is not None and built_in_result.exit is not Exit.DONE:
        return built_in_result
    return _added_step_failure(workflow) or built_in_result


def add_after_rollout_failure(workflow: Object, result: Result) -> Result:
    """Return the run's result, with a failure added if the `afterRollout` hooks failed or could not be started."""
    nodes = nodes_by_id(workflow)
    hook_runs = [hook_run for hook_run in read_hook_runs(nodes) if hook_run.phase is Phase.AFTER_ROLLOUT]
    failures = [hook_run.failure_message for hook_run in hook_runs if hook_run.failure_message]

    # The `conclude` step computes the input of these hooks, so they cannot start if it has failed.
    conclude_nodes = (node for node in nodes.values() if own_template_name(node) == CONCLUDE_STEP)
    conclude_steps = (node for node in conclude_nodes if get_str(node, "type") == "Retry")
    if any(get_str(step, "phase") in FAILED_PHASES for step in conclude_steps):
        failures.append(f"the {Phase.AFTER_ROLLOUT} hooks could not be started")
    if not failures:
        return result

    failure = Finding("hook", failures[0], remedies=(_logs_remedy(workflow),))
    if result.exit is Exit.DONE:
        failure = replace(failure, text=f"{result.sentence}; but {failure.text}", gist=failure.text)
        return Result.failed(Exit.REFUSED, failure)
    return result.adding(replace(failure, text=f"also, {failure.text}"))


def _logs_remedy(workflow: Object) -> Remedy:
    namespace = get_str(workflow, "metadata", "namespace")
    name = get_str(workflow, "metadata", "name")
    return inspection_remedy("find the cause and fix it", f"argo logs -n {namespace} {name}")


def _added_step_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed in a step which the user has added, or None."""
    node = find_failed_added_step(workflow)
    if node is None:
        return None
    message = get_str(node, "message") or "no message"
    cause = f"step {get_str(node, 'displayName')} ended as {get_str(node, 'phase')}: {message}"
    return failure_result(Exit.BUG, cause, _logs_remedy(workflow))
