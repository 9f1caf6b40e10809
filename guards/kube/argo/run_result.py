"""Determine a run's result in its exit handler, from the status of the Argo Workflow.

Argo knows only which steps have failed. This module finds what has ended the run, and recovers the exit code, the
causes and the remedies. The exit handler can start before Argo has recorded the last steps, so it may have to read the
Workflow several times. `derive_run_result` looks in this order:

1. The queue, where a run waits for a slot under `maxConcurrentClusters`, and the trials of the hooks' pods.
2. The built-in steps, such as `preflight` and `workers`. A failed one leaves its exit code in Argo's message. One
   that has succeeded leaves a summary, and may leave a decision, such as that a newer run has superseded this one.
3. The steps that a user has added with `customize`. They store no result, so only their Argo nodes show a failure.

Argo shows an operator's stop as an ordinary failure of these nodes; `spec.shutdown` tells that case apart.
"""

import re
from dataclasses import replace
from datetime import timedelta

from guards.core.verdict import Decision, Finding, Result
from guards.core.wording.commands import CHECK_INSTALLATION, find_cause_remedy, submit_without_a_poll
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.hooks import is_failed_hook, read_hook_runs
from guards.kube.argo.nodes import (
    FAILED_PHASES,
    STEP_NAMES,
    find_queue_nodes,
    get_output,
    iter_template_nodes,
    list_argo_nodes,
    nodes_by_id,
    own_template_name,
    read_end_event,
    sort_by_start_time,
)
from guards.kube.argo.step_results import StepResult, read_steps
from guards.kube.argo.unstarted import explain_unstarted_pods
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_str
from guards.kube.migrations.messages import recover_findings, split_pause_commands
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.argo.hooks import Phase
from guards.shared.argo.stages import ROUNDS_TEMPLATE
from guards.shared.argo.step_names import CONCLUDE_STEP, ENDING_TEMPLATE, SUSPEND_OUTPUT, WAIT_STEP
from guards.shared.argo.trials import TRIALS_TEMPLATE, VERDICT_TEMPLATE
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Remedy, inspection_remedy, suggest_rerun

_STATUS_SETTLE_TIMEOUT = timedelta(seconds=30)
"""How long the exit handler waits for Argo to record the last steps. After that, the run's outcome is unknown."""
_POLL_INTERVAL_SECONDS = 2
_RESUBMIT_REMEDY = suggest_rerun(run=None, text="submit another run")

_SUCCESSFUL_PHASES = ("Succeeded", "Skipped", "Omitted")
_NOTHING_TO_DO = (Decision.SUPERSEDED, Decision.BOOTSTRAPPING, Decision.CONVERGED, Decision.SCALING)
"""The preflight decisions that mean there is nothing to roll out, so that the run succeeds without further steps."""

_BUILT_IN_NODE_NAME = re.compile(rf"\]\.({ROUNDS_TEMPLATE}|{TRIALS_TEMPLATE}|talosctl)\[|\.onExit")
"""Matches the exit handler, and the steps for hooks and progress, whose failures the supervising step handles."""
_WORKING_NODE_TYPES = ("Pod", "Retry", "HTTP", "Plugin")
"""The Argo node types that can fail on their own.

A node that only groups others, such as Steps, just repeats their failure.
"""

_EXIT_CODE = re.compile(r"exit code (\d{1,3})\)?:? ?(.*)", re.DOTALL)
_FAILURE_EXITS = frozenset(Exit) - {Exit.DONE}


def wait_for_run_result(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> Result:
    """Return the run's exit code and status message. The code is also non-zero if the outcome cannot be determined."""
    subject = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if not all((parameters.workflow_name, parameters.workflow_namespace, parameters.workflow_uid)):
        return Result(Exit.USAGE, "report needs --workflow-name, --workflow-namespace and --workflow-uid")

    deadline = clock.now() + _STATUS_SETTLE_TIMEOUT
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

    result = find_queue_failure(workflow) or _find_trial_failure(workflow) or _result_of_all_steps(workflow, parameters)
    if result is None:
        return None
    return add_after_rollout_failure(workflow, reword_if_stopped(workflow, result))


def find_queue_failure(workflow: Object) -> Result | None:
    """Return the result of a run that ended while still queued for the semaphore, or None. Raises Malformed."""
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


def _find_trial_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed while trying whether its hooks' pods can start, or None."""
    nodes = nodes_by_id(workflow)
    failed_groups = []
    for node in nodes.values():
        if own_template_name(node) == TRIALS_TEMPLATE and get_str(node, "phase") in FAILED_PHASES:
            failed_groups.append(node)
    if not failed_groups:
        return None

    verdict_pods = sort_by_start_time(iter_template_nodes(nodes, VERDICT_TEMPLATE, "Pod"))
    if get_str(workflow, "spec", "shutdown"):
        return _stop_result("the run was stopped before its first permit", _RESUBMIT_REMEDY)

    last_pod = verdict_pods[-1] if verdict_pods else None
    message = get_str(last_pod or failed_groups[0], "message")
    cause = f"the trials ended without a verdict: {message or 'no message'}"
    return parse_failure_message(message, last_pod) or Result(Exit.BUG, cause)


def _result_of_all_steps(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the result of the built-in steps and those that the user has added. A built-in step's failure wins."""
    built_in_result = _result_of_built_in_steps(workflow, parameters)
    if built_in_result is not None and built_in_result.exit is not Exit.DONE:
        return built_in_result
    return _added_step_failure(workflow) or built_in_result


def _result_of_built_in_steps(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the result according to the run's built-in steps, or None while any of them is unfinished."""
    steps = read_steps(workflow)
    for step in steps:
        if step.phase in FAILED_PHASES:
            return _step_failure(workflow, parameters, step)

    if not steps or any(step.phase not in _SUCCESSFUL_PHASES for step in steps):
        return None

    superseded = any(step.decision == Decision.SUPERSEDED for step in steps)
    # A step that asked for a suspension runs again afterwards, unless the run is stopped first.
    if not superseded and any(get_output(step.argo_node, SUSPEND_OUTPUT) for step in steps):
        return _stopped_while_waiting(parameters)
    return result_from_finished_steps(steps)


def result_from_finished_steps(steps: list[StepResult]) -> Result | None:
    """Return the result of a run in which no step has failed, or None if steps are still missing.

    The `workers` step is not needed if a second `preflight`, after `control-plane`, finds the workers up to date.
    """
    for step in steps:
        if step.decision == Decision.SUPERSEDED:
            return Result(Exit.DONE, step.summary, Decision.SUPERSEDED)

    succeeded_steps = [step for step in steps if step.phase == "Succeeded"]
    earlier_summaries: list[str] = []
    for step in succeeded_steps:
        if step.name == "preflight" and step.decision in _NOTHING_TO_DO:
            if earlier_summaries and step.decision == Decision.CONVERGED:
                return Result(Exit.DONE, sentences.format_success([*earlier_summaries, step.summary]))
            return Result(Exit.DONE, step.summary, Decision(step.decision))
        earlier_summaries.append(step.summary)

    if not succeeded_steps or succeeded_steps[-1].name == "preflight":
        return None  # the steps that roll out have yet to be recorded
    summaries = [step.summary for step in succeeded_steps if step.name != "preflight"]
    return Result(Exit.DONE, sentences.format_success(summaries))


def _stopped_while_waiting(parameters: Parameters) -> Result:
    cause = "the run was stopped while it was suspended, so the rollout stays held"
    return _stop_result(cause, suggest_rerun(submit_without_a_poll(parameters)))


def _step_failure(workflow: Object, parameters: Parameters, step: StepResult) -> Result:
    cause = f"{step.name} ended as {step.phase}: {step.argo_message or 'without a message'}"
    result = parse_failure_message(step.argo_message, step.argo_node) or Result(Exit.BUG, cause)
    was_stopped = bool(get_str(workflow, "spec", "shutdown"))
    has_own_cause = result.exit not in (Exit.INTERRUPTED, Exit.BUG)
    if step.name == WAIT_STEP and was_stopped and not has_own_cause:
        return _stopped_while_waiting(parameters)
    return result


def _added_step_failure(workflow: Object) -> Result | None:
    """Return the result of a run that failed in a step which the user has added, or None.

    A failure is ignored if the Workflow's entrypoint succeeded anyway, or is still running its last step.
    """
    nodes = nodes_by_id(workflow)
    if _has_reached_its_end(nodes, get_str(workflow, "metadata", "name")):
        return None

    # Only its Retry node shows whether a step has failed for good, so single attempts do not count.
    attempt_ids: set[str] = set()
    for node in nodes.values():
        if get_str(node, "type") == "Retry":
            attempt_ids.update(node.get("children") or ())

    failed_nodes = []
    for node_id, node in nodes.items():
        is_final_failure = get_str(node, "phase") in FAILED_PHASES and node_id not in attempt_ids
        if is_final_failure and _is_added_step(node):
            failed_nodes.append(node)
    if not failed_nodes:
        return None

    node = sort_by_start_time(failed_nodes)[-1]  # the run went on after earlier failures
    message = get_str(node, "message") or "no message"
    cause = f"step {get_str(node, 'displayName')} ended as {get_str(node, 'phase')}: {message}"
    return _failure_result(Exit.BUG, cause, _logs_remedy(workflow))


def _has_reached_its_end(nodes: Object, workflow_name: str) -> bool:
    """Return whether the entrypoint has succeeded, or has started its last step without failing."""
    # Argo names the entrypoint's node after the Workflow.
    entrypoints = (node for node in nodes.values() if get_str(node, "name") == workflow_name)
    entrypoint: Object = next(entrypoints, {})
    phase = get_str(entrypoint, "phase")
    has_started_last_step = any(iter_template_nodes(nodes, ENDING_TEMPLATE, "Steps"))
    if phase in FAILED_PHASES:
        return False
    return phase == "Succeeded" or has_started_last_step


def _is_added_step(node: Object) -> bool:
    """Return whether the Argo node belongs to a user's step, and does work of its own."""
    if get_str(node, "type") not in _WORKING_NODE_TYPES:
        return False
    if get_str(node, "templateName") in STEP_NAMES:
        return False
    return not _BUILT_IN_NODE_NAME.search(get_str(node, "name"))


def reword_if_stopped(workflow: Object, result: Result) -> Result:
    """Return the result with a message that says that the run was stopped, if it was. The exit code does not change.

    Argo stops a run by ending its pods, so the step's own result reads like an interruption or an internal error.
    """
    if result.is_stop:
        # The message already reports the stop. Only remove the label, such as the "refused: " that preflight adds.
        return replace(result, sentence=result.sentence.removeprefix(f"{result.label}: "), label="")

    shutdown = get_str(workflow, "spec", "shutdown")
    if not shutdown or result.exit not in (Exit.BUG, Exit.INTERRUPTED):
        return result
    if any(f"(exit code {Exit.BUG:d})" in step.argo_message for step in read_steps(workflow)):
        return result  # the step had crashed by itself

    suffix = " with Terminate, without its report" if shutdown == "Terminate" else ""
    stop_finding = Finding("stopped", f"the run was stopped{suffix}")
    rule_findings = [cause for cause in result.causes if cause.rule]
    stopped_result = Result.failed(result.exit, stop_finding, *rule_findings)
    return replace(stopped_result, commands=result.commands)


def deleted_run_result(namespace: str, name: str) -> Result:
    """Return the result of a run whose Workflow has disappeared before its end."""
    return Result.failed(Exit.BUG, Finding("stopped", f"the run was stopped: Workflow {namespace}/{name} is gone"))


def add_after_rollout_failure(workflow: Object, result: Result) -> Result:
    """Return the run's result, with a failure added if the `afterRollout` hooks failed or could not be started."""
    nodes = nodes_by_id(workflow)
    failures = []
    for hook_run in read_hook_runs(nodes):
        if hook_run.phase is Phase.AFTER_ROLLOUT and hook_run.failure_message:
            failures.append(hook_run.failure_message)

    # The `conclude` step computes the input of these hooks, so they cannot start if it has failed.
    conclude_steps = iter_template_nodes(nodes, CONCLUDE_STEP, "Retry")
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
    return find_cause_remedy(f"argo logs -n {namespace} {name}")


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
            code, end_event.message, commands=end_event.commands, causes=end_event.causes, label=end_event.label
        )
        return result if end_event.causes else recover_findings(result)

    # The pod stored no matching event, so only the text of Argo's message is left to parse.
    reason, commands = split_pause_commands(detail.strip() or f"ended with exit code {digits}")
    return recover_findings(Result(code, reason, commands=commands))


def _failure_result(code: Exit, cause: str, remedy: Remedy) -> Result:
    return Result.failed(code, Finding(rule="", text=cause, remedies=(remedy,)))


def _stop_result(cause: str, remedy: Remedy) -> Result:
    return Result.failed(Exit.INTERRUPTED, Finding("stopped", cause, remedies=(remedy,)))
