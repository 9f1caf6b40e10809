"""Check that no run keeps its cluster's next run from starting."""

from collections.abc import Iterator
from datetime import timedelta

from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.queue import waiting_since
from guards.kube.argo.run_status import is_suspended
from guards.kube.fields import created, describe, instant, label, text
from guards.kube.lease.holder import FINISHED, Holder
from guards.kube.ports import Object
from guards.shared.durations import format_duration
from guards.shared.naming import lease_name
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Row, bad, good, unknown

STALLED_AFTER = timedelta(minutes=5)
"""Time without a Lease renewal after which a run counts as stalled.

A step renews it every 15 s, but a pod must start between two steps.
"""

NOT_STARTED = "has not started; the workflow controller may be down or at its parallelism limit"


def blocking(facts: Facts) -> Iterator[Row]:
    """Report the runs that have stalled, have never started, or are suspended."""
    namespace = facts.site.argo.namespace
    open_runs = {}
    for run in facts.all(WORKFLOW, namespace):
        if text(run, "status", "phase") not in FINISHED:
            open_runs[text(run, "metadata", "name")] = run

    rows = []
    for cluster in facts.site.clusters:
        lease = facts.get(LEASE, cluster.namespace, lease_name(cluster.name))
        if lease and (stall := _describe_stall(facts, lease, namespace, open_runs)):
            rows.append(bad(stall))
    for name, run in open_runs.items():
        if _is_late_to_start(facts, run):
            rows.append(unknown(f"{name}: {NOT_STARTED}"))
    rows += [_suspension_row(run) for run in open_runs.values() if is_suspended(run)]

    yield from rows
    if not rows:
        yield good(f"{len(open_runs)} active" if open_runs else "none active")


def _suspension_row(run: Object) -> Row:
    """Return a warning for a suspended run, or a failure if it was also stopped and so can never end."""
    cluster_flag = f"--cluster {label(run, 'capi-rollout/namespace')}/{label(run, 'capi-rollout/cluster')}"
    if text(run, "spec", "shutdown"):
        message = f"{describe(run)} was stopped, but cannot end while it is suspended in Argo"
        return bad(message, f"capi-rollout stop {cluster_flag}")
    return unknown(f"{describe(run)} is suspended in Argo, so newer runs wait", f"capi-rollout explain {cluster_flag}")


def _is_late_to_start(facts: Facts, run: Object) -> bool:
    return not text(run, "status", "phase") and facts.now - created(run) > STALLED_AFTER


def _describe_stall(facts: Facts, lease: Object, namespace: str, open_runs: dict[str, Object]) -> str | None:
    """Return a message if the run that holds the Cluster's Lease has stopped renewing it, else None.

    A finished run in this installation's own `namespace` is ignored, because the next run takes over its Lease.
    Finished runs in other namespaces are reported.
    """
    holder = Holder.parse(text(lease, "spec", "holderIdentity"))
    renewed_at = instant(lease, "spec", "renewTime")
    if holder is None or renewed_at is None or facts.now - renewed_at <= STALLED_AFTER:
        return None

    run = open_runs.get(holder.workflow)
    if holder.namespace == namespace and (run is None or waiting_since(run) or is_suspended(run)):
        return None  # a finished, queued or suspended run has no step that would renew the Lease

    time_since_renewal = format_duration(facts.now - renewed_at)
    run_name = f"{holder.namespace}/{holder.workflow}"
    return f"{run_name} holds {describe(lease)} and has not renewed it for {time_since_renewal}"
