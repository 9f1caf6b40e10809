"""Check that a Deployment does not depend on the address of one Node, which a rollout will wipe."""

import re
from collections.abc import Iterator

from guards.kube.fields import describe_object, get_list, get_str, get_str_dict, get_str_list
from guards.kube.ports import Object
from guards.storage.volumes import read_node
from workflows.doctor.dependencies import SIDERO_IMAGE, config_maps_of, pod_spec
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import CONFIG_MAP
from workflows.doctor.rows import ResultRow, warning_row
from workflows.holding.deployments import find_container, read_flag

_MOVE_THE_ADDRESS = "give it an address that moves between Nodes:\ndocs/install.md#self-managed-clusters"

_SIDERO_UNSET_VALUES = ("", "-")
"""The values with which Sidero treats a flag as not set."""


def check_addresses(facts: DoctorFacts, deployment: Object, nodes: list[Object]) -> Iterator[ResultRow]:
    """Warn if the Deployment's settings contain the address of a single Node, or it announces its Node's address."""
    node_by_address: dict[str, str] = {}
    for node in map(read_node, nodes):
        node_by_address |= dict.fromkeys(node.addresses, node.name)

    for setting in _container_settings(facts, deployment):
        if setting.upper().startswith("NO_PROXY="):
            continue  # it lists hosts that need no proxy, not hosts that the Deployment needs
        addresses = [host for host in _hosts_in(setting) if host in node_by_address]
        # A list of several Nodes survives the loss of one. The setting is not printed: it may contain a password.
        named_nodes = {node_by_address[address] for address in addresses}
        if len(named_nodes) == 1:
            address = addresses[0]
            message = (
                f"{describe_object(deployment)} depends on {address}, the address of Node {node_by_address[address]}"
            )
            yield warning_row(message, _MOVE_THE_ADDRESS)

    if _announces_host_address(deployment):
        message = (
            f"{describe_object(deployment)} has no --api-endpoint, so it announces the address of its current Node"
        )
        yield warning_row(message, _MOVE_THE_ADDRESS)


def _container_settings(facts: DoctorFacts, deployment: Object) -> Iterator[str]:
    """Yield the arguments of each container, and its environment variables as NAME=VALUE. Secrets are not read."""
    for container in get_list(pod_spec(deployment), "containers"):
        yield from get_str_list(container, "command")
        yield from get_str_list(container, "args")
        for variable in get_list(container, "env"):
            yield f"{get_str(variable, 'name')}={get_str(variable, 'value')}"

    for use in config_maps_of(deployment):
        config_map = facts.get(CONFIG_MAP, get_str(deployment, "metadata", "namespace"), use.name)
        for key, value in get_str_dict(config_map or {}, "data").items():
            if use.includes(key):
                yield f"{key}={value}"


def _hosts_in(setting: str) -> Iterator[str]:
    """Yield each word of a setting that could be a host name or an IP address, without its port."""
    for word in re.findall(r"[\w.:-]+", setting):
        is_ipv6 = word.count(":") > 1
        yield word if is_ipv6 else word.partition(":")[0]


def _announces_host_address(deployment: Object) -> bool:
    """Return whether the Deployment runs Sidero, and tells booting servers the IP address of its own Node.

    Without `--api-endpoint`, Sidero announces the value of the environment variable API_ENDPOINT.
    """
    for variable in get_list(find_container(deployment, SIDERO_IMAGE) or {}, "env"):
        source = get_str(variable, "valueFrom", "fieldRef", "fieldPath")
        if get_str(variable, "name") == "API_ENDPOINT" and source == "status.hostIP":
            return read_flag(deployment, "api-endpoint", image=SIDERO_IMAGE) in _SIDERO_UNSET_VALUES
    return False
