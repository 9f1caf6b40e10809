"""Evaluate a required node affinity, and find out whether it pins a volume to one Node.

An affinity is a list of *terms*, and selects a Node if any term does. A term selects a Node that meets all of its
*requirements*. For example, `kubernetes.io/hostname In (worker-1)` selects one Node, and so *pins* a volume to it. An
affinity for a zone with three Nodes pins nothing.

A cluster may have thousands of volumes. A caller therefore runs `index_by_label` once, and passes the index to
`find_pinned_nodes` for each affinity. The index only saves time, and does not change the result.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from guards.kube.fields import get_list, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.labels import meets_expression


class Requirement(NamedTuple):
    """A requirement of a node selector, such as `kubernetes.io/hostname In (a, b)`."""

    key: str
    operator: str
    values: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Node:
    name: str
    labels: Mapping[str, str]
    ready: bool
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class AffinityTerm:
    """A term of a node affinity. An empty one selects no Node."""

    match_expressions: tuple[Requirement, ...]
    match_fields: tuple[Requirement, ...]

    def selects(self, node: Node) -> bool:
        met = [_is_met(requirement, node.labels) for requirement in self.match_expressions]
        met += [_is_met(requirement, {"metadata.name": node.name}) for requirement in self.match_fields]
        return bool(met) and all(met)


def index_by_label(nodes: Iterable[Node]) -> dict[tuple[str, str], list[Node]]:
    """Group the Nodes by each (key, value) that an affinity can select: their labels, and their name field."""
    by_label: dict[tuple[str, str], list[Node]] = {}
    for node in nodes:
        for label in node.labels.items():
            by_label.setdefault(label, []).append(node)
        by_label.setdefault(("metadata.name", node.name), []).append(node)
    return by_label


def find_pinned_nodes(
    terms: tuple[AffinityTerm, ...], nodes: Collection[Node], by_label: Mapping[tuple[str, str], list[Node]]
) -> set[str]:
    """Return the name of the only Node that an affinity selects. Empty if it selects several.

    If no Node matches, return the names that the affinity spells out: a machine outlives its deleted Node.
    """
    selected: set[str] = set()
    for term in terms:
        for node in _candidate_nodes(term, nodes, by_label):
            if term.selects(node):
                selected.add(node.name)
            if len(selected) > 1:
                return set()
    return selected or _literal_node_names(terms)


def _literal_node_names(terms: tuple[AffinityTerm, ...]) -> set[str]:
    """Return the value of each `In` requirement that has only one value, which may be the name of a deleted Node."""
    names = set()
    for term in terms:
        for _, operator, values in (*term.match_expressions, *term.match_fields):
            if operator == "In" and len(values) == 1:
                names.add(values[0])
    return names


def _candidate_nodes(
    term: AffinityTerm, nodes: Collection[Node], by_label: Mapping[tuple[str, str], list[Node]]
) -> Iterable[Node]:
    """Return the Nodes that meet the term's narrowest `In`, so that not every volume is compared with every Node."""
    narrowest: Iterable[Node] = nodes
    fewest = len(nodes)
    for key, operator, values in (*term.match_fields, *term.match_expressions):
        if operator != "In":
            continue
        groups = [by_label.get((key, value), []) for value in values]
        count = sum(map(len, groups))
        if count < fewest:
            narrowest = chain.from_iterable(groups)
            fewest = count
    return narrowest


def _is_met(requirement: Requirement, actual: Mapping[str, str]) -> bool:
    """Return whether a Node's labels or fields meet one requirement of a node selector."""
    key, operator, values = requirement
    if operator not in ("Gt", "Lt"):
        return meets_expression(actual.get(key), operator, values)
    try:
        difference = int(actual[key]) - int(values[0])
    except LookupError, ValueError:
        return False  # a label that is missing or is not a number is neither greater nor less
    return difference > 0 if operator == "Gt" else difference < 0


def parse_affinity_term(term: Object) -> AffinityTerm:
    return AffinityTerm(_parse_requirements(term, "matchExpressions"), _parse_requirements(term, "matchFields"))


def _parse_requirements(term: Object, key: str) -> tuple[Requirement, ...]:
    return tuple(_parse_requirement(requirement) for requirement in get_list(term, key))


def _parse_requirement(manifest: Object) -> Requirement:
    return Requirement(
        key=get_str(manifest, "key"),
        operator=get_str(manifest, "operator"),
        values=get_str_list(manifest, "values"),
    )
