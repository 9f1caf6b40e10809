"""The requests depend on the pods of one Node, and not on the size of the cluster."""

from guards.workloads.baseline import read_node_baseline
from guards.workloads.reader import WorkloadReader, require_access
from tests.support.applications import BEFORE, OLD, OTHER, app, up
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
    assert client.requests == [(kind, "", "metadata.name=capi-rollout-drill", "") for kind in kinds]
