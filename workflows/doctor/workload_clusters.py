"""Read from each workload cluster what `doctor` checks, with the accounts that runs use. A thread reads one cluster."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import cache, partial

from guards.checks.credentials import SecretReader, make_secret_reader
from guards.checks.outcome import MAX_PARALLEL_CHECKS
from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.errors import KubeError
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from guards.workloads.reader import SessionFactory
from workflows.connect.volumes import VolumeSurvey, list_pool_keys, survey_volumes, volume_policy
from workflows.doctor.access import READ_ERRORS, ClusterAccess, review_cluster
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.node_tests import NodeTestSurvey, find_node_test, with_outcomes
from workflows.plan.undrained import ControlPlaneWorkloads, read_control_plane_workloads
from workflows.site import Cluster, Site
from workflows.site.cluster_parameters import drains_control_plane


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
    volumes: VolumeSurvey | str | None = None
    try:
        # The volumes come last, because they may take all the time of a session.
        with _one_session(sessions) as session:
            access = review_cluster(site, cluster, workload, session)
            node_test = find_node_test(session, is_enabled=bool(site.node_test_image_of(cluster)))
            if site.enforces(cluster) and site.preconditions.local_volumes:
                with session() as reader:
                    volumes = survey_volumes(reader, volume_policy(site, cluster), list_pool_keys(cluster))
    except READ_ERRORS as error:  # of the volumes; the other results include their errors
        volumes = str(error)

    undrained = None
    if site.adapter_of(cluster) is TALOS and not drains_control_plane(site, cluster):
        undrained = read_control_plane_workloads(client, workload, manages_itself=cluster is self_managed)
    return _WorkloadFacts(access, with_outcomes(node_test, sessions, client), volumes, undrained)


@contextmanager
def _one_session(sessions: SessionFactory) -> Iterator[SessionFactory]:
    """Yield a factory whose callers share a session. Each of them gets the error if it cannot be opened."""
    with ExitStack() as stack:
        open_once = cache(lambda: stack.enter_context(sessions()))
        yield lambda: nullcontext(open_once())
