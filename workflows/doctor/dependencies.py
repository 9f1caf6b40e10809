"""The controllers that a rollout depends on, and the settings and volumes of their pods."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from guards.kube.capi.control_planes.registry import ADAPTERS
from guards.kube.fields import controller, items, label, mapping, text
from guards.kube.ports import Object
from workflows.holding.deployments import container_of

SIDERO = "sidero-controller-manager"
PROVIDER_LABEL = "cluster.x-k8s.io/provider"
"""The label that clusterctl and the Cluster API Operator put on each provider's objects."""
_IMAGE_PATTERNS = (
    "workflow-controller",
    r"cluster-api-[\w-]+",
    *(adapter.image for adapter in ADAPTERS),
    "kubeadm-bootstrap-controller",
    SIDERO,
    "caps-controller-manager",
    "baremetal-operator",
    "ip-address-manager",
    "ironic",
    "tinkerbell",
    "smee",
)
"""Patterns for the images of Argo, of providers that lack the label, and of the services that install hosts."""


class ConfigMapUse(NamedTuple):
    """A ConfigMap, or one key of it, from which a container takes environment variables."""

    name: str
    key: str
    """Empty if the container takes every key."""


def dependencies(deployments: Iterable[Object]) -> list[Object]:
    """Return the Deployments of Argo's controllers, of Cluster API and of its providers."""
    return [deployment for deployment in deployments if _is_dependency(deployment)]


def _is_dependency(deployment: Object) -> bool:
    if container_of(deployment, "argo-events"):
        # Every Sensor and EventSource runs this image too. Only the Argo Events controller's Deployment has no owner.
        return controller(deployment) is None
    return bool(label(deployment, PROVIDER_LABEL)) or any(container_of(deployment, image) for image in _IMAGE_PATTERNS)


def pod_spec(deployment: Object) -> Object:
    return mapping(deployment, "spec", "template", "spec")


def claims_of(deployment: Object) -> list[str]:
    """Return the claims that the Deployment mounts, each as NAMESPACE/NAME."""
    namespace = text(deployment, "metadata", "namespace")
    names = [text(volume, "persistentVolumeClaim", "claimName") for volume in items(pod_spec(deployment), "volumes")]
    return [f"{namespace}/{name}" for name in names if name]


def config_maps_of(deployment: Object) -> Iterator[ConfigMapUse]:
    """Yield the ConfigMaps from which the Deployment takes environment variables."""
    for container in items(pod_spec(deployment), "containers"):
        for source in items(container, "envFrom"):
            if name := text(source, "configMapRef", "name"):
                yield ConfigMapUse(name, "")
        for variable in items(container, "env"):
            if reference := mapping(variable, "valueFrom", "configMapKeyRef"):
                yield ConfigMapUse(text(reference, "name"), text(reference, "key"))
