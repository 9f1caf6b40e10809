"""Submit a drill and wait for its rows, for the CLI and the Python API alike.

The drill's last step, the verdict, outputs one row for each item that was tried.
"""

from collections.abc import Callable
from datetime import datetime, timedelta

from guards.core.wording.commands import DOCTOR_COMMAND
from guards.drill.rows import DrillRow, parse_rows
from guards.drill.verdict import STUCK_POD_GRACE
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.api.client import Client
from guards.kube.argo.nodes import FAILED_PHASES, get_output, list_argo_nodes, node_position
from guards.kube.argo.unstarted import cannot_start, explain_unstarted_pods, pending_duration
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.argo.trials import DRILL_STEP, ROWS_OUTPUT, VERDICT_TEMPLATE
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import command_remedy
from guards.shared.naming import DRILL_TEMPLATE, drill_metadata, instance_labels
from workflows.drills.gate import gate_rows
from workflows.submission.backend import ArgoBackend
from workflows.submission.workflow import build_submission, submit
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

POLL_INTERVAL_SECONDS = 2.0
_CONTROLLER_START_TIMEOUT = 2 * STUCK_POD_GRACE
"""How long a Workflow may have no phase before the drill concludes that no controller watches it."""


def run_drill(
    backend: ArgoBackend, target: Target, timeout: timedelta | None, on_progress: Callable[[str], object]
) -> tuple[str, list[DrillRow]]:
    """Return the name of a new drill's Workflow, and the rows of its pods and of the gate.

    Raises `CommandError` and KubeError.
    """
    name, rows = _submit_and_await(backend, target, timeout, on_progress)
    if isinstance(backend, Client):  # the gate cannot be checked through Argo Server
        rows += gate_rows(backend, target)
    return name, rows


def _submit_and_await(
    backend: ArgoBackend, target: Target, timeout: timedelta | None, on_progress: Callable[[str], object]
) -> tuple[str, list[DrillRow]]:
    created = submit(backend, target, _build_drill_workflow(target), dry_run=False)
    name = get_str(created, "metadata", "name")
    on_progress(f"workflow.argoproj.io/{name} created")
    submitted_at = backend.now()
    kube_client = backend if isinstance(backend, Client) else None  # None with Argo Server

    def is_stuck_pending(node: Object) -> bool:
        return _is_step_pod(node) and pending_duration(node, backend.now()) > STUCK_POD_GRACE

    while timeout is None or backend.now() - submitted_at < timeout:
        workflow = backend.get(WORKFLOW, target.namespace, name)
        workflow = explain_unstarted_pods(kube_client, workflow, is_stuck_pending)
        if rows := read_drill_rows(workflow, backend.now(), submitted_at):
            return name, rows
        backend.wait(POLL_INTERVAL_SECONDS)

    command = f"argo get -n {target.namespace} {name}"
    raise CommandError(
        Exit.CLI_TIMEOUT, f"the drill has no result after {format_duration(timeout)}", command_remedy(command)
    )


def _build_drill_workflow(target: Target) -> Object:
    """Return the Workflow of a drill, which has the arguments of a run."""
    body = build_submission(target)
    metadata = body["metadata"]
    metadata.update(drill_metadata(target.parameters.cluster_name, target.parameters.cluster_namespace))
    metadata["labels"] = metadata["labels"] | instance_labels(target.argo_instance_id)
    metadata["generateName"] = metadata["generateName"].replace("capi-", "drill-", 1)
    body["spec"]["workflowTemplateRef"] = {"name": DRILL_TEMPLATE}
    return body


def read_drill_rows(workflow: Object, now: datetime, submitted_at: datetime) -> list[DrillRow]:
    """Return a drill's rows, or none while it runs. A drill that ends without a verdict has one row, which fails.

    A verdict with a failure is returned before the Workflow ends, because a pod that cannot start keeps the Workflow
    running until that pod times out.
    """
    phase = get_str(workflow, "status", "phase")
    last_pod = _find_last_step_pod(workflow)
    if get_str(last_pod, "templateName") == VERDICT_TEMPLATE:
        rows = parse_rows(get_output(last_pod, ROWS_OUTPUT))
        has_failure = any(row.result == "bad" for row in rows)
        is_final = has_failure or phase == "Succeeded"
        if rows and is_final:
            return rows
    return _rows_without_verdict(workflow, last_pod, now, submitted_at)


def _rows_without_verdict(workflow: Object, last_pod: Object, now: datetime, submitted_at: datetime) -> list[DrillRow]:
    """Return a failing row that says why the drill cannot reach a verdict, or no row if it still can."""
    namespace = get_str(workflow, "metadata", "namespace")
    name = get_str(workflow, "metadata", "name")
    phase = get_str(workflow, "status", "phase")

    pod_message = get_str(last_pod, "message")
    if cannot_start(last_pod):
        describe_command = f"kubectl -n {namespace} describe pod -l workflows.argoproj.io/workflow={name}"
        return [DrillRow("step pod", "bad", pod_message, describe_command)]
    # The API server has rejected the pod. Argo would keep retrying for a long time, so the drill fails at once.
    if "is forbidden" in pod_message and get_str(last_pod, "phase") == "Error":
        return [DrillRow("step pod", "bad", pod_message, DOCTOR_COMMAND)]

    if not phase and now - submitted_at > _CONTROLLER_START_TIMEOUT:
        return [DrillRow("drill", "bad", f"no workflow controller has started {name}", DOCTOR_COMMAND)]
    if phase not in ("Succeeded", *FAILED_PHASES):
        return []
    reason = pod_message or get_str(workflow, "status", "message") or "no message"
    return [DrillRow("drill", "bad", f"{name} ended without a verdict: {reason}", DOCTOR_COMMAND)]


def _find_last_step_pod(workflow: Object) -> Object:
    """Return the node of the drill's latest pod, or an empty object if it has none yet."""
    pods = [node for node in list_argo_nodes(workflow) if _is_step_pod(node)]
    pods.sort(key=lambda node: (node_position(node), get_str(node, "startedAt")))
    return pods[-1] if pods else {}


def _is_step_pod(node: Object) -> bool:
    """Return whether a Workflow node is one of the drill's own pods, and not the trial of a hook."""
    return get_str(node, "type") == "Pod" and get_str(node, "templateName") in (DRILL_STEP, VERDICT_TEMPLATE)
