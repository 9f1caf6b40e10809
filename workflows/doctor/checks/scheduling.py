"""Check that nothing which a rollout depends on is tied to one Node of a cluster that manages itself.

That Node is wiped like the others, and the controller that should reinstall it would be gone with it.

A Deployment can be tied to a Node in three ways: it can be scheduled nowhere else, its settings contain the Node's
address, or it keeps data on the Node's disk.
"""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from guards.kube.errors import KubeError
from guards.kube.fields import describe, items, strings, text, texts
from guards.kube.ports import Object
from guards.storage.volumes import NODE, read_node
from workflows.doctor.checks.programs import running
from workflows.doctor.dependencies import SIDERO, claims_of, config_maps_of, dependencies, pod_spec
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import CONFIG_MAP, DEPLOYMENT, EVERYWHERE
from workflows.doctor.placement import REQUIRED, placement_of
from workflows.doctor.rows import Row, good, unknown
from workflows.holding.deployments import container_of, option

_MANUAL = "docs/install.md#self-managed-clusters"
_ALLOW_TWO_NODES = f"let it run on at least two Nodes:\n{_MANUAL}"
_MOVE_THE_ADDRESS = f"give it an address that moves between Nodes:\n{_MANUAL}"
_MOVE_THE_DATA = f"give it a volume that other Nodes can mount:\n{_MANUAL}"
_SYSTEM_PATHS = ("/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/usr", "/var/log", "/var/run")
"""The host paths that every Node provides. Sidero, for example, mounts /dev/net/tun."""


def self_managed(facts: Facts) -> Iterator[Row]:
    """Warn about each controller that is tied to one Node, and about the steps' pods if they are."""
    cluster = facts.self_managed_cluster()
    if cluster is None:
        yield good("not needed: no cluster manages itself")
        return

    nodes = facts.all(NODE, EVERYWHERE)
    warnings = []
    if not running(facts, "workflow-controller"):
        warnings.append(unknown("no Deployment runs workflow-controller, so its placement is unknown"))
    for deployment in dependencies(facts.all(DEPLOYMENT, EVERYWHERE)):
        warnings += _check_deployment(facts, deployment, nodes)
    step_pod_spec = facts.site.pod_template.model_dump(mode="json", by_alias=True)
    warnings += _check_placement("the steps (podTemplate)", step_pod_spec, nodes)

    yield from dict.fromkeys(warnings)
    if not warnings:
        message = "Argo, the providers and the steps can move to another Node (free capacity is not checked)"
        yield good(f"{cluster.namespace}/{cluster.name}: {message}")


def _check_deployment(facts: Facts, deployment: Object, nodes: list[Object]) -> Iterator[Row]:
    try:
        yield from _check_placement(describe(deployment), pod_spec(deployment), nodes)
        yield from _check_addresses(facts, deployment, nodes)
        yield from _check_volumes(facts, deployment)
    except KubeError as error:
        yield unknown(f"{describe(deployment)} could not be checked: {error}")


def _check_placement(subject: str, spec: Object, nodes: list[Object]) -> Iterator[Row]:
    """Warn if the pod spec fits fewer than two Nodes, or requires other pods on the same Node."""
    eligible, limits = placement_of(spec, nodes)
    if len(eligible) < 2:
        where = f"only on Node {text(eligible[0], 'metadata', 'name')}" if eligible else "on no Node"
        reason = f", because of {' and '.join(limits)}" if limits else ""
        yield unknown(f"{subject} can run {where}{reason}", _ALLOW_TWO_NODES)
    elif items(spec, "affinity", "podAffinity", REQUIRED):
        yield unknown(f"{subject} must run beside other pods, and doctor does not evaluate whether those can move")


def _check_addresses(facts: Facts, deployment: Object, nodes: list[Object]) -> Iterator[Row]:
    """Warn if the Deployment's settings contain the address of a single Node, or it announces its Node's address."""
    node_by_address: dict[str, str] = {}
    for node in map(read_node, nodes):
        node_by_address |= dict.fromkeys(node.addresses, node.name)

    for setting in _container_settings(facts, deployment):
        if setting.upper().startswith("NO_PROXY="):
            continue
        addresses = [host for host in _hosts_in(setting) if host in node_by_address]
        # A list of several Nodes survives the loss of one. The setting is not printed: it may contain a password.
        if len({node_by_address[address] for address in addresses}) == 1:
            address = addresses[0]
            message = f"{describe(deployment)} depends on {address}, the address of Node {node_by_address[address]}"
            yield unknown(message, _MOVE_THE_ADDRESS)

    if _announces_host_address(deployment):
        message = f"{describe(deployment)} has no --api-endpoint, so it announces the address of its current Node"
        yield unknown(message, _MOVE_THE_ADDRESS)


def _container_settings(facts: Facts, deployment: Object) -> Iterator[str]:
    """Yield the arguments of each container, and its environment variables as NAME=VALUE. Secrets are not read."""
    for container in items(pod_spec(deployment), "containers"):
        yield from texts(container, "command")
        yield from texts(container, "args")
        for variable in items(container, "env"):
            yield f"{text(variable, 'name')}={text(variable, 'value')}"

    for use in config_maps_of(deployment):
        config_map = facts.get(CONFIG_MAP, text(deployment, "metadata", "namespace"), use.name)
        for key, value in strings(config_map or {}, "data").items():
            if use.key in ("", key):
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
    for variable in items(container_of(deployment, SIDERO) or {}, "env"):
        source = text(variable, "valueFrom", "fieldRef", "fieldPath")
        if text(variable, "name") == "API_ENDPOINT" and source == "status.hostIP":
            return option(deployment, "api-endpoint", image=SIDERO) in ("", "-")
    return False


def _check_volumes(facts: Facts, deployment: Object) -> Iterator[Row]:
    """Warn about each host path and node-local claim in which the Deployment keeps data."""
    for volume in items(pod_spec(deployment), "volumes"):
        path = text(volume, "hostPath", "path")
        if path and not any(map(PurePosixPath(path).is_relative_to, _SYSTEM_PATHS)):
            yield unknown(f"{describe(deployment)} keeps files in {path} on its Node", _MOVE_THE_DATA)

    for claim in claims_of(deployment):
        for node in facts.nodes_with_claim(claim):
            yield unknown(f"{describe(deployment)} mounts the claim {claim}, which is on Node {node}", _MOVE_THE_DATA)
