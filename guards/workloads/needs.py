"""The labels, resources and drivers that a pod needs from its Node, and those that a Node offers."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from guards.kube.fields import (
    get_annotation,
    get_bool,
    get_dict,
    get_list,
    get_metadata_map,
    get_str,
    get_str_dict,
    require_str,
)
from guards.kube.ports import Object
from guards.shared.naming import RUN_CORDON_ANNOTATION
from guards.storage.affinity import AffinityTerm, Node, parse_affinity_term

HOSTNAME_LABEL = "kubernetes.io/hostname"
NO_LOAD_BALANCERS_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"
"""kubeadm and Talos set it on each new control-plane Node, and owners of small clusters often remove it by hand."""
_VOLATILE_KEY = re.compile(
    r"version|uuid|serial|(instance|node|machine|host|server|boot)[-_.]?id|hash$|^extensions\.talos\.dev/",
    re.IGNORECASE,
)
"""The labels whose values identify a host or a release, and so change with a replacement."""
_VOLATILE_VALUE = re.compile(r"v?\d+\.\d+\.\d+.*|v\d+\.\d+|[0-9a-f]{8}(-?[0-9a-f]{4}){2,}[-0-9a-f]*", re.IGNORECASE)
"""A version or an ID under any other key."""
_JUDGED_ELSEWHERE = re.compile(r"node\.kubernetes\.io/(not-ready|unreachable|\w+-pressure|unschedulable):")
"""The taints that only repeat a cordon, or a condition that makes the Node's Machine unavailable."""
_ZERO_QUANTITY = re.compile(r"0+(\.0*)?[A-Za-z]*")  # a Kubernetes quantity such as `0` or `0Gi`
_REQUIRED_AFFINITY = "requiredDuringSchedulingIgnoredDuringExecution"


@dataclass(frozen=True, slots=True)
class NodeCapabilities:
    """The properties of a Node that decide which pods can be scheduled on it."""

    name: str
    labels: Mapping[str, str]
    uid: str = ""
    resource_names: frozenset[str] = frozenset()  # of its extended resources and huge pages, such as `nvidia.com/gpu`
    driver_names: frozenset[str] = frozenset()  # of its CSI and DRA drivers, which are read separately
    taints: tuple[str, ...] = ()
    has_foreign_cordon: bool = False  # whether it is cordoned, and not by a run

    @property
    def hostname(self) -> str:
        return self.labels.get(HOSTNAME_LABEL, "")

    @property
    def repelling_taints(self) -> tuple[str, ...]:
        """The taints that keep pods away."""
        repelling = [taint for taint in self.taints if taint.endswith((":NoSchedule", ":NoExecute"))]
        return tuple(sorted(taint for taint in repelling if not _JUDGED_ELSEWHERE.match(taint)))

    def has_label(self, requirement: str) -> bool:
        """Return whether the Node meets a label requirement, written as `KEY` or `KEY=VALUE|VALUE`."""
        key, has_values, values = requirement.partition("=")
        if key not in self.labels:
            return False
        return not has_values or self.labels[key] in values.split("|")

    def matches_any_term(self, terms: tuple[AffinityTerm, ...]) -> bool:
        """Return whether any of these node selector terms selects the Node."""
        node = Node(self.name, self.labels, ready=True)
        return any(term.selects(node) for term in terms)

    def is_volatile_label(self, key: str) -> bool:
        """Return whether a successor is expected to have another value for this label of the Node."""
        is_node_name = self.labels[key] in (self.name, self.hostname)
        return is_node_name or bool(_VOLATILE_KEY.search(key) or _VOLATILE_VALUE.fullmatch(self.labels[key]))


@dataclass(frozen=True, slots=True)
class NodeRequirements:
    """What a pod requires of its Node. The operator `|` combines the requirements of two pods."""

    mandatory_labels: frozenset[str] = frozenset()
    """The labels that the Node must have in any case, each as `KEY` or `KEY=VALUE`."""
    node_affinity_terms: tuple[AffinityTerm, ...] = ()  # the alternatives of the required node affinity
    resource_names: frozenset[str] = frozenset()
    """The names of the extended resources and huge pages that the pod requests."""
    driver_names: frozenset[str] = frozenset()

    def __or__(self, other: NodeRequirements) -> NodeRequirements:
        return NodeRequirements(
            mandatory_labels=self.mandatory_labels | other.mandatory_labels,
            node_affinity_terms=self.node_affinity_terms + other.node_affinity_terms,
            resource_names=self.resource_names | other.resource_names,
            driver_names=self.driver_names | other.driver_names,
        )

    @property
    def labels(self) -> frozenset[str]:
        """The mandatory labels and those of all alternatives, each as `KEY`, or as `KEY=VALUE|VALUE`."""
        labels = set(self.mandatory_labels)
        for term in self.node_affinity_terms:
            for key, operator, values in term.match_expressions:
                if operator == "In":
                    labels.add(f"{key}={'|'.join(values)}")
                elif operator in ("Exists", "Gt", "Lt"):
                    labels.add(key)
        return frozenset(labels)

    @property
    def pinned_hostname(self) -> str:
        """The only hostname that the pod accepts, or ""."""
        prefix = f"{HOSTNAME_LABEL}="
        hostnames = [label.removeprefix(prefix) for label in self.labels if label.startswith(prefix)]
        return hostnames[0] if len(hostnames) == 1 and "|" not in hostnames[0] else ""

    def selects_node_by_name(self, name: str) -> bool:
        """Return whether the node affinity selects this Node by its name."""
        return any(("metadata.name", "In", (name,)) in term.match_fields for term in self.node_affinity_terms)

    def selects(self, node: NodeCapabilities) -> bool:
        """Return whether the Node's name and labels let the pod be scheduled there."""
        meets_affinity = not self.node_affinity_terms or node.matches_any_term(self.node_affinity_terms)
        return meets_affinity and all(map(node.has_label, self.mandatory_labels))

    def missing_label_keys(self, node: NodeCapabilities) -> set[str]:
        """Return the keys of the missing labels that keep the pod from being scheduled on this Node."""
        labels = self.labels
        if node.matches_any_term(self.node_affinity_terms):
            labels = self.mandatory_labels  # one alternative is met, so the others do not matter
        return {label_key(label) for label in labels if not node.has_label(label)}


def label_key(requirement: str) -> str:
    return requirement.partition("=")[0]


def read_node_capabilities(node: Object) -> NodeCapabilities:
    taints = get_list(node, "spec", "taints")
    is_cordoned = get_bool(node, "spec", "unschedulable")
    return NodeCapabilities(
        name=require_str(node, "metadata", "name"),
        uid=get_str(node, "metadata", "uid"),
        labels=get_metadata_map(node, "labels"),
        resource_names=frozenset(_special_resources(get_dict(node, "status", "allocatable"))),
        taints=tuple(f"{get_str(taint, 'key')}:{get_str(taint, 'effect')}" for taint in taints),
        has_foreign_cordon=is_cordoned and get_annotation(node, RUN_CORDON_ANNOTATION) is None,
    )


def read_node_requirements(pod_spec: Object) -> NodeRequirements:
    resources: set[str] = set()
    for container in (*get_list(pod_spec, "initContainers"), *get_list(pod_spec, "containers")):
        resources |= _special_resources(get_dict(container, "resources", "requests"))
        resources |= _special_resources(get_dict(container, "resources", "limits"))

    terms = get_list(pod_spec, "affinity", "nodeAffinity", _REQUIRED_AFFINITY, "nodeSelectorTerms")
    inline_drivers = (get_str(volume, "csi", "driver") for volume in get_list(pod_spec, "volumes"))
    return NodeRequirements(
        mandatory_labels=frozenset(_mandatory_labels(pod_spec)),
        node_affinity_terms=tuple(map(parse_affinity_term, terms)),
        resource_names=frozenset(resources),
        driver_names=frozenset(filter(None, inline_drivers)),
    )


def _mandatory_labels(pod_spec: Object) -> set[str]:
    """Return the labels that the pod's `nodeSelector` and topology rules require."""
    labels = {f"{key}={value}" for key, value in get_str_dict(pod_spec, "nodeSelector").items()}

    # The scheduler passes over a Node that lacks one of these topology keys.
    for term in get_list(pod_spec, "affinity", "podAffinity", _REQUIRED_AFFINITY):
        labels.add(get_str(term, "topologyKey"))
    for constraint in get_list(pod_spec, "topologySpreadConstraints"):
        if get_str(constraint, "whenUnsatisfiable") == "DoNotSchedule":
            labels.add(get_str(constraint, "topologyKey"))
    return labels


def _special_resources(quantities: Object) -> set[str]:
    """Return the extended resources and huge pages with a quantity above zero. Every Node has the other resources."""
    names = set()
    for name, quantity in quantities.items():
        is_special = "/" in name or name.startswith("hugepages-")
        if is_special and not _ZERO_QUANTITY.fullmatch(str(quantity)):
            names.add(name)
    return names
