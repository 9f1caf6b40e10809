"""A Talos cluster at any API version of the providers' kinds."""

from tests.support.verify.trees import SETTINGS

INFRA = "infrastructure.cluster.x-k8s.io"
BOOTSTRAP = "bootstrap.cluster.x-k8s.io"
CONTROL_PLANE = "controlplane.cluster.x-k8s.io"
CAPI = "cluster.x-k8s.io/v1beta2"
CONFIG = "generateType: controlplane, talosVersion: v1.13"
SHARED = f"rolloutStrategy: {{rollingUpdate: {{maxSurge: 0}}}}, controlPlaneConfig: {{controlplane: {{{CONFIG}}}}}"
STRATEGY = "rollout: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}"
MACHINES = "kind: MetalMachineTemplate, name: metal"


def item(api: str, kind: str, name: str, spec: str) -> str:
    wave = 2 if kind.endswith("ControlPlane") else int(kind == "MachineDeployment")
    metadata = f"name: {name}, namespace: default, annotations: {{argocd.argoproj.io/sync-wave: '{wave}'}}"
    return f"---\napiVersion: {api}\nkind: {kind}\nmetadata: {{{metadata}}}\nspec: {{{spec}}}\n"


def _templates(version: str) -> str:
    config = "template: {spec: {generateType: worker, talosVersion: v1.13}}"
    machines = (
        item(f"{INFRA}/v1alpha3", kind, name, "template: {spec: {}}")
        for kind in ("MetalMachineTemplate", "OtherMachineTemplate")
        for name in ("metal", "metal-2")
    )
    return "".join(machines) + item(f"{BOOTSTRAP}/{version}", "TalosConfigTemplate", "workers", config)


def pools(version: str) -> str:
    """Return a Cluster with a TalosControlPlane and a MachineDeployment."""
    reference = f"machineTemplate: {{spec: {{infrastructureRef: {{apiGroup: {INFRA}, {MACHINES}}}}}}}"
    if version == "v1alpha3":
        reference = f"infrastructureTemplate: {{apiVersion: {INFRA}/v1alpha3, {MACHINES}}}"
    machine = (
        "clusterName: lab, version: v1.35.0, "
        f"infrastructureRef: {{name: metal, kind: MetalMachineTemplate, apiGroup: {INFRA}}}, "
        f"bootstrap: {{configRef: {{apiGroup: {BOOTSTRAP}, kind: TalosConfigTemplate, name: workers}}}}"
    )
    cluster = f"controlPlaneRef: {{apiGroup: {CONTROL_PLANE}, kind: TalosControlPlane, name: cp}}"
    workers = f"clusterName: lab, replicas: 2, {STRATEGY}, template: {{spec: {{{machine}}}}}"
    control_plane = f"replicas: 3, version: v1.35.1, {SHARED}, {reference}"
    return (
        _templates(version)
        + item(CAPI, "Cluster", "lab", cluster)
        + item(CAPI, "MachineDeployment", "workers", workers)
        + item(f"{CONTROL_PLANE}/{version}", "TalosControlPlane", "cp", control_plane)
    )


def topology(version: str) -> str:
    """Return a Cluster with a ClusterClass and a TalosControlPlaneTemplate."""
    machines = f"{{templateRef: {{apiVersion: {INFRA}/v1alpha3, {MACHINES}}}}}"
    config = f"{{templateRef: {{apiVersion: {BOOTSTRAP}/{version}, kind: TalosConfigTemplate, name: workers}}}}"
    template = f"templateRef: {{apiVersion: {CONTROL_PLANE}/{version}, kind: TalosControlPlaneTemplate, name: cp}}"
    small = f"class: small, bootstrap: {config}, infrastructure: {machines}, {STRATEGY}"
    cluster_class = (
        f"controlPlane: {{{template}, machineInfrastructure: {machines}}}, "
        f"workers: {{machineDeployments: [{{{small}}}]}}"
    )
    workers = "workers: {machineDeployments: [{name: one, class: small, replicas: 2}]}"
    cluster = f"topology: {{classRef: {{name: metal}}, version: v1.35.1, controlPlane: {{replicas: 3}}, {workers}}}"
    return (
        _templates(version)
        + item(f"{CONTROL_PLANE}/{version}", "TalosControlPlaneTemplate", "cp", f"template: {{spec: {{{SHARED}}}}}")
        + item(CAPI, "ClusterClass", "metal", cluster_class)
        + item(CAPI, "Cluster", "lab", cluster)
    )


def edited(text: str, old: str, new: str) -> str:
    assert old in text, old
    return text.replace(old, new)


def site(text: str, provider: str = "") -> dict[str, str]:
    """Return a repository with these manifests, and with a config file if it names a provider."""
    config = f"controlPlaneProvider: {provider}\nclusters: [{{name: lab}}]\n"
    return {"lab/all.yaml": text} | SETTINGS | ({"rollout.yaml": config} if provider else {})
