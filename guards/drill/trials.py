"""Derive the result of each hook's trial from the nodes in the Workflow's status. No I/O.

A *trial* starts a hook's pod before any machine is removed, to find faults such as a missing Secret. A hook that
supports `dry_run` is really called, while for other hooks the pod only starts (see `TrialMethod`).

Trials are part of a real run, and of a *drill*, which tests the setup and replaces nothing (`parameters.drill`).
A "node" is an entry of the Argo Workflow's `status.nodes`, not a Kubernetes Node.

`parameters.call` names the trials that Argo was asked to start. Each of them becomes one row of the result table.
"""

from datetime import datetime, timedelta

from guards.drill.diagnosis import EXPORT_COMMAND, diagnose_failure
from guards.drill.rows import DrillRow
from guards.kube.argo.event_output import get_input, get_output
from guards.kube.argo.nodes import FAILED_PHASES, sort_by_start_time
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, pending_duration
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.hooks import CALL_PARAMETER, hook_names_in_call
from guards.shared.trials import TRY_TEMPLATE, Trial, TrialMethod, parse_trials
from guards.subcommand_parameters import VerdictParameters

STUCK_POD_GRACE = timedelta(seconds=30)
"""How long a drill waits for a pod that is known to be unable to start. A run waits for the whole timeout."""

_SUCCESS_TEXTS = {
    TrialMethod.CALLED: "called with dry_run",
    TrialMethod.IMPORTS: "not called: its pod starts with its mounts, and its imports are found",
    TrialMethod.STARTED: "not called: its pod starts with its mounts; its command was replaced",
    TrialMethod.STORAGE: "tried with the read-only account; a run verifies any other before each machine",
    TrialMethod.SIDECAR: "its pod starts",
}
"""The text of a successful trial's row, by method."""
_SKIP_REASONS = {
    TrialMethod.REFERENCE: "not tried: a templateRef is never started",
    TrialMethod.OPAQUE: "not tried: it has no command that can be replaced for certain, or uses a variable of the run",
}
"""The text of the row of a hook that cannot be tried, by method."""


def build_trial_rows(nodes: list[Object], parameters: VerdictParameters, now: datetime) -> list[DrillRow] | None:
    """Return a row for each trial in the call, or None while one is undecided."""
    trials_by_name = {trial.name: trial for trial in parse_trials(parameters.trials)}
    hook_names = hook_names_in_call(parameters.call)
    known_trials = [trials_by_name[name] for name in hook_names if name in trials_by_name]
    trials_with_pods = [trial for trial in known_trials if trial.method.has_pod]

    pods_by_template = _latest_pod_by_template(nodes)
    rows_by_name = {}
    for trial in trials_with_pods:
        if trial.template not in pods_by_template:
            continue
        if row := _row_from_pod(trial, pods_by_template[trial.template], parameters, now):
            rows_by_name[trial.name] = row

    if _expects_more_results(trials_with_pods, pods_by_template, rows_by_name) and not _have_trials_ended(
        nodes, parameters.call
    ):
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
    pods = [node for node in sort_by_start_time(nodes) if get_str(node, "type") == "Pod"]
    return {get_str(node, "templateName"): node for node in pods}


def _have_trials_ended(nodes: list[Object], call: str) -> bool:
    """Return whether Argo has finished the template that runs the trials of this call."""
    for node in nodes:
        runs_these_trials = get_str(node, "templateName") == TRY_TEMPLATE and get_input(node, CALL_PARAMETER) == call
        if runs_these_trials and get_str(node, "phase") in ("Succeeded", *FAILED_PHASES):
            return True
    return False


def _row_from_pod(trial: Trial, pod: Object, parameters: VerdictParameters, now: datetime) -> DrillRow | None:
    """Return the result of a trial that has a pod, or None while it is undecided."""
    message = get_str(pod, "message")
    pending_time = pending_duration(pod, now)
    if get_str(pod, "phase") == "Succeeded":
        detail = _SUCCESS_TEXTS[trial.method]
        if trial.method is TrialMethod.STORAGE and get_output(pod, "result"):
            detail += "\n" + get_output(pod, "result")
        return DrillRow(trial.title, "good", detail)

    is_stuck = message.startswith(CANNOT_START_PREFIX) and pending_time > STUCK_POD_GRACE
    is_stuck_in_drill = parameters.drill and is_stuck
    has_failed = get_str(pod, "phase") in FAILED_PHASES
    has_timed_out = pending_time.total_seconds() > trial.seconds
    if has_failed or is_stuck_in_drill or has_timed_out:
        cause, next_command = diagnose_failure(trial, pod, parameters)
        return DrillRow(trial.title, "bad", cause, next=next_command)
    return None


def _row_without_result(name: str, trial: Trial | None, parameters: VerdictParameters) -> DrillRow:
    """Return the row of a hook that the template lacks, that cannot be tried, or whose pod never finished."""
    if trial is None:
        cause = "this WorkflowTemplate does not have the hook; export and sync"
        return DrillRow(name, "bad", cause, next=EXPORT_COMMAND)
    if reason := _SKIP_REASONS.get(trial.method):
        return DrillRow(trial.title, "unknown", reason, next="capi-rollout doctor")
    command = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
    return DrillRow(trial.title, "bad", "its trial has no result; fix any other failure first", next=command)
