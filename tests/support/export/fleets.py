"""Generate rollout.yaml configs with any number of clusters, each with its own settings."""

from typing import Any

METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
CEPH = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "object.status.phase == 'Ready'"}
PROVIDERS = ("talos", "kubeadm", "talos-community")


def fleet(count: int, *, spread: bool, width: int = 12, pools: bool = False) -> dict[str, Any]:
    """Return a config with `count` clusters whose names have `width` characters.

    `spread` gives each cluster its own namespace. `pools` gives each a Talos overlay instead of mixing providers.
    """
    clusters = [_cluster(number, spread, width, pools) for number in range(count)]
    defaults = {"version": "v1.36.1", "talosVersion": "v1.13", "strategicPatches": [{"machine": {"env": {"A": "b"}}}]}
    return {
        "image": {"name": "registry.test/guards", "tag": "1"},
        "enforce": True,
        "backstop": True,
        "monitoring": True,
        "remediation": {"enabled": True},
        "clusters": clusters,
    } | ({"defaults": defaults} if pools else {})


def _cluster(number: int, spread: bool, width: int, pools: bool) -> dict[str, Any]:
    name = f"c{number:0{width - 1}}"
    cluster = {
        "name": name,
        "namespace": f"n{number * spread:0{width - 1}}",
        "infrastructure": dict(METAL),
        "parameters": {"workersTimeout": f"{60 + number}m"},
        "notify": {"receiver": "slack", "secret": f"team-{number}"},
        "checks": [{"name": "storage", "objects": CEPH | {"namespace": "rook", "name": f"ceph-{number}"}}],
    }
    if not pools:
        return cluster | {"controlPlaneProvider": PROVIDERS[number % 3], "workerOrder": [f"web-{number}", "db"]}
    return cluster | {
        "overlay": name,
        "controlPlane": {"name": f"{name}-cp", "replicas": 3, "machineTemplate": "control-plane"},
        "workers": [{"name": f"{name}-workers", "replicas": 4, "machineTemplate": "workers"}],
    }
