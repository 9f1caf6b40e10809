"""Match objects against the `target:` of a kustomize patch."""

import re

from guards.shared.labels import meets_host_requirement
from workflows.verify.kustomize.merge import KustomizeError
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode

CLUSTER_SCOPED = frozenset(
    {
        *(("admissionregistration.k8s.io", f"{kind}WebhookConfiguration") for kind in ("Mutating", "Validating")),
        ("apiextensions.k8s.io", "CustomResourceDefinition"),
        ("apiregistration.k8s.io", "APIService"),
        ("certificates.k8s.io", "CertificateSigningRequest"),
        *(("flowcontrol.apiserver.k8s.io", kind) for kind in ("FlowSchema", "PriorityLevelConfiguration")),
        ("networking.k8s.io", "IngressClass"),
        ("node.k8s.io", "RuntimeClass"),
        ("policy", "PodSecurityPolicy"),
        *(("rbac.authorization.k8s.io", kind) for kind in ("ClusterRole", "ClusterRoleBinding")),
        ("scheduling.k8s.io", "PriorityClass"),
        *(("storage.k8s.io", kind) for kind in ("CSIDriver", "CSINode", "StorageClass", "VolumeAttachment")),
        *(("", kind) for kind in ("ComponentStatus", "Namespace", "Node", "PersistentVolume")),
    }
)
"""The (group, kind) pairs that kustomize treats as cluster-scoped. It treats all custom resources as namespaced."""
_NO_NAMESPACE = "_non_namespaceable_"
_MAX_REPETITIONS = 3
_MAX_QUOTED_CHARACTERS = 60

_SELECTOR_TERM = re.compile(
    r"\s*(?:(?P<no>!)\s*(?P<absent>[\w./-]+)|(?P<key>[\w./-]+)\s*"
    r"(?:(?P<sign>==|=|!=)\s*(?P<value>[\w.-]*)|(?P<set>in|notin)\s*\((?P<values>[^()]*)\))?)\s*"
)
"""Matches one term of a label selector: `!key`, `key`, `key=value`, `key!=value` or `key in (a,b)`."""

_BACKTRACKING_SYNTAX = re.compile(r"\)[*+?{]|\\[1-9]")
"""Matches a repeated group or a backreference, on which Python's regex engine could hang."""
_REPETITION = re.compile(r"[*+{]")
"""Matches the repetition operators in a patch target's regular expression.

A pattern with too many is rejected, because Python's regex engine could hang on it, unlike Go's.
"""


def effective_namespace(item: Object, namespace: str) -> str:
    """Return the namespace by which kustomize identifies the object.

    An empty `namespace` becomes `default`. A cluster-scoped object gets a fixed placeholder.
    """
    if (item.group, item.kind) in CLUSTER_SCOPED:
        return _NO_NAMESPACE
    return namespace or "default"


def matches_target(target: YamlNode, item: Object) -> bool:
    """Return whether a patch target selects the object. Raises KustomizeError for an invalid selector.

    Fields are anchored regular expressions, and an absent field matches everything.
    """
    original_namespace, original_name = item.namespace, item.name
    if item.former_names:
        original_namespace, original_name = item.former_names[0]

    fields = {
        "group": [item.group],
        "version": [item.version],
        "kind": [item.kind],
        "name": [original_name, item.name],
        "namespace": [effective_namespace(item, original_namespace), effective_namespace(item, item.namespace)],
    }
    # Every pattern is tried, so that an invalid one raises even if another has already failed to match.
    matches = [_matches_pattern(target.text(field), values) for field, values in fields.items()]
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
        raise KustomizeError(f"target {pattern[:_MAX_QUOTED_CHARACTERS]!r} is not one that verify can follow")
    try:
        return any(re.fullmatch(pattern, value) is not None for value in values)
    except re.error as error:
        raise KustomizeError(f"target {pattern!r} is not a regular expression") from error


def _matches_selector(selector: str, labels: dict[str, YamlNode]) -> bool:
    if not selector:
        return True
    terms = re.split(r",(?![^(]*\))", selector)  # not at the commas of `in (a,b)`
    return all(_matches_term(selector, term, labels) for term in terms)


def _matches_term(selector: str, term: str, labels: dict[str, YamlNode]) -> bool:
    match = _SELECTOR_TERM.fullmatch(term)
    if match is None:
        raise KustomizeError(f"selector {selector!r} is not valid")

    key = match["absent"] or match["key"]
    label = str(labels[key].value) if key in labels else None
    if match["sign"]:
        return meets_host_requirement(label, match["sign"], (match["value"],))
    if match["set"]:
        values = tuple(value.strip() for value in match["values"].split(","))
        return meets_host_requirement(label, match["set"], values)
    operator = "!" if match["no"] else "exists"
    return meets_host_requirement(label, operator, ())
