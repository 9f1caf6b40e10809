"""The requests depend on the pods of one Node, and not on the size of the cluster."""

from guards.workloads.baseline import read_node_baseline
from guards.workloads.node_tests import NodeTestReader
from guards.workloads.node_verdicts import survey_nodes
from guards.workloads.reader import WorkloadReader, require_access
from tests.guards.workloads.test_node_tests import node_with_lease
from tests.support.applications import AFTER, BEFORE, OLD, OTHER, app, up
from tests.support.workloads import Listing, node


class RecordedListing(Listing):
    def __init__(self, objects):
        super().__init__(objects)
        self.requests = []

    def list(self, kind, namespace, labels, read):
        self.requests.append((kind.name, namespace, kind.field_selector, labels))
        return super().list(kind, namespace, labels, read)


def baseline_requests(objects):
    client = RecordedListing([node(OLD), *objects])
    read_node_baseline(WorkloadReader(client, BEFORE), OLD)
    return client.requests


def test_single_replica_costs_one_request_for_its_controller():
    assert baseline_requests(app("Deployment", up(OLD))) == [
        ("Node", "", f"metadata.name={OLD}", ""),
        ("CSINode", "", f"metadata.name={OLD}", ""),
        ("ResourceSlice", "", f"spec.nodeName={OLD}", ""),
        ("Pod", "", f"spec.nodeName={OLD}", ""),
        ("Deployment", "shop", "metadata.name=web", ""),
    ]


def test_further_replicas_are_listed_by_their_labels():
    deployment, *pods = app("Deployment", up(OLD), up(OTHER))
    deployment["spec"]["selector"]["matchLabels"]["tier"] = "front"
    for pod in pods:
        pod["metadata"]["labels"]["tier"] = "front"
    assert baseline_requests([deployment, *pods])[-1] == ("Pod", "shop", "", "app=web,tier=front")


def test_access_is_tried_for_every_kind_in_all_namespaces():
    client = RecordedListing([])
    require_access(client)
    kinds = ["Node", "Pod", "PersistentVolumeClaim", "PersistentVolume", "DaemonSet", "Deployment", "StatefulSet"]
    kinds += ["CSINode", "ResourceSlice", "ResourceClaim"]
    assert client.requests == [(kind, "", "metadata.name=capi-rollout-drill", "") for kind in kinds]


def node_test_requests(read):
    client = RecordedListing([item for name in (OLD, OTHER) for item in node_with_lease(name)])
    read(WorkloadReader(client, AFTER))
    return sorted((kind, field_selector) for kind, _, field_selector, _ in client.requests if kind in ("Lease", "Pod"))


def test_node_test_of_one_node_asks_only_for_its_lease_and_its_pods():
    requests = node_test_requests(lambda view: NodeTestReader(view).read(OLD))
    assert requests == [("Lease", f"metadata.name={OLD}"), ("Pod", f"spec.nodeName={OLD}")]


def test_survey_lists_the_leases_and_the_node_tests_pods_once():
    assert node_test_requests(lambda view: survey_nodes(view, ())) == [("Lease", ""), ("Pod", "")]
