"""Determine from the last pod of a step whether Argo will retry the step.

The step's Retry node does not show that in time. If a pod is lost together with its `wait` container, Argo leaves that
node Running for up to 20 minutes: it looks at the Workflow again only after another change, or at its next resync.
"""

from guards.exits import RETRIED_IN_A_FAILED_POD
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.argo.progress import mark_progress_complete
from guards.kube.argo.step_results import StepResult
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster

_NO_EXIT_CODE = "-1"


def has_failed_permanently(step: StepResult) -> bool:
    """Return whether the step has failed, and Argo will not retry it."""
    if step.phase in FAILED_PHASES:
        return True
    if get_str(step.argo_node, "phase") != "Failed":  # an attempt that ends as Error is always retried
        return False

    exit_code = get_str(step.argo_node, "outputs", "exitCode") or _NO_EXIT_CODE
    retried_codes = [str(int(code)) for code in RETRIED_IN_A_FAILED_POD]
    return exit_code not in retried_codes


def awaits_retry(step: StepResult) -> bool:
    """Return whether the step's last pod has failed, and Argo has yet to start the next."""
    return get_str(step.argo_node, "phase") in FAILED_PHASES and not has_failed_permanently(step)


def wake_argo(cluster: ManagementCluster, namespace: str, step: StepResult) -> None:
    """Make Argo reconcile the Workflow now if the step's pod was lost, so that the step is retried soon.

    Any write to the pod's WorkflowTaskResult has that effect. This one resets the pod's progress estimate, which is
    obsolete anyway.
    """
    if get_str(step.argo_node, "phase") in FAILED_PHASES and step.argo_node.get("taskResultSynced") is False:
        mark_progress_complete(cluster, namespace, get_str(step.argo_node, "id"))
