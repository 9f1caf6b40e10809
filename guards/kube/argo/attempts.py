"""Tell from a step's last attempt whether Argo will start another.

The step's Retry node does not show that in time. If a pod is lost together with its `wait` container, Argo leaves that
node Running for up to 20 minutes: it looks at the Workflow again only after another change, or at its next resync.
"""

from guards.exits import RETRIED_IN_A_FAILED_POD
from guards.kube.argo.nodes import FAILED, Step
from guards.kube.argo.progress import count_as_one
from guards.kube.fields import text
from guards.kube.ports import ManagementCluster

_NO_EXIT_CODE = "-1"


def has_failed_for_good(step: Step) -> bool:
    """Return whether the step has failed, and Argo will not retry it."""
    if step.phase in FAILED:
        return True
    if text(step.node, "phase") != "Failed":  # an attempt that ends as Error is always retried
        return False

    exit_code = text(step.node, "outputs", "exitCode") or _NO_EXIT_CODE
    retried_codes = [str(int(code)) for code in RETRIED_IN_A_FAILED_POD]
    return exit_code not in retried_codes


def awaits_retry(step: Step) -> bool:
    """Return whether the step's last pod has failed, and Argo has yet to start the next."""
    return text(step.node, "phase") in FAILED and not has_failed_for_good(step)


def wake_argo(cluster: ManagementCluster, namespace: str, step: Step) -> None:
    """Make Argo reconcile the Workflow now if the step's pod was lost, so that the step is retried soon.

    Any write to the pod's WorkflowTaskResult has that effect. This one resets the pod's progress estimate, which is
    obsolete anyway.
    """
    if text(step.node, "phase") in FAILED and step.node.get("taskResultSynced") is False:
        count_as_one(cluster, namespace, text(step.node, "id"))
