"""Node Leases that a test renews. The management cluster stands in for the workload cluster."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ci.cluster.settings import API_PORT, NODE_IP
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from tests.system.cluster.gate.support.lab import CLUSTER, Lab

LEASES = "kube-node-lease"


def _in_lease_namespace(lab: Lab, *arguments: str) -> None:
    lab.management.kubectl("-n", LEASES, *arguments)


@contextmanager
def connected(lab: Lab) -> Iterator[dict[str, str]]:
    """Let runs read the Node Leases, renew each once, and yield the Node of each Machine."""
    nodes = {each["metadata"]["name"]: each["status"]["nodeRef"]["name"] for each in lab.seen.machines}
    try:
        _connect(lab)
        renew(lab, list(nodes.values()))
        yield nodes
    finally:
        _in_lease_namespace(lab, "delete", "role,rolebinding", lab.namespace, "--ignore-not-found")
        _in_lease_namespace(lab, "delete", "leases", "-l", f"lab={lab.namespace}")


def _connect(lab: Lab) -> None:
    lab.kubectl("create", "serviceaccount", "reader")
    _in_lease_namespace(lab, "create", "role", lab.namespace, "--verb=list", "--resource=leases")
    binding = f"--role={lab.namespace}", f"--serviceaccount={lab.namespace}:reader"
    _in_lease_namespace(lab, "create", "rolebinding", lab.namespace, *binding)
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
