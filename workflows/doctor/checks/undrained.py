"""Check that no application runs on a control-plane Node that is removed without a drain.

Sidero Labs' Talos provider removes control-plane machines without draining them. PodDisruptionBudgets do not protect
the applications on those Nodes, and a database's primary stops without a switchover.
"""

from collections.abc import Iterator

from workflows.doctor.checks.workloads import ENABLE_WORKLOADS_ADVICE
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, good, warning_row
from workflows.plan.undrained import DRAIN_HOOK_DOCS, ControlPlaneWorkloads
from workflows.site import Cluster, Site


def check_applications(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield a row for each cluster whose control plane has Sidero Labs' Talos provider."""
    if not facts.undrained_workloads:
        yield good("not needed: no control plane has Sidero Labs' Talos provider")
    for cluster in facts.site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        if name in facts.undrained_workloads:
            yield _check_cluster(facts.site, cluster, facts.undrained_workloads[name]).for_cluster(name)


def _check_cluster(site: Site, cluster: Cluster, undrained: ControlPlaneWorkloads) -> ResultRow:
    """Return the result for one cluster. If its pods could not be read, advise how to give runs access to them."""
    if not undrained.warning_message:
        return good("the control-plane Nodes are tainted, and run no application")
    if not undrained.read_error:
        return warning_row(undrained.warning_message, f"move the applications to workers,\nor follow {DRAIN_HOOK_DOCS}")

    # The pods could not be read.
    if not site.enforces(cluster):
        # No command would clear this warning, because `connect` grants no access to pods in watch mode.
        return good("not enabled: its pods are not read in watch mode")
    if not (site.preconditions.workloads or site.preconditions.local_volumes):  # either grants access to pods
        return warning_row(undrained.warning_message, ENABLE_WORKLOADS_ADVICE)
    return warning_row(undrained.warning_message, f"capi-rollout connect --cluster {cluster.namespace}/{cluster.name}")
