"""The controllers that a rollout depends on, and the settings and volumes of their pods.

In a cluster that manages itself, these controllers run on the Nodes that a rollout wipes. `doctor` reads their
ConfigMaps and claims to find out whether one of them is tied to a single Node.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from guards.kube.capi.control_planes.registry import ADAPTERS
from guards.kube.fields import get_controller_ref, get_dict, get_label, get_list, get_str
from guards.kube.ports import Object
from workflows.holding.deployments import find_container

SIDERO_IMAGE = "sidero-controller-manager"
_PROVIDER_LABEL = "cluster.x-k8s.io/provider"  # set by clusterctl and the Cluster API Operator
_EVERY_KEY = ""
_IMAGE_PATTERNS = (
    "workflow-controller",
    r"cluster-api-[\w-]+",
    *(adapter.image for adapter in ADAPTERS),
    "kubeadm-bootstrap-controller",
    SIDERO_IMAGE,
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
    key: str  # or `_EVERY_KEY`

    def includes(self, key: str) -> bool:
        return self.key in (_EVERY_KEY, key)


def select_dependencies(deployments: Iterable[Object]) -> list[Object]:
    """Return the Deployments of Argo's controllers, of Cluster API and of its providers."""
    return [deployment for deployment in deployments if _is_dependency(deployment)]


def _is_dependency(deployment: Object) -> bool:
    if find_container(deployment, "argo-events"):
        # Every Sensor and EventSource runs this image too. Only the Argo Events controller's Deployment has no owner.
        return get_controller_ref(deployment) is None
    if get_label(deployment, _PROVIDER_LABEL):
        return True
    return any(find_container(deployment, image) for image in _IMAGE_PATTERNS)


def pod_spec(deployment: Object) -> Object:
    return get_dict(deployment, "spec", "template", "spec")


def claims_of(deployment: Object) -> list[str]:
    """Return the claims that the Deployment mounts, each as NAMESPACE/NAME."""
    namespace = get_str(deployment, "metadata", "namespace")
    claims = []
    for volume in get_list(pod_spec(deployment), "volumes"):
        if name := get_str(volume, "persistentVolumeClaim", "claimName"):
            claims.append(f"{namespace}/{name}")
    return claims


def config_maps_of(deployment: Object) -> Iterator[ConfigMapUse]:
    """Yield the ConfigMaps from which the Deployment takes environment variables."""
    for container in get_list(pod_spec(deployment), "containers"):
        for source in get_list(container, "envFrom"):
            if name := get_str(source, "configMapRef", "name"):
                yield ConfigMapUse(name, _EVERY_KEY)
        for variable in get_list(container, "env"):
            if reference := get_dict(variable, "valueFrom", "configMapKeyRef"):
                yield ConfigMapUse(get_str(reference, "name"), get_str(reference, "key"))
