"""The manifests from which the random repositories are made."""

from typing import Any

CAPI, CP, BOOT, INFRA = (f"{each}cluster.x-k8s.io" for each in ("", "controlplane.", "bootstrap.", "infrastructure."))
VERSION = "v1.34.3"
URL = "https://git.example.org/lab.git"
SOURCE = {"kind": "GitRepository", "name": "flux-system"}
Manifest = dict[str, Any]


def item(api: str, kind: str, name: str, **fields: Any) -> Manifest:
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name, "namespace": "default"}, **fields}


def cluster(name: str, version: str = VERSION, replicas: object = 3, domain: str = "example.org") -> list[Manifest]:
    """Return a Metal3 cluster: its Cluster, two templates, control plane and workers."""

    def ref(group: str, kind: str) -> Manifest:
        return {"apiGroup": group, "kind": kind, "name": name}

    def rolling(**more: int) -> Manifest:
        return {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, **more}}}

    image = {"url": "http://images.example.org/a.raw", "checksum": "http://images.example.org/a.sum"}
    config = {
        "clusterConfiguration": {"apiServer": {"certSANs": [f"api.{domain}"]}},
        "files": [{"path": "/etc/audit", "contentFrom": {"secret": {"name": "audit", "key": "audit.conf"}}}],
    }
    control_plane = {"replicas": 3, "version": version, "rollout": rolling(), "kubeadmConfigSpec": config}
    control_plane["machineTemplate"] = {"spec": {"infrastructureRef": ref(INFRA, "Metal3MachineTemplate")}}
    worker = {"clusterName": name, "version": version, "infrastructureRef": ref(INFRA, "Metal3MachineTemplate")}
    worker["bootstrap"] = {"configRef": ref(BOOT, "KubeadmConfigTemplate")}
    workers = {
        "clusterName": name,
        "replicas": replicas,
        "rollout": rolling(maxUnavailable=1),
        "template": {"spec": worker},
    }
    return [
        item(f"{CAPI}/v1beta2", "Cluster", name, spec={"controlPlaneRef": ref(CP, "KubeadmControlPlane")}),
        item(f"{INFRA}/v1beta1", "Metal3MachineTemplate", name, spec={"template": {"spec": {"image": image}}}),
        item(
            f"{BOOT}/v1beta2",
            "KubeadmConfigTemplate",
            name,
            spec={"template": {"spec": {"preKubeadmCommands": ["date"]}}},
        ),
        item(f"{CP}/v1beta2", "KubeadmControlPlane", name, spec=control_plane),
        item(f"{CAPI}/v1beta2", "MachineDeployment", name, spec=workers),
    ]


def host(number: int, address: str = "10.0.0.1") -> Manifest:
    spec = {"online": True, "description": "rack 1", "bmc": {"address": f"ipmi://{address}:{623 + number}"}}
    return item("metal3.io/v1alpha1", "BareMetalHost", f"host-{number}", spec=spec)


def deployment(name: str, image: str = "web:1.0.0") -> Manifest:
    pod = {"containers": [{"name": name, "image": image, "envFrom": [{"configMapRef": {"name": name}}]}]}
    return item("apps/v1", "Deployment", name, spec={"replicas": 2, "template": {"spec": pod}})


def config_map(name: str, **data: str) -> Manifest:
    return item("v1", "ConfigMap", name, data=data)


def encrypted(name: str, **data: str) -> Manifest:
    """Return a Secret that looks like one of SOPS. `reference.decrypted` reads it."""
    values = {key: f"ENC[AES256_GCM,data:{value[::-1]},type:str]" for key, value in data.items()}
    return item("v1", "Secret", name, stringData=values, sops={"version": "3.9.0"})


def flux(name: str, path: str, **spec: Any) -> Manifest:
    spec = {"interval": "10m", "path": f"./{path}", "prune": True, "sourceRef": SOURCE, **spec}
    return item("kustomize.toolkit.fluxcd.io/v1", "Kustomization", name, spec=spec)


def release(name: str, chart: Manifest, **spec: Any) -> Manifest:
    return item(
        "helm.toolkit.fluxcd.io/v2", "HelmRelease", name, spec={"interval": "5m", "chart": {"spec": chart}, **spec}
    )


def application(name: str, *sources: Manifest) -> Manifest:
    spec = {"destination": {"namespace": "default"}, "syncPolicy": {"automated": {"prune": True}}}
    return item(
        "argoproj.io/v1alpha1",
        "Application",
        name,
        spec=spec | {"sources": [{"repoURL": URL} | each for each in sources]},
    )


def names(kind: str, of: str, path: str) -> Manifest:
    """Return a configuration with which kustomize rewrites references to a generated object."""
    return {"nameReference": [{"kind": kind, "version": "v1", "fieldSpecs": [{"kind": of, "path": path}]}]}
