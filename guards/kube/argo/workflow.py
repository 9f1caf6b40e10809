"""Determine a run's result in its exit handler, from the status of the Argo Workflow's nodes.

Argo knows only which steps have failed. `derive_run_result` finds what has ended the run, and recovers the exit code,
the causes and the remedies. It looks for a failure in this order:

1. in the queue, where a run waits for a slot under `maxConcurrentClusters`;
2. in the trials, which test whether the hooks' pods can start;
3. in the built-in steps, such as `preflight` and `workers`;
4. in the steps that the user has added to the WorkflowTemplate.

A failure of the `afterRollout` hooks is added to any result.

A *node* is Argo's record of a pod, of its retries or of a group of steps. The exit handler can start before Argo has
stored the last nodes. `derive_run_result` then returns None, and `wait_for_run_result` reads the Workflow again.

A step that has failed leaves its exit code in its node's message (`parse_failure_message`). One that has succeeded
leaves a summary, and may leave a *decision*, such as that a newer run has superseded this one
(`result_from_finished_steps`). Stopping a run also makes its nodes fail, and `spec.shutdown` tells that case apart.
"""

import re
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.commands import CHECK_INSTALLATION, format_rerun_flags
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.access import WORKFLOW
from guards.kube.argo.added_steps import find_failed_added_step
from guards.kube.argo.event_output import get_output, read_end_event
from guards.kube.argo.nodes import FAILED_PHASES, find_queue_nodes, list_argo_nodes, nodes_by_id, sort_by_start_time
from guards.kube.argo.rounds import own_template_name, read_hook_runs
from guards.kube.argo.step_results import StepResult, read_steps
from guards.kube.argo.stops import reword_if_stopped
from guards.kube.argo.unstarted import explain_unstarted_pods, is_failed_hook
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared import sentences
from guards.shared.cli_hints import cli_hint
from guards.shared.ending_steps import CONCLUDE_STEP
from guards.shared.hooks import Phase
from guards.shared.remedies import Remedy, inspection_remedy, suggest_rerun
from guards.shared.suspension import SUSPEND_OUTPUT, WAIT_STEP
from guards.shared.trials import TRIALS_TEMPLATE, VERDICT_TEMPLATE

STATUS_SETTLE_TIMEOUT = timedelta(seconds=30)
"""How long the exit handler waits for Argo to record the steps that just finished in the Workflow's status.

If they are not recorded by then, the run's outcome is unknown.
"""

_EXIT_CODE = re.compile(r"exit code (\d{1,3})\)?:? ?(.*)", re.DOTALL)
_FAILURE_EXITS = frozenset(Exit) - {Exit.DONE}
_SUCCESSFUL_PHASES = ("Succeeded", "Skipped", "Omitted")
_NOTHING_TO_DO = (Decision.SUPERSEDED, Decision.BOOTSTRAPPING, Decision.CONVERGED, Decision.SCALING)
"""The preflight decisions that mean there is nothing to roll out, so that the run succeeds without further steps."""
_RESUBMIT_REMEDY = suggest_rerun(command="", text="submit another run")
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
            return reword_if_stopped(workflow, _failure_result(Exit.BUG, why_unknown, remedy))
        clock.wait(_POLL_INTERVAL_SECONDS)


def derive_run_result(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the run's result from the Argo nodes in the Workflow's status, or None while a step is unfinished.

    If several steps have failed, the result comes from the first one that failed.
    """
    if get_str(workflow, "metadata", "uid") != parameters.workflow_uid:
        return Result(Exit.BUG, f"Workflow {parameters.workflow_name} was recreated with another UID")

    result = find_queue_failure(workflow) or _find_trial_failure(workflow)
    if result is None:
        result = _result_of_steps(workflow, parameters)
    if result is None or result.exit is Exit.DONE:
        result = _added_step_failure(workflow) or result
    if result is None:
        return None
    return add_after_rollout_failure(workflow, reword_if_stopped(workflow, result))


def _find_trial_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed while trying whether its hooks' pods can start, or None."""
    nodes = list_argo_nodes(workflow)
    trial_groups = [node for node in nodes if get_str(node, "templateName") == TRIALS_TEMPLATE]
    failed_groups = [node for node in trial_groups if get_str(node, "phase") in FAILED_PHASES]
    if not failed_groups:
        return None

    verdict_nodes = (node for node in nodes if get_str(node, "templateName") == VERDICT_TEMPLATE)
    verdict_pods = sort_by_start_time(node for node in verdict_nodes if get_str(node, "type") == "Pod")
    if get_str(workflow, "spec", "shutdown"):
        return _stop_result("the run was stopped before its first permit", _RESUBMIT_REMEDY)

    last_pod = verdict_pods[-1] if verdict_pods else None
    message = get_str(last_pod or failed_groups[0], "message")
    if result := parse_failure_message(message, last_pod):
        return result
    return Result(Exit.BUG, f"the trials ended without a verdict: {message or 'no message'}")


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


def _failure_result(code: Exit, cause: str, remedy: Remedy) -> Result:
    return Result.failed(code, Finding(rule="", text=cause, remedies=(remedy,)))


def _stop_result(cause: str, remedy: Remedy) -> Result:
    return Result.failed(Exit.INTERRUPTED, Finding("stopped", cause, remedies=(remedy,)))


def _added_step_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed in a step which the user has added, or None."""
    node = find_failed_added_step(workflow)
    if node is None:
        return None
    message = get_str(node, "message") or "no message"
    cause = f"step {get_str(node, 'displayName')} ended as {get_str(node, 'phase')}: {message}"
    return _failure_result(Exit.BUG, cause, _logs_remedy(workflow))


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
            return _stop_result("the run was stopped in the queue, so the rollout stays held", _RESUBMIT_REMEDY)
        cause = f"Argo gave the run no slot: {get_str(node, 'message')}"
        return _failure_result(Exit.CONTRACT, cause, CHECK_INSTALLATION)
    return None


def _result_of_steps(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the result according to the run's built-in steps, or None while any of them is unfinished."""
    steps = read_steps(workflow)
    if failed_step := next((step for step in steps if step.phase in FAILED_PHASES), None):
        result = _step_failure(failed_step)
        was_stopped = bool(get_str(workflow, "spec", "shutdown"))
        has_own_cause = result.exit not in (Exit.INTERRUPTED, Exit.BUG)
        if failed_step.name == WAIT_STEP and was_stopped and not has_own_cause:
            return _stopped_while_waiting(parameters)
        return result

    if not steps or any(step.phase not in _SUCCESSFUL_PHASES for step in steps):
        return None

    superseded = any(step.decision == Decision.SUPERSEDED for step in steps)
    # A step that asked for a suspension runs again afterwards, unless the run is stopped first.
    if not superseded and any(get_output(step.argo_node, SUSPEND_OUTPUT) for step in steps):
        return _stopped_while_waiting(parameters)
    return result_from_finished_steps(steps)


def result_from_finished_steps(steps: list[StepResult]) -> Result | None:
    """Return the result of a run in which no step has failed, or None if steps are still missing.

    The `workers` step is not needed if a second `preflight`, after the `control-plane` step, finds the workers up to
    date.
    """
    for step in steps:
        if step.decision == Decision.SUPERSEDED:
            return Result(Exit.DONE, step.summary, Decision.SUPERSEDED)

    steps = [step for step in steps if step.phase == "Succeeded"]
    for index, step in enumerate(steps):
        if step.name == "preflight" and step.decision in _NOTHING_TO_DO:
            follows_other_steps = index > 0
            if follows_other_steps and step.decision == Decision.CONVERGED:
                summaries = [finished.summary for finished in steps[: index + 1]]
                return Result(Exit.DONE, sentences.format_success(summaries))
            return Result(Exit.DONE, step.summary, Decision(step.decision))

    if not steps or steps[-1].name == "preflight":
        return None  # the steps that roll out have yet to be recorded
    summaries = [step.summary for step in steps if step.name != "preflight"]
    return Result(Exit.DONE, sentences.format_success(summaries))


def _stopped_while_waiting(parameters: Parameters) -> Result:
    cause = "the run was stopped while it was suspended, so the rollout stays held"
    flags = format_rerun_flags(parameters)
    command = cli_hint("submit", parameters.cluster_name, parameters.cluster_namespace, flags)
    return _stop_result(cause, suggest_rerun(command))


def _step_failure(step: StepResult) -> Result:
    cause = f"{step.name} ended as {step.phase}: {step.argo_message or 'without a message'}"
    return parse_failure_message(step.argo_message, step.argo_node) or Result(Exit.BUG, cause)


def parse_failure_message(message: str, node: Object | None = None) -> Result | None:
    """Parse Argo's message for a failed pod, such as `main: Error (exit code 3): …`, into a Result.

    Return None if the message has no known exit code. If the pod's Argo node (`node`) recorded an `end` event with the
    same exit code, take the reason and the suggested commands from that event.
    """
    match = _EXIT_CODE.search(message)
    if match is None:
        return None
    digits, detail = match.groups()
    if int(digits) not in _FAILURE_EXITS:
        return None
    code = Exit(int(digits))

    end_event = read_end_event(node or {})
    if end_event is not None and end_event.exit == code:
        result = Result(
            code,
            end_event.message,
            commands=end_event.commands,
            causes=end_event.causes,
            label=end_event.label,
        )
        return result if end_event.causes else legacy.recover_findings(result)

    # The pod stored no matching event, so only the text of Argo's message is left to parse.
    reason, commands = legacy.split_pause_commands(detail.strip() or f"ended with exit code {digits}")
    return legacy.recover_findings(Result(code, reason, commands=commands))
