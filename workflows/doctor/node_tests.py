"""Read the node test of each workload cluster with the account that runs use. `checks.node_tests` reports on it."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from guards.checks.outcome import MAX_PARALLEL_CHECKS
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.fields import get_str
from guards.kube.ports import Clock, Object
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.storage.volumes import NODE
from guards.workloads.node_tests import NodeTestReader, Outcomes
from guards.workloads.reader import KINDS, SessionFactory, WorkloadReader, read_node_state

MAX_NODES = 20  # each costs six requests


@dataclass(frozen=True, slots=True)
class NodeTestSurvey:
    daemon_set: Object | None = None
    ready_node_count: int = 0
    outcomes_by_node: Mapping[str, Outcomes] = field(default_factory=dict)
    """Of the newest Ready Nodes. Empty if the cluster is not to have the test."""
    read_error: str = ""


def survey_node_test(sessions: SessionFactory, clock: Clock, *, is_enabled: bool) -> NodeTestSurvey:
    """Read one cluster's node test. Where the test is off, only look for a leftover."""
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
