"""Cluster API objects in the states that the exported health checks judge."""

import json
from pathlib import Path

from tests.support.export.lua import Object

RECORDED = json.loads((Path(__file__).parents[2] / "guards/kube/recorded/talos.json").read_text())
DEPLOYMENTS = "cluster.x-k8s.io/v1beta2/machinedeployments"
CONTROL_PLANES = "controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes"


def at(moment: str, path: str, namespace: str = "default") -> Object:
    """Return a copy of the only object of a kind at one moment of the recorded rollout. Its Cluster is `homelab`."""
    (key,) = RECORDED["moments"][moment]["seen"][path]
    item: Object = json.loads(json.dumps(RECORDED["objects"][path][key]))
    item["metadata"]["namespace"] = namespace
    return item


BUILT_IN: list[tuple[Object, str]] = [
    ({"status": {}}, "Progressing"),
    ({"status": {"phase": "ScalingUp"}}, "Progressing"),
    ({"status": {"phase": "ScalingDown"}}, "Progressing"),
    ({"status": {"phase": "Unknown"}}, "Progressing"),
    ({"status": {"phase": "Running"}}, "Healthy"),
    ({"status": {"phase": "Failed"}}, "Degraded"),
    ({"status": {"phase": "Running"}, "spec": {"paused": True}}, "Suspended"),
]
"""Fields of a MachineDeployment, and the status that Argo CD's own check gives it."""


CONTROL_PLANE = {
    "created": ("Progressing", "Resized: Scaling up control plane to 3 replicas (actual 2)"),
    "workers-gone": ("Healthy", ""),
    "control-plane-deleting": ("Progressing", "MachinesSpecUpToDate: Rolling 3 replicas with outdated spec"),
    "control-plane-new-machine": ("Progressing", "MachinesSpecUpToDate: Rolling 2 replicas with outdated spec"),
    "control-plane-rolled": ("Progressing", "Ready: WaitingForStartupTimeout"),
}
