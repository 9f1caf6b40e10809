"""Read from a Workflow whether its run may continue, or has been stopped or suspended.

A pod keeps running when an operator suspends its Workflow, and can even outlive the Workflow. A step therefore
checks its own Workflow before it grants a permit or remediates a machine.
"""

from datetime import timedelta

from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.argo.step_results import read_steps
from guards.kube.errors import Malformed
from guards.kube.fields import get_annotation, get_bool, get_duration, get_str
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.messages.text import printable
from guards.shared.naming import STOP_AFTER_MACHINE

FINISH_CHECK_INTERVAL = timedelta(minutes=1)
"""How often a waiting pod reads its Workflow, which can be large, only to learn whether that has finished."""
_MAX_MESSAGE_CHARS = 200


def not_running_reason(workflow: Object, parameters: Parameters, step: str) -> str | None:
    """Return why this pod may no longer change anything, for example because its step has finished, or else None."""
    subject = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if get_str(workflow, "metadata", "uid") != parameters.workflow_uid:
        return f"{subject} was recreated with another UID"

    phase = get_str(workflow, "status", "phase")
    shutdown = get_str(workflow, "spec", "shutdown")
    if phase != "Running" or shutdown:
        state = shutdown or phase or "without a phase"
        return f"{subject} is {state}, must be Running"
    if is_suspended(workflow):
        return f"{subject} is suspended"

    phases = (latest.phase for latest in read_steps(workflow) if latest.name == step)
    step_phase = next(phases, "not among its nodes")
    if step_phase not in ("Running", "Pending"):
        return f"{subject}: step {step} is {step_phase}, must be Running"
    return None


def finished_reason(workflow: Object, uid: str) -> str:
    """Return how the Workflow with this UID has failed, or "" if it has not.

    Argo ends no pod when it fails a Workflow that is too large to store. It also starts no exit handler, and leaves
    the nodes as they were. So a pod that waits must look for this, and end by itself.
    """
    phase = get_str(workflow, "status", "phase")
    if get_str(workflow, "metadata", "uid") != uid or phase not in FAILED_PHASES:
        return ""
    message = printable(get_str(workflow, "status", "message"), _MAX_MESSAGE_CHARS)
    reason = f"Argo has ended this Workflow as {phase}"
    if message:
        reason += f": {message}"
    return reason


def read_active_deadline(workflow: Object) -> timedelta:
    """Return the `activeDeadlineSeconds` of a Workflow or a WorkflowTemplate, or 0 if it has none."""
    try:
        template_deadline = get_duration(workflow, "status", "storedWorkflowTemplateSpec", "activeDeadlineSeconds")
        own_deadline = get_duration(workflow, "spec", "activeDeadlineSeconds")
        return own_deadline or template_deadline or timedelta(0)
    except Malformed:
        # Argo allows more seconds than fit into 32 bits. Treat such a deadline as none instead of failing the run.
        return timedelta(0)


def is_suspended(workflow: Object) -> bool:
    """Return whether the Workflow's `spec.suspend` is true. That does not stop running pods. Raises Malformed."""
    return get_bool(workflow, "spec", "suspend")


def stops_after_machine(workflow: Object) -> bool:
    """Return whether an operator has asked this run to finish the current machine, and then to stop.

    The annotation must hold this Workflow's name, so that it has no effect on a copy made by `argo resubmit`.
    """
    return get_annotation(workflow, STOP_AFTER_MACHINE) == get_str(workflow, "metadata", "name")
