"""Match objects against the `target:` of a kustomize patch."""

import re

from guards.shared.labels import meets_host_requirement
from guards.shared.located import YamlNode
from workflows.gitops.kustomize.merge import KustomizeError
from workflows.gitops.objects import Object

CLUSTER_SCOPED_KINDS = {
    "": ["ComponentStatus", "Namespace", "Node", "PersistentVolume"],
    "admissionregistration.k8s.io": ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"],
    "apiextensions.k8s.io": ["CustomResourceDefinition"],
    "apiregistration.k8s.io": ["APIService"],
    "certificates.k8s.io": ["CertificateSigningRequest"],
    "flowcontrol.apiserver.k8s.io": ["FlowSchema", "PriorityLevelConfiguration"],
    "networking.k8s.io": ["IngressClass"],
    "node.k8s.io": ["RuntimeClass"],
    "policy": ["PodSecurityPolicy"],
    "rbac.authorization.k8s.io": ["ClusterRole", "ClusterRoleBinding"],
    "scheduling.k8s.io": ["PriorityClass"],
    "storage.k8s.io": ["CSIDriver", "CSINode", "StorageClass", "VolumeAttachment"],
}
"""The kinds that kustomize treats as cluster-scoped, by API group. It treats all custom resources as namespaced."""
_MAX_REPETITIONS = 3
_MAX_PATTERN_CHARS_IN_MESSAGE = 60

_KEY = r"\s*(?P<key>[\w./-]+)\s*"
_EXISTS_TERM = re.compile(_KEY)
_ABSENT_TERM = re.compile(rf"\s*!{_KEY}")
_EQUALITY_TERM = re.compile(rf"{_KEY}(?P<operator>==|=|!=)\s*(?P<value>[\w.-]*)\s*")
_SET_TERM = re.compile(rf"{_KEY}(?P<operator>in|notin)\s*\((?P<values>[^()]*)\)\s*")

_BACKTRACKING_SYNTAX = re.compile(r"\)[*+?{]|\\[1-9]")
"""Matches a repeated group or a backreference, on which Python's regex engine could hang."""
_REPETITION = re.compile(r"[*+{]")
"""Matches repetition operators. Unlike Go's regex engine, Python's could hang on a pattern with too many."""


def effective_namespace(item: Object, namespace: str) -> str:
    """Return the namespace by which kustomize identifies the object.

    An empty `namespace` becomes `default`. A cluster-scoped object gets a fixed placeholder.
    """
    if item.kind in CLUSTER_SCOPED_KINDS.get(item.group, ()):
        return "_non_namespaceable_"
    return namespace or "default"


def matches_target(target: YamlNode, item: Object) -> bool:
    """Return whether a patch target selects the object. Raises KustomizeError for an invalid selector.

    Fields are anchored regular expressions, and an absent field matches everything. A name or namespace may match
    either as it is now, or as it was before any kustomization changed it.
    """
    original_namespace, original_name = item.namespace, item.name
    if item.former_names:
        original_namespace, original_name = item.former_names[0]

    values_by_field = {
        "group": [item.group],
        "version": [item.version],
        "kind": [item.kind],
        "name": [original_name, item.name],
        "namespace": [effective_namespace(item, original_namespace), effective_namespace(item, item.namespace)],
    }
    # Every pattern is tried, so that an invalid one raises even if another has already failed to match.
    matches = [_matches_pattern(target.text(field), values) for field, values in values_by_field.items()]
    return (
        all(matches)
        and _matches_selector(target.text("labelSelector"), item.root.entries("metadata", "labels"))
        and _matches_selector(target.text("annotationSelector"), item.root.entries("metadata", "annotations"))
    )


def _matches_pattern(pattern: str, values: list[str]) -> bool:
    if not pattern:
        return True
    repetitions = len(_REPETITION.findall(pattern))
    if _BACKTRACKING_SYNTAX.search(pattern) or repetitions > _MAX_REPETITIONS:
        raise KustomizeError(f"target {pattern[:_MAX_PATTERN_CHARS_IN_MESSAGE]!r} is not one that verify can follow")
    try:
        return any(re.fullmatch(pattern, value) is not None for value in values)
    except re.error as error:
        raise KustomizeError(f"target {pattern!r} is not a regular expression") from error


def _matches_selector(selector: str, labels: dict[str, YamlNode]) -> bool:
    """Return whether labels or annotations satisfy every term of a selector such as `tier=gpu,zone in (a,b)`."""
    if not selector:
        return True
    terms = re.split(r",(?![^(]*\))", selector)  # not at the commas of `in (a,b)`
    return all(_matches_term(selector, term, labels) for term in terms)


def _matches_term(selector: str, term: str, labels: dict[str, YamlNode]) -> bool:
    key, operator, values = _parse_term(selector, term)
    label = str(labels[key].value) if key in labels else None
    # Metal3's host selectors have the operators of label selectors, so one function evaluates both.
    return meets_host_requirement(label, operator, values)


def _parse_term(selector: str, term: str) -> tuple[str, str, tuple[str, ...]]:
    """Return the key, operator and values of a term such as `key`, `!key`, `key=value` or `key in (a,b)`."""
    if match := _EXISTS_TERM.fullmatch(term):
        return match["key"], "exists", ()
    if match := _ABSENT_TERM.fullmatch(term):
        return match["key"], "!", ()
    if match := _EQUALITY_TERM.fullmatch(term):
        return match["key"], match["operator"], (match["value"],)
    if match := _SET_TERM.fullmatch(term):
        return match["key"], match["operator"], tuple(value.strip() for value in match["values"].split(","))
    raise KustomizeError(f"selector {selector!r} is not valid")
