"""Builders of Cluster API objects as the API server sends them, in v1beta1 and v1beta2, modelled on the CRDs."""

from typing import Any

CREATED = "2026-01-01T10:00:00Z"


def metadata(kind: str, name: str, **more: Any) -> dict[str, Any]:
    labels = {"cluster.x-k8s.io/cluster-name": "homelab"}
    base = {
        "name": name,
        "namespace": "default",
        "uid": f"uid-{name}",
        "resourceVersion": "10",
        "generation": 1,
        "creationTimestamp": CREATED,
        "labels": labels,
    }
    return {**base, **more}


def owned_by(kind: str, name: str) -> list[dict[str, Any]]:
    return [{"apiVersion": "x", "kind": kind, "name": name, "uid": f"uid-{name}", "controller": True}]


def conditions(**status: tuple[str, str]) -> list[dict[str, Any]]:
    return [
        {"type": kind, "status": value, "reason": reason, "message": "", "lastTransitionTime": CREATED}
        for kind, (value, reason) in status.items()
    ]


INFRASTRUCTURE, BOOTSTRAP = "infrastructure.cluster.x-k8s.io", "bootstrap.cluster.x-k8s.io"


def reference(api: str, group: str, kind: str, name: str) -> dict[str, str]:
    """Return an object reference: with `apiGroup` in v1beta2, or an ObjectReference with `apiVersion` before."""
    where = {"apiGroup": group} if api == "v1beta2" else {"apiVersion": f"{group}/v1alpha3", "namespace": "default"}
    return {**where, "kind": kind, "name": name}


HEALTHY = {
    "Ready": ("True", "Ready"),
    "NodeReady": ("True", "NodeReady"),
    "NodeHealthy": ("True", "NodeHealthy"),
    "Available": ("True", "Available"),
}


def machine(version: str = "v1beta2", name: str = "w-1", seen: Any = None, **more: Any) -> dict[str, Any]:
    new = conditions(**(HEALTHY if seen is None else seen))
    old = conditions(Ready=("True", ""), NodeHealthy=("True", ""))  # the legacy Ready condition ignores the Node
    if version == "v1beta2":
        status = {"conditions": new, "initialization": {"infrastructureProvisioned": True}}
        status["deprecated"] = {"v1beta1": {"conditions": old}}
    else:
        status = {"conditions": old, "v1beta2": {"conditions": new}, "infrastructureReady": True}
    return {
        "apiVersion": f"cluster.x-k8s.io/{version}",
        "kind": "Machine",
        "metadata": metadata("Machine", name, ownerReferences=owned_by("MachineSet", "set-1"), **more),
        "spec": {
            "clusterName": "homelab",
            "version": "v1.35.0",
            "bootstrap": {"configRef": reference(version, BOOTSTRAP, "TalosConfig", f"{name}-config")},
            "infrastructureRef": reference(version, INFRASTRUCTURE, "MetalMachine", f"{name}-metal"),
        },
        "status": {**status, "nodeRef": {"name": f"node-{name}"}, "observedGeneration": 1},
    }


def before_the_upgrade(wire: dict[str, Any]) -> dict[str, Any]:
    """Strip a Machine to its legacy conditions, as if no Cluster API 1.9 or newer had reconciled it."""
    wire["status"].pop("v1beta2", None)
    if "deprecated" in wire["status"]:
        del wire["status"]["conditions"]
    return wire


def template(version: str = "v1.35.0", config: str = "workers-1", api: str = "v1beta2") -> dict[str, Any]:
    return {
        "spec": {
            "clusterName": "homelab",
            "version": version,
            "bootstrap": {"configRef": reference(api, BOOTSTRAP, "TalosConfigTemplate", config)},
            "infrastructureRef": reference(api, INFRASTRUCTURE, "MetalMachineTemplate", "metal-1"),
        }
    }


def deployment(version: str = "v1beta2", **spec: Any) -> dict[str, Any]:
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    rollout = {"rollout": {"strategy": strategy}} if version == "v1beta2" else {"strategy": strategy}
    return {
        "apiVersion": f"cluster.x-k8s.io/{version}",
        "kind": "MachineDeployment",
        "metadata": metadata("MachineDeployment", "homelab-workers"),
        "spec": {"clusterName": "homelab", "replicas": 3, "template": template(api=version), **rollout, **spec},
        "status": {"replicas": 3},
    }


def machine_set(version: str = "v1beta2", name: str = "set-1", **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": f"cluster.x-k8s.io/{version}",
        "kind": "MachineSet",
        "metadata": metadata("MachineSet", name, ownerReferences=owned_by("MachineDeployment", "homelab-workers")),
        "spec": {"clusterName": "homelab", "replicas": 3, "template": template(api=version), **spec},
        "status": {"replicas": 3},
    }


def control_plane(version: str = "", **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "controlplane.cluster.x-k8s.io/v1alpha3",
        "kind": "TalosControlPlane",
        "metadata": metadata("TalosControlPlane", "homelab-cp"),
        "spec": {
            "replicas": 3,
            "version": "v1.35.0",
            "rolloutStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0}},
            "infrastructureTemplate": {
                "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha3",
                "kind": "MetalMachineTemplate",
                "name": "metal-1",
            },
            "controlPlaneConfig": {"controlplane": {"generateType": "controlplane", "configPatches": [{"op": "add"}]}},
            **spec,
        },
        "status": {"replicas": 3, "readyReplicas": 3, "ready": True},
    }


def cluster(version: str = "v1beta2") -> dict[str, Any]:
    group, kind = "controlplane.cluster.x-k8s.io", "TalosControlPlane"
    found = conditions(
        RemoteConnectionProbe=("True", "ProbeSucceeded"), ControlPlaneInitialized=("True", "Initialized")
    )
    status = {"conditions": found} if version == "v1beta2" else {"v1beta2": {"conditions": found}}
    return {
        "apiVersion": f"cluster.x-k8s.io/{version}",
        "kind": "Cluster",
        "metadata": metadata("Cluster", "homelab"),
        "spec": {"controlPlaneRef": reference(version, group, kind, "homelab-cp")},
        "status": status,
    }


def control_plane_machine(version: str = "v1beta2", name: str = "cp-1", **more: Any) -> dict[str, Any]:
    wire = machine(version, name, **more)
    wire["metadata"]["labels"]["cluster.x-k8s.io/control-plane"] = ""
    wire["metadata"]["ownerReferences"] = owned_by("TalosControlPlane", "homelab-cp")
    return wire


def infrastructure_machine(
    name: str, kind: str = "MetalMachine", version: str = "v1alpha3", template: str = "metal-1"
) -> dict[str, Any]:
    """Return an infrastructure machine that was cloned from a template of its kind."""
    origin = {
        "cluster.x-k8s.io/cloned-from-name": template,
        "cluster.x-k8s.io/cloned-from-groupkind": f"{kind}Template.{INFRASTRUCTURE}",
    }
    return {
        "apiVersion": f"{INFRASTRUCTURE}/{version}",
        "kind": kind,
        "metadata": metadata(kind, name, annotations=origin),
        "spec": {},
    }


def talos_config(name: str, **spec: Any) -> dict[str, Any]:
    """Return the TalosConfig that the Talos provider creates for a machine of the control plane built by
    `control_plane()`.
    """
    return {
        "apiVersion": f"{BOOTSTRAP}/v1alpha3",
        "kind": "TalosConfig",
        "metadata": metadata("TalosConfig", name),
        "spec": {**control_plane()["spec"]["controlPlaneConfig"]["controlplane"], **spec},
        "status": {"ready": True, "talosConfig": "SECRET-STATUS"},
    }
