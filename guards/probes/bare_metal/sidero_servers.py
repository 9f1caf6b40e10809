"""Read how far Sidero Metal has come with wiping the Servers whose machines have left.

A released Server loses its ServerBinding, boots Sidero's agent from the network, is wiped by that agent, and is then
marked as clean. A Server's spec can hold its BMC password, so no function returns or quotes the spec.
"""

from collections.abc import Collection, Sequence

from guards.core.freed import ServerState
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, ENDPOINT_SLICE, INFRA_GROUP, SIDERO_GROUP
from guards.kube.fields import get_bool, get_field, get_list, get_str, is_deleting, require_str
from guards.kube.ports import ManagementCluster, Object

BOOT_SERVICE_SELECTOR = "kubernetes.io/service-name=sidero-http"
"""The label of the EndpointSlices of the Service that serves Sidero's iPXE scripts and its agent."""


def read_servers(cluster: ManagementCluster, names: Collection[str]) -> dict[str, ServerState]:
    """Return the state of those of the named Servers that exist. Raises KubeError."""
    machine_kind = cluster.discovered(INFRA_GROUP, "MetalMachine")
    server_references = cluster.list(machine_kind, CLUSTER_WIDE, ANY_LABELS, _server_reference)
    server_kind = cluster.discovered(SIDERO_GROUP, "Server")
    servers = dict(cluster.list(server_kind, CLUSTER_WIDE, ANY_LABELS, _with_name))

    # The bindings come last, because a new one is the first sign that a Server is in use again.
    binding_kind = cluster.discovered(INFRA_GROUP, "ServerBinding")
    bound_servers = cluster.list(binding_kind, CLUSTER_WIDE, ANY_LABELS, _name)  # named after their Servers

    states = {}
    for name in servers.keys() & set(names):
        server = servers[name]
        referring_machines = [machine for machine, server_name in server_references if server_name == name]
        states[name] = ServerState(
            accepted=get_bool(server, "spec", "accepted") and not is_deleting(server),
            has_power_management=has_power_management(server),
            has_server_binding=name in bound_servers,
            in_use=get_bool(server, "status", "inUse"),
            is_clean=get_bool(server, "status", "isClean"),
            is_wiping=_is_wiping(server),
            referring_metal_machines=tuple(referring_machines),
        )
    return states


def has_power_management(server: Object) -> bool:
    """Return whether Sidero can power-cycle the Server. No error quotes these fields, so the password cannot leak."""
    if get_field(server, "spec", "bmc") is None:
        return bool(get_field(server, "spec", "managementApi"))

    # If `bmc` is present, Sidero ignores `managementApi`, even if the BMC has no credentials.
    return _has_bmc_credential(server, "user") and _has_bmc_credential(server, "pass")


def _has_bmc_credential(server: Object, key: str) -> bool:
    """Return whether a BMC credential is set, either directly (`user`) or from a Secret (`userFrom`)."""
    return bool(get_field(server, "spec", "bmc", key) or get_field(server, "spec", "bmc", f"{key}From"))


def boot_service_nodes(cluster: ManagementCluster) -> list[str] | None:
    """Return the Nodes on which Sidero is ready to serve network boots, or None if it has no such Service."""
    slices = cluster.list(ENDPOINT_SLICE, CLUSTER_WIDE, BOOT_SERVICE_SELECTOR, _endpoints)
    if not slices:
        return None

    nodes = []
    for endpoints in slices:
        for endpoint in endpoints:
            if get_bool(endpoint, "conditions", "ready"):
                nodes.append(get_str(endpoint, "nodeName"))
    return nodes


def _is_wiping(server: Object) -> bool:
    """Return whether Sidero's agent is wiping the Server.

    The agent's heartbeats keep the PowerCycle condition False. On a Server without a BMC, nothing else has that effect.
    """
    for condition in get_list(server, "status", "conditions"):
        if get_str(condition, "type") == "PowerCycle":
            return get_str(condition, "status") == "False"
    return False


def _endpoints(endpoint_slice: Object) -> Sequence[Object]:
    return get_list(endpoint_slice, "endpoints")


def _name(resource: Object) -> str:
    return require_str(resource, "metadata", "name")


def _with_name(resource: Object) -> tuple[str, Object]:
    return _name(resource), resource


def _server_reference(metal_machine: Object) -> tuple[str, str]:
    """Return a MetalMachine's name for messages, and the name of the Server in its `serverRef`."""
    name = f"MetalMachine {get_str(metal_machine, 'metadata', 'namespace')}/{_name(metal_machine)}"
    return name, get_str(metal_machine, "spec", "serverRef", "name")
