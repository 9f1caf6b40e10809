"""Read from each workload cluster what `doctor` checks, with the accounts that runs use. A thread reads one cluster."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.checks.credentials import SecretReader, make_secret_reader
from guards.checks.outcome import MAX_PARALLEL_CHECKS, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.errors import KubeError
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from guards.workloads.reader import SessionFactory
from workflows.connect.volumes import VolumeSurvey, list_pool_keys, survey_volumes, volume_policy
from workflows.doctor.access import ClusterAccess, review_cluster
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.node_tests import NodeTestSurvey, survey_node_test
from workflows.plan.undrained import ControlPlaneWorkloads, read_control_plane_workloads
from workflows.site import Cluster, Site
from workflows.site.cluster_parameters import drains_control_plane

_READ_ERRORS = (KubeError, OSError, UnusableCredential, ValueError)


@dataclass(frozen=True, slots=True)
class _WorkloadFacts:
    access: ClusterAccess
    node_test: NodeTestSurvey
    volumes: VolumeSurvey | str | None  # text for a read error, and None if runs do not read the volumes
    undrained: ControlPlaneWorkloads | None  # None unless it has a Talos control plane that nothing drains


def with_workload_clusters(client: Client, facts: DoctorFacts) -> DoctorFacts:
    """Return the facts with those of the workload clusters. One failed read does not affect the others."""
    site = facts.site
    self_managed = None
    with suppress(KubeError):  # each cluster is then read with its stored kubeconfig
        self_managed = facts.self_managed_cluster()

    read = partial(_read_cluster, client, site, make_secret_reader(client, site.argo.namespace), self_managed)
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        names = [f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters]
        by_name = dict(zip(names, threads.map(read, site.clusters), strict=True))
    return replace(
        facts,
        cluster_access=tuple(each.access for each in by_name.values()),
        node_test_surveys={name: each.node_test for name, each in by_name.items()},
        volume_surveys={name: each.volumes for name, each in by_name.items() if each.volumes is not None},
        undrained_workloads={name: each.undrained for name, each in by_name.items() if each.undrained is not None},
    )


def _read_cluster(
    client: Client, site: Site, read_secret: SecretReader, self_managed: Cluster | None, cluster: Cluster
) -> _WorkloadFacts:
    workload = WorkloadCluster(cluster.namespace, cluster.name, read_secret)  # proves once that it is read-only
    sessions = partial(workload.session, KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS)
    access = review_cluster(site, cluster, workload)

    try:
        node_test = survey_node_test(sessions, client, is_enabled=bool(site.node_test_image_of(cluster)))
    except _READ_ERRORS as error:
        node_test = NodeTestSurvey(read_error=str(error))

    volumes = undrained = None
    if site.enforces(cluster) and site.preconditions.local_volumes:
        volumes = _survey_volumes(sessions, site, cluster)
    if site.adapter_of(cluster) is TALOS and not drains_control_plane(site, cluster):
        undrained = read_control_plane_workloads(client, workload, manages_itself=cluster is self_managed)
    return _WorkloadFacts(access, node_test, volumes, undrained)


def _survey_volumes(sessions: SessionFactory, site: Site, cluster: Cluster) -> VolumeSurvey | str:
    """Return the cluster's volumes that the config file does not account for, or the message of the read error."""
    try:
        with sessions() as reader:
            return survey_volumes(reader, volume_policy(site, cluster), list_pool_keys(cluster))
    except _READ_ERRORS as error:
        return str(error)
