"""The programs that Talos runs from container images, and where its configuration has their settings.

For example, the kubelet is configured under `machine.kubelet`, or from Talos 1.14 on in a `KubeletConfig` document.
"""

from typing import Any, NamedTuple

from guards.judge.successor import Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos_registries import Documents, get_nested
from guards.shared.located import YamlNode

INSTALLER = "installer"
ETCD = "etcd"
_KUBERNETES_REGISTRY = "registry.k8s.io"


class Component(NamedTuple):
    """A program that Talos runs from a container image, and where the configuration names that image."""

    name: str
    section: tuple[str, str]
    """The parent of its `image` in the main document."""
    kind: str = ""
    """The document that replaces that section from Talos 1.14 on, if there is one."""
    registry: str = ""
    """The registry of its default image, if that is named after the Kubernetes version."""
    path_in_kind: tuple[str, ...] = ()
    """The parent of its `image` in the document `kind`."""


COMPONENTS = (
    Component(INSTALLER, ("machine", "install"), "UnattendedInstallConfig", path_in_kind=("installer",)),
    Component("kubelet", ("machine", "kubelet"), kind="KubeletConfig", registry="ghcr.io/siderolabs"),
    Component("kube-apiserver", ("cluster", "apiServer"), kind="KubeAPIServerConfig", registry=_KUBERNETES_REGISTRY),
    Component(
        "kube-controller-manager",
        ("cluster", "controllerManager"),
        kind="KubeControllerManagerConfig",
        registry=_KUBERNETES_REGISTRY,
    ),
    Component("kube-scheduler", ("cluster", "scheduler"), kind="KubeSchedulerConfig", registry=_KUBERNETES_REGISTRY),
    Component("kube-proxy", ("cluster", "proxy"), kind="KubeProxyConfig", registry=_KUBERNETES_REGISTRY),
    Component(ETCD, ("cluster", "etcd")),
)


def component_settings(documents: Documents, component: Component) -> dict[str, Any]:
    """Return a component's settings. Its own document overrides its section of the main document."""
    in_main: dict[str, Any] = get_nested(documents.get(MAIN_DOCUMENT), *component.section) or {}
    in_document: dict[str, Any] = {}
    if component.kind:
        in_document = get_nested(documents.get((component.kind, UNNAMED)), *component.path_in_kind) or {}
    return in_main | in_document


def runs_on(successor: Successor, component: Component, settings: dict[str, Any]) -> bool:
    """Return whether the machine runs the component. Those under `cluster` are configured by the control plane."""
    if settings.get("disabled") is True or settings.get("enabled") is False:
        return False
    top_level_key, _ = component.section
    return successor.is_control_plane or top_level_key != "cluster"


def image_node(rendering: RenderedConfig, component: Component) -> YamlNode:
    """Return the YAML value that sets the component's image, for its file and line."""
    if component.kind:
        document = rendering.documents.get((component.kind, UNNAMED))
        if document and (image := document.at(*component.path_in_kind, "image")):
            return image
    node, _ = rendering.main_document.find_nearest(*component.section, "image")
    return node
