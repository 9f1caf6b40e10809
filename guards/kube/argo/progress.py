"""Correct a finished step's contribution to the Argo Workflow's progress, which is the sum over its pods."""

from contextlib import suppress

from guards.kube.access import TASK_RESULT
from guards.kube.errors import Conflict, KubeError
from guards.kube.ports import ManagementCluster

NODE_ID = "ARGO_NODE_ID"
"""The environment variable with the ID of this pod's Argo node, which also names its WorkflowTaskResult."""
TRIES = 3


def count_as_one(cluster: ManagementCluster, namespace: str, node_id: str) -> None:
    """Set a finished step's progress to 1/1. Otherwise Argo would count all the pods that it still expected as done.

    Argo's sidecar reports the progress file only once a minute, and not at the end.
    """
    with suppress(KubeError):
        for _ in range(TRIES):
            with suppress(Conflict):
                cluster.update(
                    TASK_RESULT, namespace, cluster.get(TASK_RESULT, namespace, node_id) | {"progress": "1/1"}
                )
                return
