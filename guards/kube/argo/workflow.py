"""Determine a run's result in its exit handler, from the status of the Argo Workflow's nodes."""

import re
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.commands import CHECK_INSTALLATION, repeated
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.access import WORKFLOW
from guards.kube.argo.event_output import end_of, output
from guards.kube.argo.nodes import FAILED, STEPS, Step, nodes_by_id, nodes_of, oldest_first, queue_nodes, read_steps
from guards.kube.argo.rounds import hook_runs, template_of
from guards.kube.argo.stops import as_stop
from guards.kube.argo.unstarted import is_failed_hook, with_causes
from guards.kube.errors import KubeError, Malformed, NotFound
from guards.kube.fields import annotation, flag, seconds, text
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared import sentences
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import Phase
from guards.shared.naming import STOP_AFTER_MACHINE
from guards.shared.remedies import Remedy, inspection, rerun
from guards.shared.stages import CONCLUDE, ENDING, ROUNDS
from guards.shared.suspension import SUSPEND, WAIT
from guards.shared.trials import TRIALS, VERDICT

SETTLE = timedelta(seconds=30)
"""How long the exit handler waits for Argo to record the steps that just finished in the Workflow's status.

If they are not recorded by then, the run's outcome is unknown.
"""

_CODE = re.compile(r"exit code (\d{1,3})\)?:? ?(.*)", re.DOTALL)
_OURS = re.compile(rf"\]\.({ROUNDS}|{TRIALS}|talosctl)\[|\.onExit")
"""Matches the Argo nodes to skip when searching for a failed step that the user added to the Workflow.

These are the exit handler, and the steps that run hooks and display progress. Failures of hook and progress steps are
handled by the `control-plane` or `workers` step.
"""
_GOOD = ("Succeeded", "Skipped", "Omitted")
_DOES_WORK = ("Pod", "Retry", "HTTP", "Plugin")
"""The Argo node types that can fail on their own.

A node that only groups others, such as Steps, just repeats their failure.
"""
_NOTHING_TO_DO = (Decision.SUPERSEDED, Decision.BOOTSTRAPPING, Decision.CONVERGED, Decision.SCALING)
"""The preflight decisions that mean there is nothing to roll out, so that the run succeeds without further steps."""
_ANOTHER_RUN = rerun("", "submit another run")


def result_of_run(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> Result:
    """Return the run's exit code and status message. The code is also non-zero if the outcome cannot be determined."""
    where = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if not parameters.workflow_name or not parameters.workflow_namespace or not parameters.workflow_uid:
        return Result(Exit.USAGE, "report needs --workflow-name, --workflow-namespace and --workflow-uid")
    until = clock.now() + SETTLE
    workflow: Object = {}
    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
            result = judge(with_causes(cluster, workflow, is_failed_hook), parameters)
        except NotFound:
            return Result(Exit.BUG, f"{where} does not exist: the outcome is not established")
        except KubeError as error:
            result, unknown = None, f"could not read {where}: {error}"
        else:
            unknown = f"{where}: its steps are not finished, the outcome is not established"
        if result is not None:
            return result
        if clock.now() >= until:
            get = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
            return as_stop(workflow, _failed(Exit.BUG, unknown, inspection("check the Workflow", get)))
        clock.wait(2)


def judge(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the run's result from the Argo nodes in the Workflow's status, or None while a step is unfinished.

    If several steps have failed, the result comes from the first one that failed.
    """
    if text(workflow, "metadata", "uid") != parameters.workflow_uid:
        return Result(Exit.BUG, f"Workflow {parameters.workflow_name} was recreated with another UID")
    result = without_slot(workflow) or _failed_trials(workflow) or _of_steps(workflow, parameters)
    if result is None or result.exit is Exit.DONE:
        result = _added_step_failure(workflow) or result
    return result and with_after_rollout(workflow, as_stop(workflow, result))


def _failed_trials(workflow: Object) -> Result | None:
    """Return the result of a run that ended at its trials, or None."""
    nodes = nodes_of(workflow)
    failed = [node for node in nodes if text(node, "templateName") == TRIALS and text(node, "phase") in FAILED]
    if not failed:
        return None
    pods = oldest_first(n for n in nodes if (text(n, "templateName"), text(n, "type")) == (VERDICT, "Pod"))
    if text(workflow, "spec", "shutdown"):
        return _stopped("the run was stopped before its first permit", _ANOTHER_RUN)
    message = text(pods[-1] if pods else failed[0], "message")
    return of_message(message, pods[-1] if pods else None) or Result(
        Exit.BUG, f"the trials ended without a verdict: {message or 'no message'}"
    )


def with_after_rollout(workflow: Object, result: Result) -> Result:
    """Return the run's result, with a failure added if an `afterRollout` hook failed or the hooks
    could not be started.
    """
    nodes = nodes_by_id(workflow)
    failures = [each.failure for each in hook_runs(nodes) if each.phase is Phase.AFTER_ROLLOUT and each.failure]
    ended = ((template_of(node), text(node, "type"), text(node, "phase")) for node in nodes.values())
    if any(name == CONCLUDE and kind == "Retry" and phase in FAILED for name, kind, phase in ended):
        failures.append(f"the {Phase.AFTER_ROLLOUT} hooks could not be started")
    if not failures:
        return result
    failure = Finding("hook", failures[0], remedies=(_read_logs(workflow),))
    if result.exit is Exit.DONE:
        return Result.failed(
            Exit.REFUSED, replace(failure, text=f"{result.sentence}; but {failure.text}", gist=failure.text)
        )
    return result.adding(replace(failure, text=f"also, {failure.text}"))


def _read_logs(workflow: Object) -> Remedy:
    logs = f"argo logs -n {text(workflow, 'metadata', 'namespace')} {text(workflow, 'metadata', 'name')}"
    return inspection("find the cause and fix it", logs)


def _failed(code: Exit, cause: str, remedy: Remedy) -> Result:
    return Result.failed(code, Finding("", cause, remedies=(remedy,)))


def _stopped(cause: str, remedy: Remedy) -> Result:
    return Result.failed(Exit.INTERRUPTED, Finding("stopped", cause, remedies=(remedy,)))


def _added_step_failure(workflow: Object) -> Result | None:
    """Return the failure of a custom step that the user has added to the WorkflowTemplate, or None.

    The failure is ignored if the Workflow's entrypoint succeeded anyway, or is still running its last step.
    """
    nodes, name = nodes_by_id(workflow), text(workflow, "metadata", "name")
    entrypoint = next((text(node, "phase") for node in nodes.values() if text(node, "name") == name), "")
    ends = any((template_of(node), text(node, "type")) == (ENDING, "Steps") for node in nodes.values())
    if entrypoint == "Succeeded" or (ends and entrypoint not in FAILED):
        return None
    retries = (node for node in nodes.values() if text(node, "type") == "Retry")
    attempt_ids = {child for node in retries for child in node.get("children") or ()}
    failed = oldest_first(
        node
        for node_id, node in nodes.items()
        if text(node, "phase") in FAILED
        and text(node, "type") in _DOES_WORK
        and text(node, "templateName") not in STEPS
        and node_id not in attempt_ids
        and not _OURS.search(text(node, "name"))
    )
    if not failed:
        return None
    last = failed[-1]  # the run went on after earlier failures
    seen = f"step {text(last, 'displayName')} ended as {text(last, 'phase')}: {text(last, 'message') or 'no message'}"
    return _failed(Exit.BUG, seen, _read_logs(workflow))


def without_slot(workflow: Object) -> Result | None:
    """Return the failure result of a run that ended while still queued for the `maxConcurrentClusters` semaphore.

    None for any other run. Raises Malformed.
    """
    failed = (node for node in queue_nodes(nodes_of(workflow)) if text(node, "phase") in FAILED)
    if (node := next((each for each in failed if not each.get("children")), None)) is None:
        return None
    if text(workflow, "spec", "shutdown"):
        stopped = "the run was stopped in the queue, so the rollout stays held"
        return _stopped(stopped, _ANOTHER_RUN)
    why = text(node, "message")
    return _failed(Exit.CONTRACT, f"Argo gave the run no slot: {why}", CHECK_INSTALLATION)


def _of_steps(workflow: Object, parameters: Parameters) -> Result | None:
    steps = read_steps(workflow)
    if failed := next((step for step in steps if step.phase in FAILED), None):
        result = _failure(failed)
        by_stop = text(workflow, "spec", "shutdown") and result.exit in (Exit.INTERRUPTED, Exit.BUG)
        return _stopped_while_waiting(parameters) if failed.name == WAIT and by_stop else result
    if not steps or any(step.phase not in _GOOD for step in steps):
        return None
    superseded = any(step.decision == Decision.SUPERSEDED for step in steps)
    if not superseded and any(output(step.node, SUSPEND) for step in steps):
        return _stopped_while_waiting(parameters)
    return of_finished(steps)


def of_finished(steps: list[Step]) -> Result | None:
    """Return the result of a run in which no step has failed, or None if steps are still missing.

    The `workers` step is not needed if a second `preflight`, after the `control-plane` step, finds the workers up to
    date.
    """
    if yielded := next((step for step in steps if step.decision == Decision.SUPERSEDED), None):
        return Result(Exit.DONE, yielded.summary, Decision.SUPERSEDED)
    steps = [step for step in steps if step.phase == "Succeeded"]
    for index, step in enumerate(steps):
        if step.name == "preflight" and step.decision in _NOTHING_TO_DO:
            if index and step.decision == Decision.CONVERGED:
                return Result(Exit.DONE, sentences.success(each.summary for each in steps[: index + 1]))
            return Result(Exit.DONE, step.summary, Decision(step.decision))
    if not steps or steps[-1].name == "preflight":
        return None
    return Result(Exit.DONE, sentences.success(step.summary for step in steps if step.name != "preflight"))


def _stopped_while_waiting(parameters: Parameters) -> Result:
    stopped = "the run was stopped while it was suspended, so the rollout stays held"
    again = cli_hint("submit", parameters.cluster_name, parameters.cluster_namespace, repeated(parameters))
    return _stopped(stopped, rerun(again))


def why_not_running(workflow: Object, parameters: Parameters, step: str) -> str | None:
    """Return why this pod may no longer change anything, or None if it may.

    Examples: its step has already finished, or its Workflow was stopped.
    """
    where = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if text(workflow, "metadata", "uid") != parameters.workflow_uid:
        return f"{where} was recreated with another UID"
    phase, shutdown = text(workflow, "status", "phase"), text(workflow, "spec", "shutdown")
    if phase != "Running" or shutdown:
        return f"{where} is {shutdown or phase or 'without a phase'}, must be Running"
    if is_suspended(workflow):
        return f"{where} is suspended"
    ours = next((each for each in read_steps(workflow) if each.name == step), None)
    if ours is None or ours.phase not in ("Running", "Pending"):
        return f"{where}: step {step} is {ours.phase if ours else 'not among its nodes'}, must be Running"
    return None


def why_not_rolling(workflow: Object, parameters: Parameters, step: str) -> str | None:
    """Return why this pod may not take a further machine down, or None if it may."""
    if stops_after_machine(workflow):
        return f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name} stops after the current machine"
    return why_not_running(workflow, parameters, step)


def deadline_of(workflow: Object) -> timedelta:
    """Return the `activeDeadlineSeconds` of a Workflow or a WorkflowTemplate, or 0 if it has none."""
    try:
        inherited = seconds(workflow, "status", "storedWorkflowTemplateSpec", "activeDeadlineSeconds")
        return seconds(workflow, "spec", "activeDeadlineSeconds") or inherited or timedelta(0)
    except Malformed:
        return timedelta(0)  # it may exceed 32 bits, and only a forecast needs it


def is_suspended(workflow: Object) -> bool:
    """Return whether the Workflow's `spec.suspend` is true. That does not stop running pods. Raises Malformed."""
    return flag(workflow, "spec", "suspend")


def stops_after_machine(workflow: Object) -> bool:
    """Return whether an operator has asked this run to finish the current machine, and to take no other."""
    return annotation(workflow, STOP_AFTER_MACHINE) == text(workflow, "metadata", "name")


def _failure(step: Step) -> Result:
    seen = f"{step.name} ended as {step.phase}: {step.message or 'without a message'}"
    return of_message(step.message, step.node) or Result(Exit.BUG, seen)


def of_message(message: str, node: Object | None = None) -> Result | None:
    """Parse Argo's message for a failed pod, such as `main: Error (exit code 3): …`, into a Result.

    Return None if the message has no known exit code. If the pod's Argo node (`node`) recorded an `end` event with the
    same exit code, take the reason and the suggested commands from that event.
    """
    match = _CODE.search(message)
    if match is None or int(match[1]) not in set(Exit) or int(match[1]) == Exit.DONE:
        return None
    code, end = Exit(int(match[1])), end_of(node or {})
    if end is not None and end.exit == code:
        result = Result(code, end.message, commands=end.commands, causes=end.causes, label=end.label)
        return result if end.causes else legacy.with_causes(result)
    reason, commands = legacy.split_commands(match[2].strip() or f"ended with exit code {match[1]}")
    return legacy.with_causes(Result(code, reason, commands=commands))
