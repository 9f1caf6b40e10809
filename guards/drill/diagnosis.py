"""Explain why the trial of a hook has failed, and suggest the next command.

A trial starts a hook's pod before any machine is removed. The evidence is the message that Argo has put on the pod's
node in the Workflow's status, such as `secret "token" not found`.
"""

import re

from guards.kube.argo.event_output import get_output
from guards.kube.argo.unstarted import CANNOT_START_PREFIX
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import HOOK_TEMPLATE_PREFIX
from guards.shared.log_tail import flatten_hook_message
from guards.shared.text import printable
from guards.shared.trials import TRIAL_LABEL, Trial, TrialMethod
from guards.subcommand_parameters import VerdictParameters

EXPORT_COMMAND = "capi-rollout export"
_MAX_MESSAGE_CHARS = 1_200
_EXIT_MESSAGE = re.compile(r"^[\w-]+: \w+ \(exit code \d+\): (.+)", re.DOTALL)
"""Matches Argo's message for a failed container, as in `main: Error (exit code 1): TEXT`, and captures the text."""


def diagnose_failure(trial: Trial, node: Object, parameters: VerdictParameters) -> tuple[str, str]:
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
            return f"{error_text}; give the hook an image that has it", EXPORT_COMMAND
        if trial.method is TrialMethod.STORAGE:
            suggested_command = get_output(node, "result")
            return error_text, suggested_command or logs_command
        if trial.method is TrialMethod.CALLED:
            return f"called with dry_run, and failed: {message}", logs_command

    if diagnosis := _diagnose_setup(trial, message, kubectl, parameters):
        return diagnosis

    # The pod has not started for another reason.
    if message.startswith(CANNOT_START_PREFIX):
        return message, f"{kubectl} describe pod {pod_selector}"
    if get_str(node, "phase") == "Pending":
        return f"its pod has not started within {trial.seconds}s", f"{kubectl} describe pod {pod_selector}"

    attempt = "called with dry_run" if trial.method is TrialMethod.CALLED else "its pod started"
    return f"{attempt}, and failed: {message}", logs_command


def _diagnose_setup(trial: Trial, message: str, kubectl: str, parameters: VerdictParameters) -> tuple[str, str] | None:
    """Return the cause and the next command if the pod was refused or lacks a Secret."""
    # The API server refused to create the pod.
    if "is forbidden" in message:
        cause = CANNOT_START_PREFIX + message.partition("is forbidden: ")[2]
        command = f"{kubectl} get serviceaccounts" if "service account" in cause else EXPORT_COMMAND
        return cause, command

    # The pod lacks a Secret: either a kubeconfig that `connect` creates, or one of the user's own.
    hook_kubeconfig = f"capi-rollout-{HOOK_TEMPLATE_PREFIX}{trial.name}"
    if hook_kubeconfig in message or '"workload-kubeconfig"' in message:
        return message, cli_hint("connect", parameters.cluster_name, parameters.cluster_namespace)
    if missing_secret := re.search(r'secret "([-.\w]+)" not found', message):
        return message, _create_secret_command(kubectl, trial, secret=missing_secret[1])
    return None


def _create_secret_command(kubectl: str, trial: Trial, secret: str) -> str:
    """Return the command that creates a Secret with the keys that the hook reads."""
    keys = [key for name, key in trial.secret_keys if name == secret]
    if not keys:
        keys = ["KEY"]  # a placeholder for the operator to fill in
    files = " ".join(f"--from-file={key}=FILE" for key in keys)
    return f"{kubectl} create secret generic {secret} {files}"
