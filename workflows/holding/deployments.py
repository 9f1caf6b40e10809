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
    is_known = text(deployment, "metadata", "namespace") and not option(deployment, "kubeconfig", image=adapter.image)
    account = account_of(deployment) if is_known else ""
    return Controller(describe(deployment), version_of(deployment, adapter.image), account)


def container_of(deployment: Object, image: str) -> Object | None:
    """Return the container that runs this image, from any registry."""
    containers = items(deployment, "spec", "template", "spec", "containers")
    return next((each for each in containers if re.fullmatch(rf"(.*/)?{image}([:@].*)?", text(each, "image"))), None)


def option(deployment: Object, name: str, *, switch: bool = False, image: str) -> str:
    """Return the value of a controller's command-line flag `--NAME`, falling back to the environment variable
    ARGO_NAME, then to "".

    If the flag is repeated, the last value wins.
    """
    container = container_of(deployment, image) or {}
    words = [*texts(container, "command"), *texts(container, "args")]
    value = None
    for word, following in zip(words, [*words[1:], ""], strict=False):
        flag, equals, attached = word.partition("=")
        if flag == f"--{name}" or (flag, name) == ("-n", "namespace"):
            value = attached if equals else "true" if switch else following
    if value is None:
        return variable(deployment, container, f"ARGO_{name.upper().replace('-', '_')}")
    return re.sub(r"\$\((\w+)\)", lambda found: variable(deployment, container, found[1]) or found[0], value)


def variable(deployment: Object, container: Object, name: str) -> str:
    entry = next((each for each in reversed(items(container, "env")) if text(each, "name") == name), {})
    if text(entry, "valueFrom", "fieldRef", "fieldPath") == "metadata.namespace":
        return text(deployment, "metadata", "namespace")
    if "valueFrom" in entry:
        raise Malformed(describe(deployment), f"takes {name} from another object, which is not read")
    return text(entry, "value")


def dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def provider_deployments(adapter: Adapter, deployments: list[Object], namespace: str) -> list[Object]:
    """Return the Deployments of the provider that reconcile this namespace."""
    found = (each for each in deployments if container_of(each, adapter.image))
    return [each for each in found if option(each, "namespace", image=adapter.image) in ("", namespace)]


def account_of(deployment: Object) -> str:
    """Return the ServiceAccount of the Deployment's pods as NAMESPACE/NAME."""
    name = text(deployment, "spec", "template", "spec", "serviceAccountName") or "default"
    return f"{text(deployment, 'metadata', 'namespace')}/{name}"


def version_of(deployment: Object, image: str) -> Version | None:
    return version_in(text(container_of(deployment, image) or {}, "image"))


def version_in(reference: str) -> Version | None:
    tag = re.search(r":v?(\d+)\.(\d+)\.(\d+)", reference)
    return (int(tag[1]), int(tag[2]), int(tag[3])) if tag else None
