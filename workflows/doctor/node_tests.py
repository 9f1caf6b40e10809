"""Read the node test of each workload cluster with the account that runs use. `checks.node_tests` reports on it."""

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from guards.checks.outcome import MAX_PARALLEL_CHECKS, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.kube.fields import get_str
from guards.kube.ports import Clock, Object
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from guards.storage.volumes import NODE
from guards.workloads.node_tests import NodeTestReader, Outcomes
from guards.workloads.reader import KINDS, SessionFactory, WorkloadReader, read_node_state
from workflows.site import Cluster, Site

MAX_NODES = 20  # each costs six requests
WorkloadLookup = Callable[[str, str], WorkloadCluster]  # takes the namespace and the name of a Cluster


@dataclass(frozen=True, slots=True)
class NodeTestSurvey:
    daemon_set: Object | None = None
    ready_node_count: int = 0
    outcomes_by_node: Mapping[str, Outcomes] = field(default_factory=dict)
    """Of the newest Ready Nodes. Empty if the cluster is not to have the test."""
    read_error: str = ""


def survey_node_tests(client: Client, site: Site, workload_of: WorkloadLookup) -> dict[str, NodeTestSurvey]:
    """Return each cluster's survey by NAMESPACE/NAME. Where the test is off, it only looks for a leftover."""

    def survey(cluster: Cluster) -> NodeTestSurvey:
        workload = workload_of(cluster.namespace, cluster.name)
        sessions = partial(workload.session, KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS)
        try:
            return _read_survey(sessions, client, is_enabled=bool(site.node_test_image_of(cluster)))
        except (KubeError, OSError, UnusableCredential, ValueError) as error:
            return NodeTestSurvey(read_error=str(error))

    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        surveys = threads.map(survey, site.clusters)
    names = [f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters]
    return dict(zip(names, surveys, strict=True))


def _read_survey(sessions: SessionFactory, clock: Clock, *, is_enabled: bool) -> NodeTestSurvey:
    with sessions() as reader:
        daemon_sets = reader.list(KINDS["DaemonSet"], NAMESPACE, ANY_LABELS, dict)
        daemon_set = next((found for found in daemon_sets if get_str(found, "metadata", "name") == DAEMON_SET), None)
        if daemon_set is None or not is_enabled:
            return NodeTestSurvey(daemon_set)
        nodes = reader.list(NODE, CLUSTER_WIDE, "kubernetes.io/os=linux", read_node_state)

    ready = [node for node in nodes if node.is_ready]
    newest_first = sorted(ready, key=lambda node: (str(node.created_at), node.name), reverse=True)
    names = sorted(node.name for node in newest_first[:MAX_NODES])
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        outcomes = list(threads.map(partial(_read_node, sessions, clock), names))
    return NodeTestSurvey(daemon_set, len(newest_first), dict(zip(names, outcomes, strict=True)))


def _read_node(sessions: SessionFactory, clock: Clock, name: str) -> Outcomes:
    # A session has a time limit, which a kubelet that does not answer must not use up for the other Nodes.
    with sessions() as reader:
        return NodeTestReader(WorkloadReader(reader, clock.now() + clock.server_ahead())).read(name)
