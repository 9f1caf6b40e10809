"""The `submit` step of a user's own Workflow: start one run, and follow it to its end.

Argo may retry the step in a new pod. Each pod derives the same name for the run, so it is created only once.
"""

import hashlib
import json
import re
from dataclasses import replace

from guards.core.verdict import Decision, Finding, Result, shrink_findings
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo import synchronization
from guards.kube.argo.step_results import read_steps
from guards.kube.argo.triggered import build_run_workflow, find_undeclared_arguments
from guards.kube.errors import Conflict, Forbidden, KubeError, NotFound
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.runner.follower import UnfinishedResult, WorkflowFollower
from guards.shared.argo.step_names import EXIT_CODE_OUTPUT, FINDINGS_OUTPUT, RUN_OUTPUT
from guards.shared.messages.cli_hints import INSTALL_COMMAND, cli_hint
from guards.shared.messages.remedies import inspection_remedy, remedy_to_json, safe_remedy, sort_by_risk
from guards.shared.naming import (
    INSTANCE_LABEL,
    SUBMITTED_BY,
    SUBMITTER_ACCOUNT,
    WORKFLOW_SUBMITTER_PREFIX,
    WORKFLOW_TEMPLATE,
    run_name_prefix,
)
from guards.subcommand_parameters import SubmitParameters

_MAX_FINDINGS_BYTES = 16_000  # in the step's output, which Argo stores in the Workflow
_UNSAFE_CHARACTER = re.compile(r"['$`]|\{(?=\{)")
"""A single quote, a dollar sign, a backtick, or the first brace of `{{`."""

_NAME_HASH_LENGTH = 10  # `run_name_prefix` leaves room for 17 characters
_RETRY_NUMBER = re.compile(r"\(\d+\)$")
"""What Argo appends to a node's name for each pod. The item of a loop is `(INDEX:VALUE)`, and does not match."""


class _SubmitRefused(Exception):
    """No run may be started."""

    def __init__(self, code: Exit, cause: Finding) -> None:
        self.result = Result.failed(code, cause)


def run_submit(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: SubmitParameters) -> Result:
    """Start the run unless an earlier pod of this step has, wait for it, and write the step's outputs."""
    try:
        result = _start_and_follow(cluster, clock, journal, parameters)
    except _SubmitRefused as refused:
        result = refused.result
    except Forbidden as error:
        fix = safe_remedy(
            f"add `serviceAccounts: [submitter]` to rollout.yaml, which exports {SUBMITTER_ACCOUNT}, and apply that"
        )
        result = Result.failed(error.exit, Finding(rule="", text=error.cause, remedies=(fix,)))
    except KubeError as error:  # after an outage, Argo retries the step, and the run's name shows whether it exists
        result = UnfinishedResult(error.exit, str(error))

    journal.write_outputs({EXIT_CODE_OUTPUT: str(int(result.exit)), FINDINGS_OUTPUT: findings_json(result)})
    if result.exit in RETRIED_EXIT_CODES and not isinstance(result, UnfinishedResult):
        # The run has ended with this code. Argo would retry the step for it, and each pod would find the same result.
        result = replace(result, exit=Exit.REFUSED)
    return journal.finish(clock.now(), result)


def _start_and_follow(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: SubmitParameters
) -> Result:
    def log(message: str) -> None:
        journal.log_line(clock.now(), message)

    namespace = parameters.workflow_namespace
    name = submitted_run_name(parameters)
    try:
        run = cluster.get(WORKFLOW, namespace, name)
        log(f"following run {name}, which an earlier attempt started")
    except NotFound:
        run = _create_run(cluster, parameters, name)
        log(f"started run {name}")

    journal.write_outputs({RUN_OUTPUT: name})
    stop_command = cli_hint("stop", parameters.cluster_name, parameters.cluster_namespace, f"-n {namespace}")
    log(f"stopping {parameters.workflow_name} does not stop that run. To stop it: {stop_command}")

    follower = WorkflowFollower(cluster, clock, namespace, name, uid=get_str(run, "metadata", "uid"), on_wait=log)
    result = follower.wait_for_result(timeout=None)
    if result.exit is Exit.DONE and _was_superseded(follower.workflow):
        # A run that gives way to a newer one ends successfully, but the user's next step expects a finished rollout.
        command = cli_hint("watch", parameters.cluster_name, parameters.cluster_namespace)
        watch = inspection_remedy("follow the newer run", command)
        return Result.failed(Exit.REFUSED, Finding("new-run", result.sentence, remedies=(watch,)))
    return result


def _was_superseded(workflow: Object) -> bool:
    return any(step.decision == Decision.SUPERSEDED for step in read_steps(workflow))


def submitted_run_name(parameters: SubmitParameters) -> str:
    """Return the name of the step's run. It is the same for each retry of the step, so only one run is created.

    If Argo repeats a whole block that contains the step, the node's name differs, and the step starts a new run.
    """
    step = _RETRY_NUMBER.sub("", parameters.node)
    identity = json.dumps([parameters.workflow_uid, step, dict(parameters.arguments)], sort_keys=True)
    digest = hashlib.sha256(identity.encode()).hexdigest()
    return run_name_prefix(parameters.cluster_name) + digest[:_NAME_HASH_LENGTH]


def _create_run(cluster: ManagementCluster, parameters: SubmitParameters, name: str) -> Object:
    """Create the run's Workflow and return it. If an earlier pod has just created it, return that one."""
    namespace = parameters.workflow_namespace
    _require_mutex_free(cluster, parameters)
    template = _read_template(cluster, parameters)
    instance_id = get_label(template, INSTANCE_LABEL)
    body = build_run_workflow({"name": name}, namespace, parameters.arguments, instance_id)
    body["metadata"]["annotations"][SUBMITTED_BY] = WORKFLOW_SUBMITTER_PREFIX + parameters.workflow_name
    try:
        return cluster.create(WORKFLOW, namespace, body)
    except Conflict:  # an earlier pod of this step was still alive
        return cluster.get(WORKFLOW, namespace, name)


def _require_mutex_free(cluster: ManagementCluster, parameters: SubmitParameters) -> None:
    """Refuse if the user's Workflow holds the cluster's mutex around this step, which would deadlock the run."""
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    if synchronization.holds_mutex_during_node(
        workflow, parameters.node, parameters.cluster_namespace, parameters.cluster_name
    ):
        cause = (
            f"Workflow {parameters.workflow_name} holds the mutex of {parameters.cluster_namespace}/"
            f"{parameters.cluster_name}, so the run would wait for it for ever"
        )
        fix = safe_remedy("move the mutex to the templates that need it, and keep the rollout outside them")
        raise _SubmitRefused(Exit.USAGE, Finding(rule="", text=cause, remedies=(fix,)))


def _read_template(cluster: ManagementCluster, parameters: SubmitParameters) -> Object:
    """Return the rollout's WorkflowTemplate. Refuse if it is missing, or lacks a parameter that the step passes."""
    description = f"WorkflowTemplate {parameters.workflow_namespace}/{WORKFLOW_TEMPLATE}"
    apply_overlay = (safe_remedy("apply rollout.yaml", INSTALL_COMMAND),)
    try:
        template = cluster.get(WORKFLOW_TEMPLATE_KIND, parameters.workflow_namespace, WORKFLOW_TEMPLATE)
    except NotFound as error:
        finding = Finding(rule="", text=f"there is no {description}", remedies=apply_overlay)
        raise _SubmitRefused(Exit.CONTRACT, finding) from error
    if undeclared_names := find_undeclared_arguments(template, parameters.arguments):
        cause = (
            f"the {description} has no parameter {', '.join(undeclared_names)}: it was exported by a different release"
        )
        raise _SubmitRefused(Exit.CONTRACT, Finding(rule="", text=cause, remedies=apply_overlay))
    return template


def findings_json(result: Result) -> str:
    """Return the causes of a failure as JSON that stays data wherever Argo pastes it.

    They quote Node conditions and the like. Hera's inline scripts and `when` conditions put a parameter between single
    quotes, Argo expands `{{`, and Kubernetes expands `$(`, so those characters are written as escapes.
    """
    rows = []
    for finding in shrink_findings(result.findings, _MAX_FINDINGS_BYTES):
        remedies = [remedy_to_json(remedy) for remedy in sort_by_risk(finding.remedies)]
        rows.append({"rule": finding.rule, "subject": finding.subject, "text": finding.text, "remedies": remedies})
    return _UNSAFE_CHARACTER.sub(_to_json_escape, json.dumps(rows))


def _to_json_escape(match: re.Match[str]) -> str:
    return f"\\u{ord(match[0]):04x}"
