"""Read which runs people have queued behind a Cluster's active run, and whether they have ended one before it began."""

from datetime import datetime

from guards.core.observations import QueuedRun
from guards.kube.access import WORKFLOW
from guards.kube.argo.backstop import read_origin
from guards.kube.argo.run_status import stops_after_machine
from guards.kube.argo.shutdowns import read_admission_time, read_early_termination_time
from guards.kube.fields import get_list, get_str, get_time
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import KEY_PREFIX


def list_queued_runs(cluster: ManagementCluster, parameters: Parameters) -> tuple[QueuedRun, ...]:
    """Return the runs of people that wait for this run's mutex, and will then roll out. Raises KubeError."""
    runs = cluster.list(WORKFLOW, parameters.workflow_namespace, _selector(parameters, "Pending"), _parse_queued_run)
    return tuple(run for run in runs if run and run.name != parameters.workflow_name)


def find_early_termination(
    cluster: ManagementCluster, parameters: Parameters, after: datetime | None
) -> datetime | None:
    """Return when a person last ended a run that may have had no pod to record that, if it was later than `after`.

    It no longer counts once a later run has passed preflight, which has taken it into account. Raises KubeError.
    """
    namespace = parameters.workflow_namespace
    times = cluster.list(WORKFLOW, namespace, _selector(parameters, "Failed"), read_early_termination_time)
    terminated_at = max(filter(None, times), default=None)
    if terminated_at is None or (after and terminated_at <= after):
        return None
    admission_times = cluster.list(WORKFLOW, namespace, _selector(parameters), read_admission_time)
    return None if any(at and at > terminated_at for at in admission_times) else terminated_at


def _selector(parameters: Parameters, phase: str = "") -> str:
    runs = f"{KEY_PREFIX}cluster={parameters.cluster_name},{KEY_PREFIX}namespace={parameters.cluster_namespace}"
    return f"{runs},workflows.argoproj.io/phase={phase}" if phase else runs


def _parse_queued_run(workflow: Object) -> QueuedRun | None:
    rows = get_list(workflow, "spec", "arguments", "parameters")
    arguments = {get_str(row, "name"): get_str(row, "value") for row in rows}
    if read_origin(workflow, arguments.get("tcpGeneration", "")).is_automatic:
        return None
    if get_str(workflow, "spec", "shutdown") or stops_after_machine(workflow):
        return None
    names = "" if arguments.get("repair") == "true" else arguments.get("repairMachines", "")
    return QueuedRun(
        name=get_str(workflow, "metadata", "name"),
        retried_names=tuple(name.strip() for name in names.split(",") if name),
        submitted_at=get_time(workflow, "metadata", "creationTimestamp"),
    )
