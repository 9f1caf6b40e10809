"""List the runs that have not ended, for all Clusters with one request.

The *backstop*, a periodic job that starts missing runs, uses this list to see which Clusters already have a run, and
whether that run has stalled.
"""

from contextlib import suppress

from guards.core.requests.notices import UnfinishedRun
from guards.kube.access import WORKFLOW
from guards.kube.argo.nodes import list_executions, sort_by_start_time
from guards.kube.argo.queue import in_queue_since
from guards.kube.errors import Malformed
from guards.kube.fields import creation_time, get_label, get_str, get_time, require_str
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import KEY_PREFIX

UNFINISHED_RUN_SELECTOR = f"{KEY_PREFIX}cluster,workflows.argoproj.io/completed!=true"


def list_unfinished_runs(cluster: ManagementCluster, namespace: str) -> dict[str, list[UnfinishedRun]]:
    """Return the runs by the NAMESPACE/NAME of their Cluster."""
    runs: dict[str, list[UnfinishedRun]] = {}
    parsed_workflows = cluster.list(WORKFLOW, namespace, UNFINISHED_RUN_SELECTOR, _parse_run)
    for cluster_key, run in filter(None, parsed_workflows):
        runs.setdefault(cluster_key, []).append(run)
    return runs


def _parse_run(workflow: Object) -> tuple[str, UnfinishedRun] | None:
    """Return the NAMESPACE/NAME of the Workflow's Cluster and the run, or None if the Workflow has ended."""
    phase = get_str(workflow, "status", "phase") or "Pending"
    if phase not in ("Pending", "Running"):
        return None

    last_activity_at = creation_time(workflow)
    is_queued = False
    with suppress(Malformed):  # one Workflow with unreadable nodes must not hide the runs of the other Clusters
        is_queued = in_queue_since(workflow) is not None
        for _, nodes in list_executions(workflow):
            # Only a step's first pod counts, or a pod that crashes again and again would look alive.
            first_node = sort_by_start_time(nodes)[0]
            started_at = get_time(first_node, "startedAt")
            if started_at:
                last_activity_at = max(last_activity_at, started_at)

    run = UnfinishedRun(
        name=require_str(workflow, "metadata", "name"),
        uid=require_str(workflow, "metadata", "uid"),
        is_pending=phase == "Pending",
        is_queued_for_semaphore=is_queued,
        last_activity_at=last_activity_at,
    )
    namespace = get_label(workflow, f"{KEY_PREFIX}namespace")
    cluster = get_label(workflow, f"{KEY_PREFIX}cluster")
    return f"{namespace}/{cluster}", run
