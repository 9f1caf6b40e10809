"""The Nodes of a cluster that manages itself."""

from typing import Any

ROLE = "node-role.kubernetes.io/control-plane"
HOSTNAME = "kubernetes.io/hostname"
TAINT = {"key": ROLE, "effect": "NoSchedule"}


def control_plane_node(number: int, **spec: object) -> dict[str, Any]:
    name = f"cp-{number}"
    owner = {"cluster.x-k8s.io/cluster-name": "homelab", "cluster.x-k8s.io/cluster-namespace": "default"}
    addresses = [{"address": address} for address in (f"192.0.2.{number}", f"2001:db8::{number}", name)]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {ROLE: "", HOSTNAME: name}, "annotations": owner},
        "spec": spec,
        "status": {"conditions": [{"type": "Ready", "status": "True"}], "addresses": addresses},
    }


def worker_node(number: int) -> dict[str, Any]:
    node = control_plane_node(number)
    node["metadata"] |= {"name": f"worker-{number}", "labels": {}}
    return node
