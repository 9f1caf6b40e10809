"""The labels and resources that a pod needs from its Node, and those that a Node offers."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from guards.kube.fields import items, mapping, required, string_map, strings, text
from guards.kube.ports import Object
from guards.storage.volumes import Node, Term, read_term

HOSTNAME = "kubernetes.io/hostname"
_VOLATILE_KEY = re.compile(r"version|uuid|serial|instance-id|hash$|^extensions\.talos\.dev/", re.IGNORECASE)
"""The labels whose values identify a host or a release, and so change with a replacement."""
_ZERO_QUANTITY = re.compile(r"0+(\.0*)?[A-Za-z]*")
_REQUIRED_AFFINITY = "requiredDuringSchedulingIgnoredDuringExecution"


@dataclass(frozen=True, slots=True)
class NodeOffer:
    """The properties of a Node that decide which pods can be scheduled on it."""

    name: str
    labels: Mapping[str, str]
    resources: frozenset[str]
    """The names of its extended resources and huge pages, such as `nvidia.com/gpu`."""
    taints: tuple[str, ...]

    def has_label(self, requirement: str) -> bool:
        """Return whether the Node meets a label requirement, written as `KEY` or `KEY=VALUE|VALUE`."""
        key, has_values, values = requirement.partition("=")
        if key not in self.labels:
            return False
        return not has_values or self.labels[key] in values.split("|")

    def meets_any(self, terms: tuple[Term, ...]) -> bool:
        """Return whether any of these node selector terms selects the Node."""
        node = Node(self.name, self.labels, ready=True)
        return any(term.selects(node) for term in terms)

    def is_volatile(self, key: str) -> bool:
        """Return whether a successor is expected to have another value for this label of the Node."""
        return self.labels[key] in (self.name, self.labels.get(HOSTNAME)) or bool(_VOLATILE_KEY.search(key))


@dataclass(frozen=True, slots=True)
class Needs:
    """What a pod requires of its Node. The operator `|` combines the requirements of two pods."""

    mandatory_labels: frozenset[str] = frozenset()
    """The labels that the Node must have in any case, each as `KEY` or `KEY=VALUE`."""
    terms: tuple[Term, ...] = ()
    """The alternatives of the required node affinity."""
    resources: frozenset[str] = frozenset()
    """The names of the extended resources and huge pages that the pod requests."""

    def __or__(self, other: "Needs") -> "Needs":
        mandatory_labels = self.mandatory_labels | other.mandatory_labels
        return Needs(
            mandatory_labels=mandatory_labels,
            terms=self.terms + other.terms,
            resources=self.resources | other.resources,
        )

    @property
    def labels(self) -> frozenset[str]:
        """The mandatory labels and those of all alternatives, each as `KEY`, or as `KEY=VALUE|VALUE`."""
        labels = set(self.mandatory_labels)
        for term in self.terms:
            for key, operator, values in term.labels:
                if operator == "In":
                    labels.add(f"{key}={'|'.join(values)}")
                elif operator in ("Exists", "Gt", "Lt"):
                    labels.add(key)
        return frozenset(labels)

    def names_node(self, name: str) -> bool:
        """Return whether the node affinity selects this Node by its name."""
        return any(("metadata.name", "In", (name,)) in term.fields for term in self.terms)

    def unmet_keys(self, node: NodeOffer) -> set[str]:
        """Return the keys of the missing labels that keep the pod from being scheduled on this Node."""
        labels = self.mandatory_labels if node.meets_any(self.terms) else self.labels
        return {label_key(label) for label in labels if not node.has_label(label)}


def label_key(requirement: str) -> str:
    return requirement.partition("=")[0]


def read_offer(node: Object) -> NodeOffer:
    taints = items(node, "spec", "taints")
    return NodeOffer(
        name=required(node, "metadata", "name"),
        labels=string_map(node, "labels"),
        resources=frozenset(_special_resources(mapping(node, "status", "allocatable"))),
        taints=tuple(f"{text(taint, 'key')}:{text(taint, 'effect')}" for taint in taints),
    )


def read_needs(pod_spec: Object) -> Needs:
    resources: set[str] = set()
    for container in (*items(pod_spec, "initContainers"), *items(pod_spec, "containers")):
        resources |= _special_resources(mapping(container, "resources", "requests"))
        resources |= _special_resources(mapping(container, "resources", "limits"))
    terms = items(pod_spec, "affinity", "nodeAffinity", _REQUIRED_AFFINITY, "nodeSelectorTerms")
    return Needs(
        mandatory_labels=frozenset(_mandatory_labels(pod_spec)),
        terms=tuple(map(read_term, terms)),
        resources=frozenset(resources),
    )


def _mandatory_labels(pod_spec: Object) -> set[str]:
    """Return the labels that the pod's `nodeSelector` and topology rules require."""
    labels = {f"{key}={value}" for key, value in strings(pod_spec, "nodeSelector").items()}
    # The scheduler passes over a Node that lacks one of these topology keys.
    for term in items(pod_spec, "affinity", "podAffinity", _REQUIRED_AFFINITY):
        labels.add(text(term, "topologyKey"))

    for constraint in items(pod_spec, "topologySpreadConstraints"):
        if text(constraint, "whenUnsatisfiable") == "DoNotSchedule":
            labels.add(text(constraint, "topologyKey"))
    return labels


def _special_resources(quantities: Object) -> set[str]:
    """Return the extended resources and huge pages with a quantity above zero. Every Node has the other resources."""
    names = set()
    for name, quantity in quantities.items():
        is_special = "/" in name or name.startswith("hugepages-")
        if is_special and not _ZERO_QUANTITY.fullmatch(str(quantity)):
            names.add(name)
    return names
