"""Generate the API objects of a Cluster of any size: 3 control-plane machines, and workers in MachineDeployments."""

from typing import Any

from tests.support.kube import wire
from tests.support.kube.served import CAPI, METAL, Objects

CONTROL_PLANES = 3
MACHINES, SETS, DEPLOYMENTS = (
    f"{CAPI}/v1beta2/{plural}" for plural in ("machines", "machinesets", "machinedeployments")
)
BULK = [{"manager": name, "operation": "Update", "fieldsV1": {f"f:{key}": {} for key in range(60)}} for name in "ab"]
"""Filler managedFields that give the fake objects a realistic size. The code under test never reads them."""


def homelab(machines: int, deployments: int = 1) -> Objects:
    """Return the API objects of a healthy cluster with no pending rollout."""
    planes = [wire.control_plane_machine(name=f"cp-{number}") for number in range(CONTROL_PLANES)]
    workers = [worker(number, number % deployments) for number in range(machines - CONTROL_PLANES)]
    replicas = [len(workers[pool::deployments]) for pool in range(deployments)]
    names = [machine["metadata"]["name"] for machine in (*planes, *workers)]
    objects = {
        f"{CAPI}/v1beta2/clusters": [wire.cluster()],
        "controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes": [wire.control_plane()],
        MACHINES: [*planes, *workers],
        SETS: [owned(wire.machine_set(replicas=n), f"set-{pool}", f"md-{pool}") for pool, n in enumerate(replicas)],
        DEPLOYMENTS: [owned(wire.deployment(replicas=n), f"md-{pool}") for pool, n in enumerate(replicas)],
        "bootstrap.cluster.x-k8s.io/v1alpha3/talosconfigs": [wire.talos_config(f"{name}-config") for name in names],
        METAL: [wire.infrastructure_machine(f"{name}-metal") for name in names],
    }
    for items in objects.values():
        for item in items:
            item["metadata"]["managedFields"] = BULK
    return objects


def rolling(machines: int) -> Objects:
    """Return a cluster with a pending rollout: the last worker is in an old MachineSet and is not
    being replaced yet.
    """
    objects = homelab(machines)
    old = owned(wire.machine_set(replicas=1, template=wire.template("v1.34.0")), "set-old", "md-0")
    objects[SETS][0]["spec"]["replicas"] -= 1
    objects[SETS].append(old)
    owned(objects[MACHINES][-1], objects[MACHINES][-1]["metadata"]["name"], "set-old")
    return objects


def worker(number: int, pool: int) -> dict[str, Any]:
    return owned(wire.machine(name=f"w-{number}"), f"w-{number}", f"set-{pool}")


def owned(item: dict[str, Any], name: str, owner: str = "") -> dict[str, Any]:
    """Rename `item` in place, point its owner references to `owner`, and return it."""
    item["metadata"] |= {"name": name, "uid": f"uid-{name}"}
    for reference in item["metadata"].get("ownerReferences", []):
        reference |= {"name": owner, "uid": f"uid-{owner}"}
    return item
