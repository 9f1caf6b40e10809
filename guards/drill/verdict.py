"""The subcommand `verdict`, which waits for the trials of the hooks and reports their result.

A *trial* starts a hook's pod before any machine is removed, to find faults such as a missing Secret. A hook that
supports `dry_run` is really called, while for other hooks the pod only starts (see `TrialMethod`). `parameters.call`
names the trials that Argo was asked to start, and each becomes one *row* of the result table. The evidence is the
message on the pod's *node*, which here is an entry of the Workflow's `status.nodes`, not a Kubernetes Node.

This pod runs beside the trials instead of after them, because a trial's pod may never be scheduled. Argo enforces the
timeout of such a pod only when something else in the Workflow changes, and the end of this pod provides that change.

A *drill* (`parameters.drill`) only tests a run's setup, so it reports the failure and its fix. A real run with
`tryHooks` ends here if a hook cannot start, so its message also says how to submit it again.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.verdict import Finding, Result
from guards.drill.rows import DrillRow, encode_rows, format_table_lines, parse_rows, summarize_rows
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.nodes import FAILED_PHASES, get_input, get_output, list_argo_nodes, sort_by_start_time
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, cannot_start, explain_unstarted_pods, pending_duration
from guards.kube.errors import KubeError, Unreachable
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import SCOPES
from guards.shared.argo.hooks import CALL_PARAMETER, HOOK_TEMPLATE_PREFIX, hook_names_in_call
from guards.shared.argo.trials import (
    DRILL_STEP,
    ROWS_OUTPUT,
    SIDECAR_TRIAL,
    TRIAL_LABEL,
    TRY_TEMPLATE,
    Trial,
    TrialMethod,
)
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import INSTALL_COMMAND, cli_hint
from guards.shared.messages.log_tail import flatten_hook_message
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, safe_remedy, suggest_rerun
from guards.shared.messages.text import printable
from guards.shared.parameter_specs import split_names
from guards.shared.runs import RunKind
from guards.subcommand_parameters import VerdictParameters

POLL_INTERVAL_SECONDS = 2.0
_USUAL_START_SECONDS = 10.0  # a pod may be pending for this long before its Events are read

STUCK_POD_GRACE = timedelta(seconds=30)
"""How long a drill waits for a pod that is known to be unable to start. A run waits for the whole timeout."""

_SUCCESS_TEXTS = {
    TrialMethod.CALLED: "called with dry_run",
    TrialMethod.IMPORTS: "not called: its pod starts with its mounts, and its imports are found",
    TrialMethod.STARTED: "not called: its pod starts with its mounts; its command was replaced",
    TrialMethod.STORAGE: "tried with the read-only account; a run verifies any other before each machine",
    TrialMethod.SIDECAR: "its pod starts",
}
_SKIP_REASONS = {
    TrialMethod.REFERENCE: "not tried: a templateRef is never started",
    TrialMethod.OPAQUE: "not tried: it has no command that can be replaced for certain, or uses a variable of the run",
}

_MAX_MESSAGE_CHARS = 1_200
_SIDECAR_REMEDIES = (
    safe_remedy("name a mirror of the image in preconditions.talosctl, and run install"),
    Remedy("to roll out without validating the Talos configuration, set that key to false", loss=Risk.SAFEGUARDS),
)
_EXIT_MESSAGE = re.compile(r"^[\w-]+: \w+ \(exit code \d+\): (.+)", re.DOTALL)
"""Matches Argo's message for a failed container, as in `main: Error (exit code 1): TEXT`, and captures the text."""


def run_verdict(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters) -> Result:
    """Wait for the trials, print one row for each, and fail if any has failed. A drill's other rows come first."""
    try:
        workflow, rows = _wait_for_rows(cluster, clock, journal, parameters)
    except KubeError as error:
        return journal.finish(clock.now(), Result(error.exit, str(error)))

    journal.write_outputs({ROWS_OUTPUT: encode_rows(rows)})
    journal.print_table(line for line, _ in format_table_lines(rows))
    return journal.finish(clock.now(), _build_result(workflow, rows, parameters))


def _wait_for_rows(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters
) -> tuple[Object, list[DrillRow]]:
    """Poll the Workflow until every trial is decided, and return the Workflow with the rows of the result table."""
    expects_drill_rows = parameters.drill and not _is_sidecar_trial(parameters)

    def may_need_explanation(node: Object) -> bool:
        """Select the trials whose pod may need an explanation: all except those that have only just been created."""
        is_pending = get_str(node, "phase") == "Pending"
        if is_pending and pending_duration(node, clock.now()).total_seconds() <= _USUAL_START_SECONDS:
            return False
        return get_str(node, "templateName").startswith(f"{TRY_TEMPLATE}-")

    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        except Unreachable as error:
            journal.log_new_lines(clock.now(), f"poll failed: {error}; retrying")
        else:
            nodes = list_argo_nodes(explain_unstarted_pods(cluster, workflow, may_need_explanation))
            drill_rows = _rows_of_drill_step(nodes)
            trial_rows = _build_trial_rows(nodes, parameters, clock.now())
            awaits_drill_step = expects_drill_rows and not drill_rows
            if trial_rows is not None and not awaits_drill_step:
                return workflow, drill_rows + trial_rows
            journal.log_new_lines(clock.now(), *_describe_stuck_pods(nodes))
        clock.wait(POLL_INTERVAL_SECONDS)


def _rows_of_drill_step(nodes: list[Object]) -> list[DrillRow]:
    """Return the rows that the `drill` step has written. Empty until Argo has recorded that step's success."""
    outputs = []
    for node in nodes:
        if get_str(node, "templateName") == DRILL_STEP and get_str(node, "phase") == "Succeeded":
            outputs.append(parse_rows(get_output(node, ROWS_OUTPUT)))
    return max(outputs, key=len, default=[])


def _describe_stuck_pods(nodes: list[Object]) -> Iterator[str]:
    for node in nodes:
        if get_str(node, "type") == "Pod" and cannot_start(node):
            yield f"{get_str(node, 'displayName')}: {get_str(node, 'message')}"


def _build_trial_rows(nodes: list[Object], parameters: VerdictParameters, now: datetime) -> list[DrillRow] | None:
    """Return a row for each trial in the call, or None while one is undecided."""
    trials_by_name = {trial.name: trial for trial in parameters.trials}
    hook_names = hook_names_in_call(parameters.call)
    pods_by_template = _latest_pod_by_template(nodes)

    trials_with_pods = []
    rows_by_name = {}
    for name in hook_names:
        trial = trials_by_name.get(name)
        if trial is None or not trial.method.has_pod:
            continue
        trials_with_pods.append(trial)
        if trial.template not in pods_by_template:
            continue
        if row := _row_from_pod(trial, pods_by_template[trial.template], parameters, now):
            rows_by_name[name] = row

    expects_more = _expects_more_results(trials_with_pods, pods_by_template, rows_by_name)
    if expects_more and not _have_trials_ended(nodes, parameters.call):
        return None
    return [
        rows_by_name.get(name) or _row_without_result(name, trials_by_name.get(name), parameters) for name in hook_names
    ]


def _expects_more_results(
    trials: list[Trial], pods_by_template: dict[str, Object], rows_by_name: dict[str, DrillRow]
) -> bool:
    """Return whether a trial that has no row yet may still get one."""
    started = [trial for trial in trials if trial.template in pods_by_template]
    if any(trial.name not in rows_by_name for trial in started):
        return True
    # A trial can count as failed while its pod is still Pending. Argo keeps waiting for that pod, so the pods of
    # later trials may never be created.
    if any(get_str(pods_by_template[trial.template], "phase") == "Pending" for trial in started):
        return False
    return len(rows_by_name) < len(trials)


def _latest_pod_by_template(nodes: list[Object]) -> dict[str, Object]:
    pods = {}
    for node in sort_by_start_time(nodes):
        if get_str(node, "type") == "Pod":
            pods[get_str(node, "templateName")] = node
    return pods


def _have_trials_ended(nodes: list[Object], call: str) -> bool:
    """Return whether Argo has finished the template that runs the trials of this call."""
    for node in nodes:
        runs_these_trials = get_str(node, "templateName") == TRY_TEMPLATE and get_input(node, CALL_PARAMETER) == call
        if runs_these_trials and get_str(node, "phase") in ("Succeeded", *FAILED_PHASES):
            return True
    return False


def _row_from_pod(trial: Trial, pod: Object, parameters: VerdictParameters, now: datetime) -> DrillRow | None:
    """Return the result of a trial that has a pod, or None while it is undecided."""
    pending_time = pending_duration(pod, now)
    if get_str(pod, "phase") == "Succeeded":
        detail = _SUCCESS_TEXTS[trial.method]
        if trial.method is TrialMethod.STORAGE and get_output(pod, "result"):
            detail += "\n" + get_output(pod, "result")
        return DrillRow(trial.title, "good", detail)

    is_stuck = cannot_start(pod) and pending_time > STUCK_POD_GRACE
    is_stuck_in_drill = parameters.drill and is_stuck
    has_failed = get_str(pod, "phase") in FAILED_PHASES
    has_timed_out = pending_time.total_seconds() > trial.seconds
    if has_failed or is_stuck_in_drill or has_timed_out:
        cause, next_command = _diagnose_failure(trial, pod, parameters)
        return DrillRow(trial.title, "bad", cause, next=next_command)
    return None


def _row_without_result(name: str, trial: Trial | None, parameters: VerdictParameters) -> DrillRow:
    """Return the row of a hook that the template lacks, that cannot be tried, or whose pod never finished."""
    if trial is None:
        cause = "this WorkflowTemplate does not have the hook"
        return DrillRow(name, "bad", cause, next=INSTALL_COMMAND)
    if reason := _SKIP_REASONS.get(trial.method):
        return DrillRow(trial.title, "unknown", reason, next="capi-rollout doctor")
    command = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
    return DrillRow(trial.title, "bad", "its trial has no result; fix any other failure first", next=command)


def _diagnose_failure(trial: Trial, node: Object, parameters: VerdictParameters) -> tuple[str, str]:
    """Return the cause of a failed trial, and the next command."""
    message = printable(flatten_hook_message(get_str(node, "message")), _MAX_MESSAGE_CHARS)
    kubectl = f"kubectl -n {parameters.workflow_namespace}"
    pod_selector = f"-l workflows.argoproj.io/workflow={parameters.workflow_name},{TRIAL_LABEL}={trial.name}"
    logs_command = f"{kubectl} logs {pod_selector} -c main --tail=-1"

    # The container ran, and exited with a message. Check this first, because the hook's own output may contain
    # phrases such as "is forbidden", which would be mistaken below for a problem with its pod.
    if exit_message := _EXIT_MESSAGE.match(message):
        error_text = exit_message[1]
        if trial.method is TrialMethod.IMPORTS:
            return f"{error_text}; give the hook an image that has it", INSTALL_COMMAND
        if trial.method is TrialMethod.STORAGE:
            suggested_command = get_output(node, "result")
            return error_text, suggested_command or logs_command
        if trial.method is TrialMethod.CALLED:
            return f"called with dry_run, and failed: {message}", logs_command

    if diagnosis := _diagnose_setup(trial, message, kubectl, parameters):
        return diagnosis

    # The pod has not started for another reason.
    if cannot_start(node):
        return message, f"{kubectl} describe pod {pod_selector}"
    if get_str(node, "phase") == "Pending":
        return f"its pod has not started within {trial.seconds}s", f"{kubectl} describe pod {pod_selector}"

    if trial.method is TrialMethod.CALLED:
        return f"called with dry_run, and failed: {message}", logs_command
    return f"its pod started, and failed: {message}", logs_command


def _diagnose_setup(trial: Trial, message: str, kubectl: str, parameters: VerdictParameters) -> tuple[str, str] | None:
    """Return the cause and the next command if the pod was refused or lacks a Secret."""
    # The API server refused to create the pod.
    if "is forbidden" in message:
        cause = CANNOT_START_PREFIX + message.partition("is forbidden: ")[2]
        if "service account" in cause:
            return cause, f"{kubectl} get serviceaccounts"
        return cause, INSTALL_COMMAND

    # The pod lacks a Secret: either a kubeconfig that `connect` creates, or one of the user's own.
    hook_kubeconfig = f"capi-rollout-{HOOK_TEMPLATE_PREFIX}{trial.name}"
    if hook_kubeconfig in message or '"workload-kubeconfig"' in message:
        return message, cli_hint("connect", parameters.cluster_name, parameters.cluster_namespace)
    if missing_secret := re.search(r'secret "([-.\w]+)" not found', message):
        return message, _create_secret_command(kubectl, trial, secret=missing_secret[1])
    return None


def _create_secret_command(kubectl: str, trial: Trial, secret: str) -> str:
    """Return the command that creates a Secret with the keys that the hook reads."""
    keys = [key for name, key in trial.secret_keys if name == secret] or ["KEY"]  # a placeholder for the operator
    files = " ".join(f"--from-file={key}=FILE" for key in keys)
    return f"{kubectl} create secret generic {secret} {files}"


def _build_result(workflow: Object, rows: list[DrillRow], parameters: VerdictParameters) -> Result:
    """Return the step's result. If any rows have failed, the message describes the first of them."""
    if not rows:
        install = safe_remedy("apply rollout.yaml", INSTALL_COMMAND)
        finding = Finding(rule="", text="preflight has not named the hooks to try", remedies=(install,))
        return Result.failed(Exit.CONTRACT, finding)

    failed_rows = [row for row in rows if row.result == "bad"]
    if not failed_rows:
        return Result(Exit.DONE, summarize_rows(rows))

    if parameters.drill:
        first_failure = failed_rows[0]
        text = f"{summarize_rows(rows)}; {first_failure.item}: {first_failure.seen}"
        fix = safe_remedy("fix the cause", first_failure.next)
        return Result.failed(Exit.REFUSED, Finding(rule="", text=text, remedies=(fix,)))
    return Result.failed(Exit.REFUSED, _refused_run_finding(workflow, failed_rows, parameters))


def _refused_run_finding(workflow: Object, failed_rows: list[DrillRow], parameters: VerdictParameters) -> Finding:
    """Return the finding that ends a real run, which also tells the operator how to start it again."""
    name = parameters.cluster_name
    namespace = parameters.cluster_namespace
    same_run = _repeat_run(workflow, AdvisedRun(name, namespace))

    first_failure, *other_failures = failed_rows
    summary = f"{first_failure.item}: {first_failure.seen}"
    remedies = [safe_remedy("fix the cause", first_failure.next), suggest_rerun(same_run)]
    if other_failures:
        summary += f" ({len(other_failures)} more failed)"
        remedies.append(inspection_remedy("list all failures", cli_hint(DRILL_STEP, name, namespace)))

    text = f"{summary}; this run granted no permit"
    if _is_sidecar_trial(parameters):
        # This trial precedes preflight, so the run has evaluated no precondition.
        others = inspection_remedy("list what else the run would lack", cli_hint("plan", name, namespace))
        return Finding(rule="", text=text, remedies=(others, *remedies, *_SIDECAR_REMEDIES), gist=summary)
    skip_trials = Remedy("to roll out without trials, set tryHooks: false", loss=Risk.SAFEGUARDS)
    return Finding(rule="hook", text=text, remedies=(*remedies, skip_trials), gist=summary)


def _is_sidecar_trial(parameters: VerdictParameters) -> bool:
    """Return whether this pod waits for the trial of the talosctl sidecar, which precedes the `drill` step."""
    return SIDECAR_TRIAL in hook_names_in_call(parameters.call)


def _repeat_run(workflow: Object, plain: AdvisedRun) -> AdvisedRun:
    """Return `plain` with the arguments of this Workflow. They may be invalid, because a trial precedes preflight."""
    entries = get_list(workflow, "spec", "arguments", "parameters")
    arguments = {get_str(entry, "name"): get_str(entry, "value") for entry in entries}

    replaced_machine = arguments.get("replaceMachine", "")
    machines = split_names(arguments.get("repairMachines", ""))
    if name := replaced_machine or next(iter(machines), ""):  # any other run would roll out a pending commit
        return replace(plain, kind=RunKind.REPLACE, replaced_machine=name)

    pools = split_names(arguments.get("pools", ""))
    scope = arguments.get("scope", "")
    return replace(
        plain,
        kind=RunKind.REPAIR if arguments.get("repair") == "true" else RunKind.ORDINARY,
        scope=scope if scope in SCOPES and not pools else "",
        pools=pools,
        acknowledge=arguments.get("acknowledge") == "true",
    )
