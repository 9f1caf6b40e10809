"""Check that no run keeps its cluster's next run from starting."""

from collections.abc import Iterator
from datetime import timedelta

from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.run_status import is_suspended
from guards.kube.argo.synchronization import in_queue_since
from guards.kube.fields import creation_time, describe_object, get_label, get_str, get_time
from guards.kube.lease.holder import FINISHED_PHASES, HolderIdentity
from guards.kube.ports import Object
from guards.shared.durations import format_duration
from guards.shared.naming import lease_name
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row

_STALL_THRESHOLD = timedelta(minutes=5)
"""A run has stalled after this long without renewing its Lease. A step does so every 15 s, but its pod must start."""


def check_blocking_runs(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report the runs that have stalled, have never started, or are suspended."""
    active_runs = {}
    for run in facts.list_objects(WORKFLOW, facts.site.argo.namespace):
        if get_str(run, "status", "phase") not in FINISHED_PHASES:
            active_runs[get_str(run, "metadata", "name")] = run

    rows = []
    for cluster in facts.site.clusters:
        lease = facts.get(LEASE, cluster.namespace, lease_name(cluster.name))
        if not lease:
            continue
        if stall := _describe_stall(facts, lease, active_runs):
            rows.append(failure_row(stall))
    for name, run in active_runs.items():
        # A run has a phase once the controller has picked it up.
        if not get_str(run, "status", "phase") and facts.now - creation_time(run) > _STALL_THRESHOLD:
            message = f"{name}: has not started; the workflow controller may be down or at its parallelism limit"
            rows.append(warning_row(message))
    rows += [_suspension_row(run) for run in active_runs.values() if is_suspended(run)]

    yield from rows
    if not rows:
        yield good(f"{len(active_runs)} active" if active_runs else "none active")


def _suspension_row(run: Object) -> ResultRow:
    """Return a warning for a suspended run, or a failure if it was also stopped and so can never end."""
    namespace = get_label(run, "capi-rollout/namespace")
    cluster = get_label(run, "capi-rollout/cluster")
    cluster_flag = f"--cluster {namespace}/{cluster}"
    if get_str(run, "spec", "shutdown"):
        message = f"{describe_object(run)} was stopped, but cannot end while it is suspended in Argo"
        return failure_row(message, f"capi-rollout stop {cluster_flag}")
    message = f"{describe_object(run)} is suspended in Argo, so newer runs wait"
    return warning_row(message, f"capi-rollout explain {cluster_flag}")


def _describe_stall(facts: DoctorFacts, lease: Object, active_runs: dict[str, Object]) -> str | None:
    """Return a message if the run that holds the Cluster's Lease has stopped renewing it, else None.

    A finished run in this installation's own namespace is ignored, because the next run takes over its Lease.
    Finished runs in other namespaces are reported.
    """
    holder = HolderIdentity.parse(get_str(lease, "spec", "holderIdentity"))
    renewed_at = get_time(lease, "spec", "renewTime")
    if holder is None or renewed_at is None:
        return None
    if facts.now - renewed_at <= _STALL_THRESHOLD:
        return None

    run = active_runs.get(holder.workflow_name)
    # Only a run that has a step renews the Lease.
    if holder.namespace == facts.site.argo.namespace and (run is None or in_queue_since(run) or is_suspended(run)):
        return None

    time_since_renewal = format_duration(facts.now - renewed_at)
    run_name = f"{holder.namespace}/{holder.workflow_name}"
    return f"{run_name} holds {describe_object(lease)} and has not renewed it for {time_since_renewal}"
