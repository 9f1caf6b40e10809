"""The `submit` step of a user's own Workflow: start one run, and follow it to its end."""

import json
import re
from dataclasses import replace

from guards.core.verdict import Decision, Finding, Result, shrink_findings
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.step_results import read_steps
from guards.kube.errors import Forbidden, KubeError, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.runner.follower import UnfinishedResult, WorkflowFollower
from guards.runner.submitted_run import SubmitRefused, create_run, submitted_run_name
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import (
    SUBMITTER_ACCOUNT,
)
from guards.shared.remedies import inspection_remedy, remedy_to_json, safe_remedy, sort_by_risk
from guards.shared.submit_step import EXIT_CODE_OUTPUT, FINDINGS_OUTPUT, RUN_OUTPUT
from guards.subcommand_parameters import SubmitParameters

MAX_FINDINGS_BYTES = 16_000
"""The most bytes of findings in the step's output. Argo stores outputs in the Workflow."""
_UNSAFE_CHARACTER = re.compile(r"['$`]|\{(?=\{)")
"""A single quote, a dollar sign, a backtick, or the first brace of `{{`."""


def run_submit(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: SubmitParameters) -> Result:
    """Start the run unless an earlier pod of this step has, wait for it, and write the step's outputs."""
    try:
        result = _start_and_follow(cluster, clock, journal, parameters)
    except SubmitRefused as refused:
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
    namespace = parameters.workflow_namespace
    name = submitted_run_name(parameters)
    try:
        run = cluster.get(WORKFLOW, namespace, name)
        journal.log_line(clock.now(), f"following run {name}, which an earlier attempt started")
    except NotFound:
        run = create_run(cluster, parameters, name)
        journal.log_line(clock.now(), f"started run {name}")

    journal.write_outputs({RUN_OUTPUT: name})
    stop_command = cli_hint("stop", parameters.cluster_name, parameters.cluster_namespace, f"-n {namespace}")
    hint = f"stopping {parameters.workflow_name} does not stop that run. To stop it: {stop_command}"
    journal.log_line(clock.now(), hint)

    def log(message: str) -> None:
        journal.log_line(clock.now(), message)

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


def findings_json(result: Result) -> str:
    """Return the causes of a failure as JSON that stays data wherever Argo pastes it.

    They quote Node conditions and the like. Hera's inline scripts and `when` conditions put a parameter between single
    quotes, Argo expands `{{`, and Kubernetes expands `$(`, so those characters are written as escapes.
    """
    rows = []
    for finding in shrink_findings(result.findings, MAX_FINDINGS_BYTES):
        remedies = [remedy_to_json(remedy) for remedy in sort_by_risk(finding.remedies)]
        rows.append({"rule": finding.rule, "subject": finding.subject, "text": finding.text, "remedies": remedies})
    return _UNSAFE_CHARACTER.sub(_to_json_escape, json.dumps(rows))


def _to_json_escape(match: re.Match[str]) -> str:
    return f"\\u{ord(match[0]):04x}"
