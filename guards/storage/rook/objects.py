"""Parse Rook's objects in the workload cluster.

Rook runs each Ceph monitor and each OSD (the daemon of one disk) as a Deployment of its own, and copies Ceph's health
into the CephCluster. A *CRUSH host* is Ceph's name for the group of OSDs on one Node.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from guards.kube.access import Kind
from guards.kube.fields import get_bool, get_dict, get_label, get_list, get_str, get_str_list, get_time
from guards.kube.ports import Object
from guards.storage.volumes import is_ready

DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
CEPH_CLUSTER = Kind("CephCluster", "ceph.rook.io", "cephclusters", ("v1",))

# The label selectors for Rook's Deployments and their pods.
OSD_SELECTOR = "app=rook-ceph-osd"
MONITOR_SELECTOR = "app=rook-ceph-mon"
TOOLBOX_SELECTOR = "app=rook-ceph-tools"

HOSTNAME_LABEL = "kubernetes.io/hostname"


def ceph_command(namespace: str, arguments: str) -> str:
    """Return the command with which a person runs `ceph` in the toolbox."""
    return f"kubectl -n {namespace} exec deploy/rook-ceph-tools -- ceph {arguments}"


@dataclass(frozen=True, slots=True)
class OsdDeployment:
    """The Deployment that runs one OSD."""

    name: str
    uid: str
    resource_version: str
    uuid: str  # the OSD's identity; its number, and with it the Deployment's name, is reused after a purge
    crush_host: str
    node_selector: Mapping[str, str]
    """The labels of its Node. Empty for a portable OSD, whose volume follows it to any Node."""
    is_pvc_backed: bool  # whether the OSD stores its data on a PersistentVolumeClaim, and not directly on a disk
    is_running: bool

    def is_pinned_to(self, labels: Mapping[str, str]) -> bool:
        """Return whether the OSD is pinned to the Node that has these labels."""
        return bool(self.node_selector) and self.node_selector.items() <= labels.items()


def parse_osd_deployment(deployment: Object) -> OsdDeployment:
    metadata = deployment["metadata"]
    pod = deployment["spec"]["template"]["spec"]
    variables = {}
    for container in pod["containers"]:
        for variable in container.get("env", ()):
            variables[variable["name"]] = variable.get("value", "")

    return OsdDeployment(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        uuid=variables.get("ROOK_OSD_UUID", ""),
        crush_host=metadata["labels"].get("topology-location-host", ""),
        node_selector=pod.get("nodeSelector", {}),
        is_pvc_backed="ceph.rook.io/pvc" in metadata["labels"],
        is_running=bool(deployment.get("status", {}).get("readyReplicas")),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class CephDaemon:
    """A pod of a monitor or an OSD."""

    name: str  # Ceph's name of the daemon, such as `a` or `3`
    node_name: str
    is_ready: bool
    has_finished: bool
    is_pinned_to_node: bool  # whether it is bound to its Node, unlike a portable OSD
    public_address: str  # the address that it announces on the host network; empty on the pod network
    node_addresses: frozenset[str]


def _public_address(pod: Object) -> str:
    for container in get_list(pod, "spec", "containers"):
        for argument in get_str_list(container, "args"):
            option, _, value = argument.partition("=")
            if option == "--public-addr":
                return value
    return ""


def parse_daemon(pod: Object) -> CephDaemon:
    announced = _public_address(pod)
    addresses = [get_str(pod, "status", "hostIP")]
    addresses += [get_str(address, "ip") for address in get_list(pod, "status", "hostIPs")]
    return CephDaemon(
        name=get_label(pod, "ceph_daemon_id") or "",
        node_name=get_str(pod, "spec", "nodeName"),
        is_ready=is_ready(pod),
        has_finished=get_str(pod, "status", "phase") in ("Succeeded", "Failed"),
        is_pinned_to_node=bool(get_dict(pod, "spec", "nodeSelector")),
        public_address=announced if get_bool(pod, "spec", "hostNetwork") else "",
        node_addresses=frozenset(address for address in addresses if address),
    )


@dataclass(frozen=True, slots=True)
class CephHealth:
    """What Rook has last read from Ceph."""

    ceph_cluster_name: str
    status: str  # `HEALTH_OK`, `HEALTH_WARN` or `HEALTH_ERR`
    messages_by_code: Mapping[str, str]  # the message of each health code, muted or not
    checked_at: datetime | None = None


def parse_health(cluster: Object) -> CephHealth:
    details = get_dict(cluster, "status", "ceph", "details")
    codes = {code: get_str(details, code, "message") for code in sorted(details)}
    name = get_str(cluster, "metadata", "name")
    status = get_str(cluster, "status", "ceph", "health")
    checked_at = get_time(cluster, "status", "ceph", "lastChecked")
    return CephHealth(ceph_cluster_name=name, status=status, messages_by_code=codes, checked_at=checked_at)


def parse_storage_nodes(cluster: Object) -> frozenset[str] | None:
    """Return the only Nodes on whose disks a CephCluster makes OSDs. None if it does not choose them by name."""
    names = frozenset(get_str(node, "name") for node in get_list(cluster, "spec", "storage", "nodes"))
    if not names or get_bool(cluster, "spec", "storage", "useAllNodes"):
        return None
    return names


@dataclass(frozen=True, slots=True)
class RecordedOsds:
    """What Ceph had on a machine."""

    fsid: str  # the ID of the Ceph cluster
    osds: list[str]  # the UUIDs of the machine's OSDs
    hosts: list[str]  # their CRUSH hosts
