"""Read what runs on the control-plane Nodes of each cluster whose provider does not drain them.

This concerns Sidero Labs' Talos provider. `checks.undrained` turns the results into warnings.
"""

from concurrent.futures import ThreadPoolExecutor

from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.errors import KubeError
from workflows.doctor.facts import DoctorFacts
from workflows.live.checks import MAX_PARALLEL_CHECKS, make_secret_reader
from workflows.plan.undrained import ControlPlaneWorkloads, read_control_plane_workloads
from workflows.site import Cluster


def survey_control_planes(client: Client, facts: DoctorFacts) -> dict[str, ControlPlaneWorkloads]:
    """Return what runs on each control plane that has Sidero Labs' Talos provider, by the Cluster's NAMESPACE/NAME."""
    site = facts.site
    secrets = make_secret_reader(client, site.argo.namespace)
    try:
        self_managed = facts.self_managed_cluster()
    except KubeError:
        self_managed = None  # each cluster is then read with its stored kubeconfig

    def survey(cluster: Cluster) -> ControlPlaneWorkloads:
        workload = WorkloadCluster(cluster.namespace, cluster.name, secrets)
        return read_control_plane_workloads(client, workload, manages_itself=cluster is self_managed)

    clusters = [cluster for cluster in site.clusters if site.adapter_of(cluster) is TALOS]
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        results = threads.map(survey, clusters)
    return {f"{cluster.namespace}/{cluster.name}": result for cluster, result in zip(clusters, results, strict=True)}
