"""Set a finished step's progress to 1/1 in Argo.

A running step reports an estimated progress, such as 3/10. Argo adds up the progress of all pods, so a leftover
estimate would distort the Workflow's total.
"""

from contextlib import suppress

from guards.kube.access import TASK_RESULT
from guards.kube.errors import Conflict, KubeError
from guards.kube.ports import ManagementCluster

NODE_ID_ENV_VAR = "ARGO_NODE_ID"
"""The environment variable with the ID of this pod's Argo node, which also names its WorkflowTaskResult."""
MAX_ATTEMPTS = 3
PROGRESS_READ_DELAY_SECONDS = 4
"""Seconds after which Argo's sidecar has read the progress file, which it does every 3 s.

Until then it holds the previous estimate, and its next report would overwrite the result of `mark_progress_complete`.
"""


def mark_progress_complete(cluster: ManagementCluster, namespace: str, node_id: str) -> None:
    """Update the step's WorkflowTaskResult.

    Argo's progress file would not work: the sidecar reports it only once a minute, and not when the step ends.
    """
    with suppress(KubeError):  # the progress is only for display, so an API error must not fail the step
        for _ in range(MAX_ATTEMPTS):
            with suppress(Conflict):
                result = cluster.get(TASK_RESULT, namespace, node_id)
                cluster.update(TASK_RESULT, namespace, result | {"progress": "1/1"})
                return
