"""Derive the result of each hook's trial from the nodes in the Workflow's status. No I/O.

A *trial* starts a hook's pod before any machine is removed. Its `Method` says how far it can safely go: a hook that
supports `dry_run` is called, while for others the pod only starts. `parameters.call` lists the trials to expect.
"""

import re
from datetime import datetime, timedelta

from guards.drill.rows import DrillRow
from guards.kube.argo.event_output import input_of, output
from guards.kube.argo.nodes import FAILED, oldest_first
from guards.kube.argo.unstarted import CANNOT_START, pending_for
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.parameters import VerdictParameters
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import CALL, PREFIX, names_in_call
from guards.shared.log_tail import one_line
from guards.shared.text import printable
from guards.shared.trials import LABEL, TRY, Method, Trial, parse_trials

PATIENCE = timedelta(seconds=30)
"""How long a drill waits for a pod that is known to be unable to start. A run waits for the whole timeout."""
EXPORT = "capi-rollout export"
_PASSED = {
    Method.CALLED: "called with dry_run",
    Method.IMPORTS: "not called: its pod starts with its mounts, and its imports are found",
    Method.STARTED: "not called: its pod starts with its mounts; its command was replaced",
    Method.STORAGE: "tried with the read-only account; a run verifies any other before each machine",
    Method.SIDECAR: "its pod starts",
}
_NOT_TRIED = {
    Method.REFERENCE: "not tried: a templateRef is never started",
    Method.OPAQUE: "not tried: it has no command that can be replaced for certain, or uses a variable of the run",
}
_EXIT_MESSAGE = re.compile(r"^[\w-]+: \w+ \(exit code \d+\): (.+)", re.DOTALL)
"""Matches Argo's message for a failed container, as in `main: Error (exit code 1): TEXT`, and captures the text."""


def trial_rows(nodes: list[Object], parameters: VerdictParameters, now: datetime) -> list[DrillRow] | None:
    """Return a row for each trial in the call, or None while one is undecided."""
    trials_by_name = {trial.name: trial for trial in parse_trials(parameters.trials)}
    names = names_in_call(parameters.call)
    latest_pods = {text(node, "templateName"): node for node in oldest_first(nodes) if text(node, "type") == "Pod"}
    with_pods = [
        trials_by_name[name] for name in names if name in trials_by_name and trials_by_name[name].method.has_pod
    ]

    rows: dict[str, DrillRow | None] = {}
    is_blocked = False
    for trial in with_pods:
        pod = latest_pods.get(trial.template)
        if pod is None:
            continue
        rows[trial.name] = _row(trial, pod, parameters, now)
        if rows[trial.name] and text(pod, "phase") == "Pending":
            is_blocked = True  # Argo still waits for this pod, so later trials may never get theirs

    expects_more_pods = len(rows) < len(with_pods) and not is_blocked
    is_undecided = None in rows.values() or expects_more_pods
    if is_undecided and not _have_ended(nodes, parameters.call):
        return None
    return [rows.get(name) or _row_without_result(name, trials_by_name.get(name), parameters) for name in names]


def _have_ended(nodes: list[Object], call: str) -> bool:
    """Return whether Argo has finished the template that runs the trials of this call."""
    groups = (node for node in nodes if text(node, "templateName") == TRY and input_of(node, CALL) == call)
    return any(text(group, "phase") in ("Succeeded", *FAILED) for group in groups)


def _row(trial: Trial, node: Object, parameters: VerdictParameters, now: datetime) -> DrillRow | None:
    """Return the result of a trial that has a pod, or None while it is undecided."""
    message = text(node, "message")
    waited = pending_for(node, now)
    if text(node, "phase") == "Succeeded":
        seen = _PASSED[trial.method]
        if trial.method is Method.STORAGE and output(node, "result"):
            seen += "\n" + output(node, "result")
        return DrillRow(trial.title, "good", seen)
    will_never_start = parameters.drill and message.startswith(CANNOT_START) and waited > PATIENCE
    if text(node, "phase") in FAILED or will_never_start or waited.total_seconds() > trial.seconds:
        return DrillRow(trial.title, "bad", *_failure(trial, node, parameters))
    return None


def _failure(trial: Trial, node: Object, parameters: VerdictParameters) -> tuple[str, str]:
    """Return the cause of a failed trial, and the next command."""
    message = printable(one_line(text(node, "message")), 1_200)
    kubectl = f"kubectl -n {parameters.workflow_namespace}"
    pod = f"-l workflows.argoproj.io/workflow={parameters.workflow_name},{LABEL}={trial.name}"
    logs = f"{kubectl} logs {pod} -c main --tail=-1"

    exit_message = _EXIT_MESSAGE.match(message)
    if exit_message and trial.method is Method.IMPORTS:
        return f"{exit_message[1]}; give the hook an image that has it", EXPORT
    if exit_message and trial.method is Method.STORAGE:
        return exit_message[1], output(node, "result") or logs
    if exit_message and trial.method is Method.CALLED:  # the hook's own words say nothing about its pod
        return f"{_PASSED[trial.method]}, and failed: {message}", logs

    if "is forbidden" in message:  # there is no pod to describe
        cause = CANNOT_START + message.partition("is forbidden: ")[2]
        return cause, f"{kubectl} get serviceaccounts" if "service account" in cause else EXPORT
    if f"capi-rollout-{PREFIX}{trial.name}" in message or '"workload-kubeconfig"' in message:
        return message, cli_hint("connect", parameters.cluster_name, parameters.cluster_namespace)
    if secret := re.search(r'secret "([-.\w]+)" not found', message):
        keys = [key for name, key in trial.secret_keys if name == secret[1]] or ["KEY"]
        files = " ".join(f"--from-file={key}=FILE" for key in keys)
        return message, f"{kubectl} create secret generic {secret[1]} {files}"
    if message.startswith(CANNOT_START):
        return message, f"{kubectl} describe pod {pod}"
    if text(node, "phase") == "Pending":
        return f"its pod has not started within {trial.seconds}s", f"{kubectl} describe pod {pod}"
    attempt = _PASSED[trial.method] if trial.method is Method.CALLED else "its pod started"
    return f"{attempt}, and failed: {message}", logs


def _row_without_result(name: str, trial: Trial | None, parameters: VerdictParameters) -> DrillRow:
    if trial is None:
        return DrillRow(name, "bad", "this WorkflowTemplate does not have the hook; export and sync", EXPORT)
    if why := _NOT_TRIED.get(trial.method):
        return DrillRow(trial.title, "unknown", why, "capi-rollout doctor")
    command = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
    return DrillRow(trial.title, "bad", "its trial has no result; fix any other failure first", command)
