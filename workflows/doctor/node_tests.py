"""Read the node test of each workload cluster with the account that runs use. `checks.node_tests` reports on it."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial

from guards.checks.outcome import MAX_PARALLEL_CHECKS
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.fields import get_str
from guards.kube.ports import Clock, Object
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.storage.volumes import NODE
from guards.workloads.node_tests import NodeTestReader, Outcomes
from guards.workloads.reader import KINDS, SessionFactory, WorkloadReader, read_node_state
from workflows.doctor.access import READ_ERRORS

MAX_NODES = 20  # each costs six requests


@dataclass(frozen=True, slots=True)
class NodeTestSurvey:
    daemon_set: Object | None = None
    ready_node_count: int = 0
    node_names: tuple[str, ...] = ()  # the newest Ready Nodes; none if the cluster is not to have the test
    outcomes_by_node: Mapping[str, Outcomes] = field(default_factory=dict)  # of those Nodes
    read_error: str = ""


def find_node_test(session: SessionFactory, *, is_enabled: bool) -> NodeTestSurvey:
    """Return a cluster's survey without its outcomes. Where the test is off, only look for a leftover."""
    try:
        with session() as reader:
            daemon_sets = reader.list(KINDS["DaemonSet"], NAMESPACE, ANY_LABELS, dict)
            daemon_set = next((each for each in daemon_sets if get_str(each, "metadata", "name") == DAEMON_SET), None)
            if daemon_set is None or not is_enabled:
                return NodeTestSurvey(daemon_set)
            nodes = reader.list(NODE, CLUSTER_WIDE, "kubernetes.io/os=linux", read_node_state)
    except READ_ERRORS as error:
        return NodeTestSurvey(read_error=str(error))

    ready = [node for node in nodes if node.is_ready]
    newest_first = sorted(ready, key=lambda node: (str(node.created_at), node.name), reverse=True)
    return NodeTestSurvey(daemon_set, len(ready), tuple(sorted(node.name for node in newest_first[:MAX_NODES])))


def with_outcomes(survey: NodeTestSurvey, sessions: SessionFactory, clock: Clock) -> NodeTestSurvey:
    try:
        with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
            outcomes = list(threads.map(partial(_read_node, sessions, clock), survey.node_names))
    except READ_ERRORS as error:
        return NodeTestSurvey(read_error=str(error))
    return replace(survey, outcomes_by_node=dict(zip(survey.node_names, outcomes, strict=True)))


def _read_node(sessions: SessionFactory, clock: Clock, name: str) -> Outcomes:
    # A session has a time limit, which a kubelet that does not answer must not use up for the other Nodes.
    with sessions() as reader:
        return NodeTestReader(WorkloadReader(reader, clock.now() + clock.server_ahead())).read(name)
