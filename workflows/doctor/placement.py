"""Work out on which Nodes the scheduler may place a pod. Free capacity and other pods are not considered."""

from collections.abc import Callable
from typing import NamedTuple

from guards.kube.fields import get_bool, get_dict, get_label, get_list, get_str, get_str_dict
from guards.kube.ports import Object
from guards.storage.affinity import parse_affinity_term
from guards.storage.volumes import is_ready, read_node

REQUIRED_AFFINITY = "requiredDuringSchedulingIgnoredDuringExecution"


class Placement(NamedTuple):
    """The Nodes on which a pod may run."""

    eligible_nodes: list[Object]
    constraints: list[str]
    """A description of each constraint that excludes other Nodes, such as "its nodeSelector"."""


def find_placement(pod_spec: Object, nodes: list[Object]) -> Placement:
    """Return the Nodes that can take the pod, and a description of each constraint that has excluded a Node."""
    # A pod with a nodeName bypasses the scheduler.
    if name := get_str(pod_spec, "nodeName"):
        named_nodes = [node for node in nodes if get_str(node, "metadata", "name") == name]
        return Placement(named_nodes, constraints=["its nodeName"])

    constraints = []
    for description, admits in _FILTERS.items():
        remaining = [node for node in nodes if admits(pod_spec, node)]
        if len(remaining) < len(nodes):
            constraints.append(description)
        nodes = remaining
    return Placement(nodes, constraints)


def _matches_selector(pod_spec: Object, node: Object) -> bool:
    selector = get_str_dict(pod_spec, "nodeSelector")
    return all(get_label(node, key) == value for key, value in selector.items())


def _matches_affinity(pod_spec: Object, node: Object) -> bool:
    affinity = get_dict(pod_spec, "affinity", "nodeAffinity", REQUIRED_AFFINITY)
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
