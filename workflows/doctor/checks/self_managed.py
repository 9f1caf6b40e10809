"""Check that nothing which a rollout depends on is tied to one Node of a cluster that manages itself.

That Node is wiped like the others, and the controller that should reinstall it would be gone with it.

A Deployment can be tied to a Node in three ways: it can be scheduled nowhere else, its settings contain the Node's
address, or it keeps data on the Node's disk. For scheduling, free capacity and other pods are not considered.
"""

import re
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath

from guards.kube.errors import KubeError
from guards.kube.fields import (
    describe_object,
    get_bool,
    get_dict,
    get_label,
    get_list,
    get_str,
    get_str_dict,
    get_str_list,
)
from guards.kube.ports import Object
from guards.storage.affinity import parse_affinity_term
from guards.storage.volumes import NODE, is_ready, read_node
from workflows.doctor.checks.programs import find_deployments
from workflows.doctor.dependencies import SIDERO_IMAGE, claims_of, config_maps_of, pod_spec, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT
from workflows.doctor.rows import ResultRow, good, warning_row
from workflows.holding.deployments import find_container, read_flag

_MANUAL = "docs/installation-options.md#self-managed-clusters"
_ALLOW_TWO_NODES = f"let it run on at least two Nodes:\n{_MANUAL}"
_MOVE_THE_DATA = f"give it a volume that other Nodes can mount:\n{_MANUAL}"
_MOVE_THE_ADDRESS = f"give it an address that moves between Nodes:\n{_MANUAL}"
_SYSTEM_PATHS = ("/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/usr", "/var/log", "/var/run")
"""The host paths that every Node provides. Sidero, for example, mounts /dev/net/tun."""
_REQUIRED_AFFINITY = "requiredDuringSchedulingIgnoredDuringExecution"
_SIDERO_UNSET_VALUES = ("", "-")  # with these, Sidero treats a flag as not set


def check_self_managed(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn about each controller that is tied to one Node, and about the steps' pods if they are."""
    cluster = facts.self_managed_cluster()
    if cluster is None:
        yield good("not needed: no cluster manages itself")
        return

    nodes = facts.list_objects(NODE, ALL_NAMESPACES)
    warnings = []
    if not find_deployments(facts, "workflow-controller"):
        warnings.append(warning_row("no Deployment runs workflow-controller, so its placement is unknown"))
    for deployment in select_dependencies(facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)):
        warnings += _check_deployment(facts, deployment, nodes)
    step_pod_spec = facts.site.pod_template.model_dump(mode="json", by_alias=True)
    warnings += _check_placement("the steps (podTemplate)", step_pod_spec, nodes)

    yield from dict.fromkeys(warnings)
    if not warnings:
        message = "Argo, the providers and the steps can move to another Node (free capacity is not checked)"
        yield good(f"{cluster.namespace}/{cluster.name}: {message}")


def _check_deployment(facts: DoctorFacts, deployment: Object, nodes: list[Object]) -> Iterator[ResultRow]:
    try:
        yield from _check_placement(describe_object(deployment), pod_spec(deployment), nodes)
        yield from _check_addresses(facts, deployment, nodes)
        yield from _check_volumes(facts, deployment)
    except KubeError as error:
        yield warning_row(f"{describe_object(deployment)} could not be checked: {error}")


def _check_placement(subject: str, spec: Object, nodes: list[Object]) -> Iterator[ResultRow]:
    """Warn if the pod spec fits fewer than two Nodes, or requires other pods on the same Node."""
    eligible, constraints = _find_placement(spec, nodes)
    if len(eligible) < 2:
        where = "on no Node"
        if eligible:
            where = f"only on Node {get_str(eligible[0], 'metadata', 'name')}"
        reason = f", because of {' and '.join(constraints)}" if constraints else ""
        yield warning_row(f"{subject} can run {where}{reason}", _ALLOW_TWO_NODES)
    elif get_list(spec, "affinity", "podAffinity", _REQUIRED_AFFINITY):
        yield warning_row(f"{subject} must run beside other pods, and doctor does not evaluate whether those can move")


def _find_placement(pod_spec: Object, nodes: list[Object]) -> tuple[list[Object], list[str]]:
    """Return the Nodes that can take the pod, and a description of each constraint that has excluded a Node."""
    # A pod with a nodeName bypasses the scheduler.
    if name := get_str(pod_spec, "nodeName"):
        named_nodes = [node for node in nodes if get_str(node, "metadata", "name") == name]
        return named_nodes, ["its nodeName"]

    constraints = []
    for description, admits in _FILTERS.items():
        remaining = [node for node in nodes if admits(pod_spec, node)]
        if len(remaining) < len(nodes):
            constraints.append(description)
        nodes = remaining
    return nodes, constraints


def _matches_selector(pod_spec: Object, node: Object) -> bool:
    selector = get_str_dict(pod_spec, "nodeSelector")
    return all(get_label(node, key) == value for key, value in selector.items())


def _matches_affinity(pod_spec: Object, node: Object) -> bool:
    affinity = get_dict(pod_spec, "affinity", "nodeAffinity", _REQUIRED_AFFINITY)
    if not affinity:
        return True
    terms = get_list(affinity, "nodeSelectorTerms")
    return any(parse_affinity_term(term).selects(read_node(node)) for term in terms)


def _is_schedulable(_pod_spec: Object, node: Object) -> bool:
    return is_ready(node) and not get_bool(node, "spec", "unschedulable")


def _tolerates_taints(pod_spec: Object, node: Object) -> bool:
    for taint in get_list(node, "spec", "taints"):
        if get_str(taint, "effect") == "PreferNoSchedule":
            continue
        if not any(_tolerates(toleration, taint) for toleration in get_list(pod_spec, "tolerations")):
            return False
    return True


def _tolerates(toleration: Object, taint: Object) -> bool:
    # An empty key or effect matches every taint.
    for field in ("key", "effect"):
        tolerated = get_str(toleration, field)
        actual = get_str(taint, field)
        if tolerated and tolerated != actual:
            return False

    if get_str(toleration, "operator") == "Exists":
        return True
    return get_str(toleration, "value") == get_str(taint, "value")


_FILTERS: dict[str, Callable[[Object, Object], bool]] = {
    "its nodeSelector": _matches_selector,
    "its node affinity": _matches_affinity,
    "Nodes that are cordoned or not Ready": _is_schedulable,
    "taints that it does not tolerate": _tolerates_taints,
}
"""The scheduler's filters by description. Each takes a pod spec and a Node, and returns whether the pod fits."""


def _check_addresses(facts: DoctorFacts, deployment: Object, nodes: list[Object]) -> Iterator[ResultRow]:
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


def _check_volumes(facts: DoctorFacts, deployment: Object) -> Iterator[ResultRow]:
    """Warn about each host path and node-local claim in which the Deployment keeps data."""
    for volume in get_list(pod_spec(deployment), "volumes"):
        path = get_str(volume, "hostPath", "path")
        if path and not any(PurePosixPath(path).is_relative_to(root) for root in _SYSTEM_PATHS):
            yield warning_row(f"{describe_object(deployment)} keeps files in {path} on its Node", _MOVE_THE_DATA)

    for claim in claims_of(deployment):
        for node in facts.nodes_with_claim(claim):
            message = f"{describe_object(deployment)} mounts the claim {claim}, which is on Node {node}"
            yield warning_row(message, _MOVE_THE_DATA)
