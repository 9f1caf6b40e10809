"""List the runs that have not ended, for all Clusters with one request.

The backstop uses this list to see which Clusters already have a run, and whether that run has stalled.
"""

from contextlib import suppress

from guards.core.requests.notices import UnfinishedRun
from guards.kube.access import WORKFLOW
from guards.kube.argo.nodes import executions, oldest_first
from guards.kube.argo.queue import waiting_since
from guards.kube.errors import Malformed
from guards.kube.fields import created, instant, label, required, text
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import MARK

SELECTOR = f"{MARK}cluster,workflows.argoproj.io/completed!=true"


def unfinished_runs(cluster: ManagementCluster, namespace: str) -> dict[str, list[UnfinishedRun]]:
    """Return the runs by the NAMESPACE/NAME of their Cluster."""
    runs: dict[str, list[UnfinishedRun]] = {}
    for name, run in filter(None, cluster.list(WORKFLOW, namespace, SELECTOR, _parse_run)):
        runs.setdefault(name, []).append(run)
    return runs


def _parse_run(workflow: Object) -> tuple[str, UnfinishedRun] | None:
    """Return the NAMESPACE/NAME of the Workflow's Cluster and the run, or None if the Workflow has ended."""
    phase = text(workflow, "status", "phase") or "Pending"
    if phase not in ("Pending", "Running"):
        return None

    last_progress_at = created(workflow)
    is_queued = False
    with suppress(Malformed):  # one Workflow with unreadable nodes must not hide the runs of the other Clusters
        is_queued = waiting_since(workflow) is not None
        for _, nodes in executions(workflow):
            # Only a step's first pod counts, or a pod that crashes again and again would look alive.
            last_progress_at = max(last_progress_at, instant(oldest_first(nodes)[0], "startedAt") or last_progress_at)

    run = UnfinishedRun(
        name=required(workflow, "metadata", "name"),
        uid=required(workflow, "metadata", "uid"),
        is_pending=phase == "Pending",
        is_in_the_fleets_queue=is_queued,
        moved_at=last_progress_at,
    )
    namespace = label(workflow, f"{MARK}namespace")
    cluster = label(workflow, f"{MARK}cluster")
    return f"{namespace}/{cluster}", run
