"""Render the release manifests of Argo and the Cluster API providers from their Go modules.

cert-manager's programs are not published as modules. It is replaced by its two CRDs, which are all that clusterctl
checks, and by self-signed certificates.
"""

import base64
import shutil
from collections.abc import Iterable
from pathlib import Path

import yaml

from ci.cluster import argo, capi, render
from ci.cluster.kind import docker, pulled
from ci.cluster.render import Object
from ci.cluster.settings import pins

TYPES = {
    "bootstrap": "BootstrapProvider",
    "control-plane": "ControlPlaneProvider",
    "infrastructure": "InfrastructureProvider",
}
IMAGE_NAMES = {"core": "cluster-api-controller", "kcp": "kubeadm-control-plane-controller"}
"""The published names by which `install` and `doctor` recognize the controllers of a kubeadm cluster."""
PATIENT_ELECTION = [
    "--leader-elect-lease-duration=30s",
    "--leader-elect-renew-deadline=25s",
    "--leader-elect-retry-period=4s",
]
"""About twice the defaults, because all nodes share a few cores. The Talos providers lack these flags."""


def image_of(provider: capi.Provider) -> str:
    return f"localhost/{IMAGE_NAMES.get(provider.name, provider.binary)}:{pins()[provider.pin]}"


def argo_manifest(folder: Path) -> Path:
    """Write Argo Workflows' install.yaml as its Makefile does, but with a controller requeue time of 2 s instead of 10
    s.
    """
    objects = argo.manifests("cluster-install")
    controller = only("Deployment", (each for each in objects if each["metadata"]["name"] == "workflow-controller"))
    controller["spec"]["template"]["spec"]["containers"][0]["env"].append(
        {"name": "DEFAULT_REQUEUE_TIME", "value": "2s"}
    )
    path = write(folder / "install.yaml", objects)
    path.write_text(path.read_text().replace(":latest", f":{pins()['ARGO_WF_VERSION']}"))
    return path


def clusterctl_config(folder: Path, *, leader_election: bool = False) -> Path:
    """Write a local repository for each provider and a clusterctl config that lists them. Return the config's path."""
    kinds = write(folder / "cert-manager/v1.0.0/cert-manager.yaml", map(definition, ("Issuer", "Certificate")))
    config = {
        "providers": [repository(provider, folder, leader_election=leader_election) for provider in capi.PROVIDERS],
        "cert-manager": {"url": str(kinds), "version": kinds.parent.name},
        "CLUSTERCTL_DISABLE_VERSIONCHECK": "true",
    }
    return write(folder / "clusterctl.yaml", [config])


def repository(provider: capi.Provider, folder: Path, *, leader_election: bool) -> Object:
    """Write one provider's LABEL/VERSION/ folder and return its entry for the clusterctl config."""
    version = pins()[provider.pin]
    objects = provider.published()
    manager = only("Deployment", objects)
    container = manager["spec"]["template"]["spec"]["containers"][0]
    container |= {"image": image_of(provider), "imagePullPolicy": "Never"}
    if not leader_election:
        # Host load must not restart a manager: one of them holds the in-memory machines.
        container["args"] = [flag for flag in container["args"] if "leader-elect" not in flag]
    elif provider.pin == "CAPI_VERSION":
        container["args"] += PATIENT_ELECTION
    container.pop("livenessProbe", None)
    if provider.name == "dev":  # it saves images in /tmp, which our image lacks
        container["volumeMounts"].append({"name": "tmp", "mountPath": "/tmp"})  # noqa: S108  inside the container
        manager["spec"]["template"]["spec"]["volumes"].append({"name": "tmp", "emptyDir": {}})
    label = manager["metadata"]["labels"][pulled.LABEL]
    components = write(folder / label / version / "components.yaml", certified(objects, folder))
    module = Path(render.module_folder(provider.module.removesuffix("/test"), version))
    shutil.copyfile(next(module.rglob("metadata.yaml")), components.with_name("metadata.yaml"))
    kind, _, name = label.rpartition("-")
    return {"name": name if kind in TYPES else label, "type": TYPES.get(kind, "CoreProvider"), "url": str(components)}


def certified(objects: list[Object], folder: Path) -> list[Object]:
    """Return the objects plus what cert-manager would add: the Certificate's Secret, and each webhook's caBundle."""
    asked = only("Certificate", objects)
    data = self_signed(asked["spec"]["dnsNames"][0], folder)
    for client in (client for each in objects for client in render.webhook_clients(each)):
        client["caBundle"] = data["tls.crt"]
    metadata = {"name": asked["spec"]["secretName"], "namespace": asked["metadata"]["namespace"]}
    return [*objects, {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}]


def self_signed(host: str, folder: Path) -> dict[str, str]:
    """Return a new self-signed certificate and key for the host, as the data of a TLS Secret."""
    key, certificate = folder / "tls.key", folder / "tls.crt"
    request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=webhook -addext subjectAltName=DNS:{host}"
    docker.shows(*request.split(), "-keyout", str(key), "-out", str(certificate))
    return {path.name: base64.b64encode(path.read_bytes()).decode() for path in (key, certificate)}


def definition(kind: str) -> Object:
    """Return a stub CRD for a cert-manager kind that accepts any field."""
    plural = f"{kind.lower()}s"
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.cert-manager.io"},
        "spec": {
            "group": "cert-manager.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": anything}],
        },
    }


def only(kind: str, objects: Iterable[Object]) -> Object:
    (found,) = (each for each in objects if each["kind"] == kind)
    return found


def write(path: Path, documents: Iterable[Object]) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(yaml.dump_all(documents, Dumper=getattr(yaml, "CSafeDumper", yaml.SafeDumper)))
    return path
