"""Judge the trials by the Workflow's nodes. No I/O."""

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
_EXIT = re.compile(r"^[\w-]+: \w+ \(exit code \d+\): (.+)", re.DOTALL)


def trial_rows(nodes: list[Object], parameters: VerdictParameters, now: datetime) -> list[DrillRow] | None:
    """Return a row for each trial in the call, or None while one is undecided."""
    known = {trial.name: trial for trial in parse_trials(parameters.trials)}
    names = names_in_call(parameters.call)
    pods = {text(node, "templateName"): node for node in oldest_first(nodes) if text(node, "type") == "Pod"}
    tried = [known[name] for name in names if name in known and known[name].method.has_pod]
    rows = {t.name: _row(t, pods[t.template], parameters, now) for t in tried if t.template in pods}
    own = (node for node in nodes if text(node, "templateName") == TRY and input_of(node, CALL) == parameters.call)
    ended = any(text(node, "phase") in ("Succeeded", *FAILED) for node in own)
    blocked = any(row and text(pods[known[name].template], "phase") == "Pending" for name, row in rows.items())
    if not ended and (None in rows.values() or (len(rows) < len(tried) and not blocked)):
        return None
    return [rows.get(name) or _without_result(name, known.get(name), parameters) for name in names]


def _row(trial: Trial, node: Object, parameters: VerdictParameters, now: datetime) -> DrillRow | None:
    message, waited = text(node, "message"), pending_for(node, now)
    if text(node, "phase") == "Succeeded":
        listed = output(node, "result") if trial.method is Method.STORAGE else ""
        return DrillRow(trial.title, "good", "\n".join(filter(None, (_PASSED[trial.method], listed))))
    hopeless = parameters.drill and message.startswith(CANNOT_START) and waited > PATIENCE
    if text(node, "phase") in FAILED or hopeless or waited.total_seconds() > trial.seconds:
        return DrillRow(trial.title, "bad", *_failure(trial, node, parameters))
    return None


def _failure(trial: Trial, node: Object, parameters: VerdictParameters) -> tuple[str, str]:
    """Return the cause of a failed trial, and the next command."""
    message, kubectl = printable(one_line(text(node, "message")), 1_200), f"kubectl -n {parameters.workflow_namespace}"
    pod = f"-l workflows.argoproj.io/workflow={parameters.workflow_name},{LABEL}={trial.name}"
    said, logs = _EXIT.match(message), f"{kubectl} logs {pod} -c main --tail=-1"
    if said and trial.method is Method.IMPORTS:
        return f"{said[1]}; give the hook an image that has it", EXPORT
    if said and trial.method is Method.STORAGE:
        return said[1], output(node, "result") or logs
    if said and trial.method is Method.CALLED:  # the hook's own words say nothing about its pod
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
    return (
        f"{_PASSED[trial.method] if trial.method is Method.CALLED else 'its pod started'}, and failed: {message}",
        logs,
    )


def _without_result(name: str, trial: Trial | None, parameters: VerdictParameters) -> DrillRow:
    if trial is None:
        return DrillRow(name, "bad", "this WorkflowTemplate does not have the hook; export and sync", EXPORT)
    if why := _NOT_TRIED.get(trial.method):
        return DrillRow(trial.title, "unknown", why, "capi-rollout doctor")
    look = f"argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
    return DrillRow(trial.title, "bad", "its trial has no result; fix any other failure first", look)
