"""Adapt the published manifests of Argo and the Cluster API providers for controllers that run as local processes.

Rendering a provider takes seconds, so the result is cached per version. Only the CA, which differs on every host, is
filled in at use.
"""

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterable
from typing import Any

import yaml

from ci.cluster.settings import BIN, CACHE, PKI, ClusterError

Object = dict[str, Any]

DROPPED = {"Deployment", "Service", "Certificate", "Issuer", "PriorityClass"}
"""Kinds that only make sense for controllers in pods behind cert-manager."""
WEBHOOKS = {"MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"}
NAMESPACED = {"ServiceAccount", "Role", "RoleBinding", "ConfigMap", "Secret"}
CA = "@CA-BUNDLE@"


def module_folder(module: str, version: str) -> str:
    """Return the folder of a Go module in the module cache, downloading it if needed.

    A cached module needs no network: Go would ask the checksum database again for one that a go.sum has verified.
    """
    command = ["go", "mod", "download", "-json", f"{module}@{version}"]
    for settings in ({"GOPROXY": "off", "GOSUMDB": "off"}, {}):
        done = subprocess.run(command, cwd="/", env=os.environ | settings, capture_output=True, text=True, check=False)
        if not done.returncode:
            return str(json.loads(done.stdout)["Dir"])
    raise ClusterError(f"{module}@{version}: {done.stderr.strip() or done.stdout.strip()}; does `go version` work?")


def kustomize(folder: str) -> list[Object]:
    """Build a kustomization and return its objects, with clusterctl's ${VAR:=default} filled in."""
    command = [str(BIN / "kubectl"), "kustomize", "--load-restrictor", "LoadRestrictionsNone", folder]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"kubectl kustomize {folder}: {done.stderr.strip()}")
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    return [each for each in yaml.load_all(with_defaults(done.stdout), Loader=loader) if each]


def with_defaults(text: str) -> str:
    return re.sub(r"\$\{[A-Za-z_][A-Za-z0-9_]*:?[=-]([^}]*)\}", lambda match: match.group(1), text)


def cached(name: str, make: Callable[[], Iterable[Object]]) -> list[Object]:
    """Return the cached objects for this name, calling `make` on first use. The name must include the version."""
    path = CACHE / "manifests" / f"{name}.json"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        draft = path.with_suffix(f".{os.getpid()}.draft")
        draft.write_text(json.dumps(list(make())))
        draft.rename(path)
    ca = subprocess.run(["base64", "-w0", PKI / "ca.crt"], capture_output=True, text=True, check=True).stdout
    objects: list[Object] = json.loads(path.read_text().replace(CA, ca))
    return objects


def as_list(objects: Iterable[Object]) -> str:
    """Serialize objects as one List document for kubectl."""
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": list(objects)})


def in_namespace(objects: Iterable[Object], namespace: str) -> Iterable[Object]:
    """Put namespaced objects, and the service accounts that bindings name, into a namespace."""
    for each in objects:
        if each["kind"] in NAMESPACED:
            each["metadata"]["namespace"] = namespace
        for subject in each.get("subjects") or []:
            if subject["kind"] == "ServiceAccount":
                subject.setdefault("namespace", namespace)
        yield each


def for_local_manager(objects: Iterable[Object], webhook_url: str) -> Iterable[Object]:
    """Adapt a provider's objects for a manager that runs as a process: drop the Deployment, and
    call webhooks by URL.
    """
    for each in objects:
        if each["kind"] in DROPPED:
            continue
        annotations = each["metadata"].get("annotations") or {}
        for key in [key for key in annotations if key.startswith("cert-manager.io/")]:
            del annotations[key]
        for client in webhook_clients(each):
            by_url(client, webhook_url)
        yield each


def webhook_clients(each: Object) -> Iterable[Object]:
    """Yield each webhook `clientConfig` of a webhook configuration or a CRD."""
    if each["kind"] in WEBHOOKS:
        yield from (hook["clientConfig"] for hook in each.get("webhooks") or [])
    if each["kind"] == "CustomResourceDefinition" and (hook := (each["spec"].get("conversion") or {}).get("webhook")):
        yield hook["clientConfig"]


def by_url(client: Object, url: str) -> None:
    service = client.pop("service", None)
    if service:
        client["url"] = url + service.get("path", "/")
        client["caBundle"] = CA
