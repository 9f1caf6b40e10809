"""The example cluster's Cluster API objects, on a loopback API server."""

from tests.support.kube.served import CAPI, METAL, Objects
from tests.support.kube.wire import (
    cluster,
    control_plane,
    control_plane_machine,
    deployment,
    infrastructure_machine,
    machine,
    machine_set,
    talos_config,
)

CONFIGS = "bootstrap.cluster.x-k8s.io/v1alpha3/talosconfigs"
PLANES = "controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes"
NAMES = ("cp-1", "cp-2", "cp-3")


def homelab(version: str) -> Objects:
    """Return the objects of a converged cluster with three control-plane machines and three workers."""
    workers = [machine(version, f"w-{number}") for number in (1, 2, 3)]
    return {
        f"{CAPI}/{version}/clusters": [cluster(version)],
        f"{CAPI}/{version}/machines": [*(control_plane_machine(version, name) for name in NAMES), *workers],
        f"{CAPI}/{version}/machinesets": [machine_set(version)],
        f"{CAPI}/{version}/machinedeployments": [deployment(version)],
        PLANES: [control_plane()],
        CONFIGS: [talos_config(f"{name}-config") for name in NAMES],
        METAL: [infrastructure_machine(f"{name}-metal") for name in NAMES],
    }
