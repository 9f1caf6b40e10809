"""Read what Argo's objects say about the next run: the trigger's Workflow, and the backstop's CronWorkflow."""

from guards.core.model import Snapshot
from guards.core.request_record import control_plane_of
from guards.core.requests.lost_events import TriggeredRun
from guards.core.requests.next_start import StartFacts
from guards.kube.access import CRON_WORKFLOW, WORKFLOW
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.errors import KubeError, NotFound, NotServed
from guards.kube.fields import creation_time, get_field, get_str
from guards.kube.ports import ManagementCluster
from guards.shared.naming import BACKSTOP_NAME, triggered_workflow_name


def read_triggered_run(cluster: ManagementCluster, namespace: str, name: str) -> TriggeredRun:
    """Return the state of the Workflow of this name. Raises KubeError."""
    try:
        workflow = cluster.get(WORKFLOW, namespace, name)
    except NotFound:
        return TriggeredRun.MISSING
    is_finished = get_str(workflow, "status", "phase") in ("Succeeded", *FAILED_PHASES)
    return TriggeredRun.FINISHED if is_finished else TriggeredRun.UNFINISHED


def read_start_facts(
    cluster: ManagementCluster, namespace: str, snapshot: Snapshot, *, ending_run: str = ""
) -> StartFacts | None:
    """Return None if they cannot be read. `ending_run` names the caller's Workflow, which counts as finished."""
    run = TriggeredRun.MISSING
    try:
        if pool := control_plane_of(snapshot):
            name = triggered_workflow_name(pool.name, pool.uid, pool.generation)
            run = TriggeredRun.FINISHED if name == ending_run else read_triggered_run(cluster, namespace, name)
        backstop = cluster.get(CRON_WORKFLOW, namespace, BACKSTOP_NAME)
        return StartFacts(run, creation_time(backstop), get_field(backstop, "spec", "suspend") is True)
    except NotFound, NotServed:
        return StartFacts(run, backstop_created_at=None)
    except KubeError:
        return None
