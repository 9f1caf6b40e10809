"""List Longhorn's objects with the read-only account."""

from collections.abc import Callable
from datetime import datetime

from guards.kube.access import LEASE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import created, instant, items, required, text
from guards.kube.ports import Object
from guards.shared.workload_access import HEARTBEATS
from guards.storage import volumes as core
from guards.storage.conditions import ready_condition
from guards.storage.longhorn.objects import read_node, read_replica, read_volume
from guards.storage.longhorn.profile import GROUP, MANAGER, VERSION
from guards.storage.longhorn.state import State, refreshed

NODE = Kind("Node", GROUP, "nodes", (VERSION,))
REPLICA = Kind("Replica", GROUP, "replicas", (VERSION,))
VOLUME = Kind("Volume", GROUP, "volumes", (VERSION,))
SETTING = Kind("Setting", GROUP, "settings", (VERSION,))
_RENEWAL_SECONDS = 15
"""A kubelet renews its Lease every 10 s."""


def read_state(reader: Client, namespace: str) -> State:
    """Read Longhorn's objects, and the Nodes and managers that show whose status is current. Raises KubeError."""
    kubernetes_nodes = dict(reader.list(core.NODE, "", "", _created_if_ready))
    managers = reader.list(core.POD, namespace, f"app={MANAGER}", _ready_since)
    ready_nodes = {name: created_at for name, created_at in kubernetes_nodes.items() if created_at}
    ready_managers = {node: ready_since for node, ready_since in managers if ready_since}
    return State(
        namespace=namespace,
        nodes={node.name: node for node in reader.list(NODE, namespace, "", read_node)},
        replicas=tuple(reader.list(REPLICA, namespace, "", read_replica)),
        volumes={volume.name: volume for volume in reader.list(VOLUME, namespace, "", read_volume)},
        present=frozenset(kubernetes_nodes),
        refreshed=refreshed(ready_nodes, ready_managers, reader.now()),
    )


def read_setting(reader: Client, namespace: str, name: str) -> str:
    """Return a setting's value. Empty if this release of Longhorn lacks it."""
    try:
        return text(reader.get(SETTING, namespace, name), "value")
    except NotFound:
        return ""


def nodes_with_heartbeat(reader: Client, sleep: Callable[[float], None]) -> frozenset[str]:
    """Return the Nodes whose kubelet renews its Lease while this waits. It compares no clocks."""
    before = dict(reader.list(LEASE, HEARTBEATS[0].namespace, "", _renewal))
    sleep(_RENEWAL_SECONDS)
    after = reader.list(LEASE, HEARTBEATS[0].namespace, "", _renewal)
    return frozenset(name for name, renewal in after if before.get(name) != renewal)


def _renewal(lease: Object) -> tuple[str, str]:
    return required(lease, "metadata", "name"), text(lease, "spec", "renewTime")


def _created_if_ready(node: Object) -> tuple[str, datetime | None]:
    return required(node, "metadata", "name"), created(node) if core.is_ready(node) else None


def _ready_since(pod: Object) -> tuple[str, datetime | None]:
    ready = ready_condition(items(pod, "status", "conditions"))
    return text(pod, "spec", "nodeName"), instant(ready, "lastTransitionTime") if core.is_ready(pod) else None
