"""Read what Kubernetes knows about LINSTOR: its PersistentVolumes, satellites and Nodes, and its declared settings.

The declared settings stand in for the real ones if the controller's API needs a client certificate. The CSI driver
copies a StorageClass into a resource group, and Piraeus copies the LinstorCluster's properties to the controller. A
change that was made in LINSTOR itself does not show here.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.checks.linstor.controller import EVACUATION_ACTION, Properties
from guards.checks.linstor.state import Satellite
from guards.checks.linstor.storage_classes import CSI_DRIVER, STORAGE_CLASS, StorageClass, parse_storage_class
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotServed
from guards.kube.fields import (
    get_annotation,
    get_field,
    get_list,
    get_str,
    get_str_list,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object

_CLUSTER = Kind("LinstorCluster", "piraeus.io", "linstorclusters", ("v1",))
_SATELLITE = Kind("LinstorSatellite", "piraeus.io", "linstorsatellites", ("v1",))
_NODE = Kind("Node", "", "nodes", ("v1",))
_PERSISTENT_VOLUME = Kind("PersistentVolume", "", "persistentvolumes", ("v1",))


@dataclass(frozen=True, slots=True)
class PersistentVolume:
    resource: str  # the name of the volume in LINSTOR
    claim: str  # `NAMESPACE/NAME`, or empty
    storage_class: str
    evacuation_action: str | None


@dataclass(frozen=True, slots=True)
class KubernetesNode:
    ready: bool
    down_since: datetime | None
    created_at: datetime | None


def list_persistent_volumes(client: Client) -> list[PersistentVolume]:
    """Return the PersistentVolumes of LINSTOR's CSI driver. Raises KubeError."""
    volumes = client.list(_PERSISTENT_VOLUME, CLUSTER_WIDE, ANY_LABELS, _parse_persistent_volume)
    return [volume for volume in volumes if volume]


def list_satellites(client: Client) -> dict[str, Satellite]:
    """Return the LinstorSatellites, which configure LINSTOR's agent on each Node, by name. Raises KubeError."""
    return dict(client.list(_SATELLITE, CLUSTER_WIDE, ANY_LABELS, _parse_satellite))


def list_nodes(client: Client) -> dict[str, KubernetesNode]:
    """Return the Nodes by name. Raises KubeError."""
    return dict(client.list(_NODE, CLUSTER_WIDE, ANY_LABELS, _parse_kubernetes_node))


def _parse_persistent_volume(manifest: Object) -> PersistentVolume | None:
    """Return a PersistentVolume of LINSTOR in any phase, because a Released one still has its data."""
    if get_str(manifest, "spec", "csi", "driver") != CSI_DRIVER:
        return None
    claim = get_str(manifest, "spec", "claimRef", "name")
    handle = require_str(manifest, "spec", "csi", "volumeHandle")  # RESOURCE, or RESOURCE/NUMBER
    if claim:
        namespace = get_str(manifest, "spec", "claimRef", "namespace")
        claim = f"{namespace}/{claim}"
    return PersistentVolume(
        resource=handle.partition("/")[0],
        claim=claim,
        storage_class=get_str(manifest, "spec", "storageClassName"),
        evacuation_action=get_annotation(manifest, EVACUATION_ACTION),
    )


def _parse_satellite(manifest: Object) -> tuple[str, Satellite]:
    name = require_str(manifest, "metadata", "name")
    if get_field(manifest, "spec", "clusterRef", "externalController"):
        raise NotServed(
            f"LinstorSatellite {name} uses an external controller, which the entry does not support; "
            "see docs/storage.md#linstor"
        )

    pools = get_list(manifest, "spec", "storagePools")
    return name, Satellite(
        uses_api_tls=bool(get_str(manifest, "spec", "clusterRef", "clientSecretName")),
        deletion_policy=get_str(manifest, "spec", "deletionPolicy") or "Retain",
        pool_names=frozenset(get_str(pool, "name") for pool in pools),
        pools_with_devices=frozenset(
            get_str(pool, "name") for pool in pools if get_str_list(pool, "source", "hostDevices")
        ),
    )


def _parse_kubernetes_node(manifest: Object) -> tuple[str, KubernetesNode]:
    ready = False
    down_since = None
    for condition in get_list(manifest, "status", "conditions"):
        if get_str(condition, "type") != "Ready":
            continue
        if get_str(condition, "status") == "True":
            ready = not is_deleting(manifest)
        else:
            down_since = get_time(condition, "lastTransitionTime")
    created_at = get_time(manifest, "metadata", "creationTimestamp")
    return require_str(manifest, "metadata", "name"), KubernetesNode(ready, down_since, created_at)


def read_storage_classes(client: Client) -> dict[str, StorageClass]:
    """Return the StorageClasses by name. Raises KubeError."""
    return dict(client.list(STORAGE_CLASS, CLUSTER_WIDE, ANY_LABELS, parse_storage_class))


def read_controller_properties(client: Client) -> Properties:
    """Return the properties that the LinstorCluster sets on the controller. Raises KubeError."""

    def list_properties(cluster: Object) -> list[Object]:
        return list(get_list(cluster, "spec", "properties"))

    properties = {}
    for entries in client.list(_CLUSTER, CLUSTER_WIDE, ANY_LABELS, list_properties):
        for entry in entries:
            properties[get_str(entry, "name")] = get_str(entry, "value")
    return Properties.model_validate(properties)
