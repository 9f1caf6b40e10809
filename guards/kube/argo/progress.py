"""Set a finished step's progress to 1/1 in Argo.

Argo sums the progress of all pods, so the step's earlier estimate would distort the Workflow's total.
"""

from contextlib import suppress

from guards.kube.access import TASK_RESULT
from guards.kube.errors import Conflict, KubeError
from guards.kube.ports import ManagementCluster

NODE_ID = "ARGO_NODE_ID"
"""The environment variable with the ID of this pod's Argo node, which also names its WorkflowTaskResult."""
TRIES = 3


def count_as_one(cluster: ManagementCluster, namespace: str, node_id: str) -> None:
    """Set a finished step's progress in Argo to 1/1, by updating its WorkflowTaskResult.

    The progress N/M that the step last reported may include pods that never ran, and Argo would count all M as done.
    Writing 1/1 to Argo's progress file would not work, because Argo's sidecar reports that file only once a minute, and
    not when the step ends.
    """
    with suppress(KubeError):
        for _ in range(TRIES):
            with suppress(Conflict):
                cluster.update(
                    TASK_RESULT, namespace, cluster.get(TASK_RESULT, namespace, node_id) | {"progress": "1/1"}
                )
                return
