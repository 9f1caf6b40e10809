"""Read how far Sidero Metal has come with wiping the Servers whose machines have left.

A released Server loses its ServerBinding, boots Sidero's agent from the network, is wiped by that agent, and is then
marked as clean. A Server's spec can hold its BMC password, so no function returns or quotes the spec.
"""

from collections.abc import Collection

from guards.core.freed import ServerState
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, ENDPOINT_SLICE, INFRASTRUCTURE, SIDERO
from guards.kube.fields import at, flag, is_deleting, items, required, text
from guards.kube.ports import ManagementCluster, Object

BOOT_SERVICE = "kubernetes.io/service-name=sidero-http"
"""The label of the EndpointSlices of the Service that serves Sidero's iPXE scripts and its agent."""


def read_servers(cluster: ManagementCluster, names: Collection[str]) -> dict[str, ServerState]:
    """Return the state of those of the named Servers that exist. Raises KubeError."""
    machine_kind = cluster.discovered(INFRASTRUCTURE, "MetalMachine")
    metal_machines = cluster.list(machine_kind, CLUSTER_WIDE, ANY_LABELS, _server_reference)
    servers = dict(cluster.list(cluster.discovered(SIDERO, "Server"), CLUSTER_WIDE, ANY_LABELS, _with_name))
    # The bindings come last, because a new one is the first sign that a Server is in use again.
    bound_servers = cluster.list(cluster.discovered(INFRASTRUCTURE, "ServerBinding"), CLUSTER_WIDE, ANY_LABELS, _name)

    states = {}
    for name in servers.keys() & set(names):
        server = servers[name]
        states[name] = ServerState(
            accepted=flag(server, "spec", "accepted") and not is_deleting(server),
            has_power_management=has_power_management(server),
            bound=name in bound_servers,
            in_use=flag(server, "status", "inUse"),
            clean=flag(server, "status", "isClean"),
            wiping=_is_wiping(server),
            named_by=tuple(machine for machine, server_name in metal_machines if server_name == name),
        )
    return states


def has_power_management(server: Object) -> bool:
    """Return whether Sidero can power-cycle the Server. No error quotes these fields, so the password cannot leak."""
    if at(server, "spec", "bmc") is None:
        return bool(at(server, "spec", "managementApi"))
    # Sidero ignores managementApi beside any bmc, even one that it cannot use.
    return all(at(server, "spec", "bmc", key) or at(server, "spec", "bmc", f"{key}From") for key in ("user", "pass"))


def boot_service_nodes(cluster: ManagementCluster) -> list[str] | None:
    """Return the Nodes on which Sidero is ready to serve network boots, or None if it has no such Service."""
    slices = cluster.list(ENDPOINT_SLICE, CLUSTER_WIDE, BOOT_SERVICE, lambda item: items(item, "endpoints"))
    if not slices:
        return None

    nodes = []
    for endpoints in slices:
        for endpoint in endpoints:
            if flag(endpoint, "conditions", "ready"):
                nodes.append(text(endpoint, "nodeName"))
    return nodes


def _is_wiping(server: Object) -> bool:
    """Return whether Sidero's agent is wiping the Server.

    The agent's heartbeats keep the PowerCycle condition False. On a Server without a BMC, nothing else has that effect.
    """
    for condition in items(server, "status", "conditions"):
        if text(condition, "type") == "PowerCycle":
            return text(condition, "status") == "False"
    return False


def _name(item: Object) -> str:
    return required(item, "metadata", "name")


def _with_name(item: Object) -> tuple[str, Object]:
    return _name(item), item


def _server_reference(metal_machine: Object) -> tuple[str, str]:
    """Return a MetalMachine's name for messages, and the name of the Server in its `serverRef`."""
    name = f"MetalMachine {text(metal_machine, 'metadata', 'namespace')}/{_name(metal_machine)}"
    return name, text(metal_machine, "spec", "serverRef", "name")
