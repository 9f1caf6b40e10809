"""A step pod reads real Leases through the mounted Secret. The management cluster stands in for a workload one."""

import json
import time

import pytest

from ci.cluster.settings import API_PORT, NODE_IP
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab

pytestmark = pytest.mark.cluster("capi")
LEASES = "kube-node-lease"


def in_lease_namespace(lab: Lab, *arguments: str) -> None:
    lab.management.kubectl("-n", LEASES, *arguments)


def connect(lab: Lab) -> None:
    lab.kubectl("create", "serviceaccount", "reader")
    in_lease_namespace(lab, "create", "role", lab.namespace, "--verb=list", "--resource=leases")
    binding = f"--role={lab.namespace}", f"--serviceaccount={lab.namespace}:reader"
    in_lease_namespace(lab, "create", "rolebinding", lab.namespace, *binding)
    own = json.loads(lab.kubectl("config", "view", "--flatten", "--minify", "-o", "json"))
    own["clusters"][0]["cluster"]["server"] = f"https://{NODE_IP}:{API_PORT}"
    own["users"][0]["user"] = {"token": lab.kubectl("create", "token", "reader").strip()}
    data = {f"{lab.namespace}.{CLUSTER}": json.dumps(own), connected_marker_key(lab.namespace, CLUSTER): "true"}
    head = {"name": KUBECONFIGS_SECRET, "namespace": lab.namespace}
    lab.management.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": head, "stringData": data}))


def renew(lab: Lab, nodes: list[str]) -> None:
    """Renew the Leases as kubelets whose clocks are decades ahead."""
    spec = {"leaseDurationSeconds": 40, "renewTime": time.strftime("2099-01-01T%H:%M:%S.000000Z")}
    heads = ({"name": node, "namespace": LEASES, "labels": {"lab": lab.namespace}} for node in nodes)
    items = [{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": h, "spec": spec} for h in heads]
    lab.management.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


@pytest.mark.deep
def test_a_ready_node_whose_lease_is_not_renewed_holds_the_permit_until_it_is(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1})
    nodes = {each["metadata"]["name"]: each["status"]["nodeRef"]["name"] for each in lab.seen.machines}
    (machine,) = lab.machines(CP)
    stale = f"Node {nodes[machine]} of Machine {machine} has stopped renewing its Lease"
    try:
        connect(lab)
        renew(lab, list(nodes.values()))
        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.reported(run, stale)
        assert lab.seen.grants == []
        lab.until(run, "a permit", lambda: renew(lab, list(nodes.values())) or lab.seen.grants, every=3)
        lab.argo("stop", run)
    finally:
        in_lease_namespace(lab, "delete", "role,rolebinding", lab.namespace, "--ignore-not-found")
        in_lease_namespace(lab, "delete", "leases", "-l", f"lab={lab.namespace}")
