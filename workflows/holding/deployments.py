"""Read a controller's release, flags and ServiceAccount from its Deployment."""

import re
from dataclasses import dataclass

from guards.kube.access import Kind
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import Malformed
from guards.kube.fields import describe, items, text, texts
from guards.kube.ports import Object

SERVICE_ACCOUNT = Kind("ServiceAccount", "", "serviceaccounts", ("v1",))
Version = tuple[int, int, int]


@dataclass(frozen=True, slots=True)
class Controller:
    """The controller of a control-plane provider."""

    name: str
    version: Version | None
    account: str
    """As whom it authenticates, as NAMESPACE/NAME. Empty if that is unknown."""


def controller_of(deployment: Object, adapter: Adapter) -> Controller:
    account = ""
    # With --kubeconfig, a controller does not authenticate as its pod's ServiceAccount.
    if text(deployment, "metadata", "namespace") and not option(deployment, "kubeconfig", image=adapter.image):
        account = account_of(deployment)
    return Controller(describe(deployment), version_of(deployment, adapter.image), account)


def container_of(deployment: Object, image: str) -> Object | None:
    """Return the container that runs this image, from any registry."""
    for container in items(deployment, "spec", "template", "spec", "containers"):
        if re.fullmatch(rf"(.*/)?{image}([:@].*)?", text(container, "image")):
            return container
    return None


def option(deployment: Object, name: str, *, switch: bool = False, image: str) -> str:
    """Return the value of a controller's flag `--NAME`, or else of its variable ARGO_NAME, or else "".

    If the flag is repeated, the last value wins. A `switch` is a flag that needs no value.
    """
    container = container_of(deployment, image) or {}
    words = [*texts(container, "command"), *texts(container, "args")]
    value = None
    for word, following in zip(words, [*words[1:], ""], strict=False):
        flag, equals, attached = word.partition("=")
        if flag != f"--{name}" and (flag, name) != ("-n", "namespace"):
            continue
        if equals:
            value = attached
        elif switch:
            value = "true"
        else:
            value = following
    if value is None:
        return variable(deployment, container, f"ARGO_{name.upper().replace('-', '_')}")
    # The kubelet expands $(NAME), and leaves a reference to an unknown variable as it is.
    return re.sub(r"\$\((\w+)\)", lambda match: variable(deployment, container, match[1]) or match[0], value)


def variable(deployment: Object, container: Object, name: str) -> str:
    """Return the value of a container's environment variable, or "". Raises Malformed if another object has it."""
    entry = next((entry for entry in reversed(items(container, "env")) if text(entry, "name") == name), {})
    if text(entry, "valueFrom", "fieldRef", "fieldPath") == "metadata.namespace":
        return text(deployment, "metadata", "namespace")
    if "valueFrom" in entry:
        raise Malformed(describe(deployment), f"takes {name} from another object, which is not read")
    return text(entry, "value")


def dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def provider_deployments(adapter: Adapter, deployments: list[Object], namespace: str) -> list[Object]:
    """Return the Deployments of the provider that reconcile this namespace."""
    responsible = []
    for deployment in deployments:
        if not container_of(deployment, adapter.image):
            continue
        if option(deployment, "namespace", image=adapter.image) in ("", namespace):
            responsible.append(deployment)
    return responsible


def account_of(deployment: Object) -> str:
    """Return the ServiceAccount of the Deployment's pods as NAMESPACE/NAME."""
    name = text(deployment, "spec", "template", "spec", "serviceAccountName") or "default"
    return f"{text(deployment, 'metadata', 'namespace')}/{name}"


def version_of(deployment: Object, image: str) -> Version | None:
    return version_in(text(container_of(deployment, image) or {}, "image"))


def version_in(reference: str) -> Version | None:
    tag = re.search(r":v?(\d+)\.(\d+)\.(\d+)", reference)
    return (int(tag[1]), int(tag[2]), int(tag[3])) if tag else None
