"""Find the BareMetalHosts that a Metal3Machine would not take: excluded, reserved, or outside its `hostSelector`."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.preconditions.hosts import HostProblem
from guards.kube.fields import (
    get_label,
    get_list,
    get_metadata_map,
    get_str,
    get_str_dict,
    get_str_list,
)
from guards.kube.ports import Object
from guards.probes.metal3_hosts import exclusion_reason
from guards.probes.metal3_reuse import REUSE_LABEL
from guards.shared.labels import meets_host_requirement
from guards.shared.text import printable

_MAX_LABEL_CHARS = 63  # the longest value of a Kubernetes label
_MAX_TERM_CHARS = 200


class _SelectorTerm(NamedTuple):
    """One requirement of a `hostSelector`, such as `rack in a,b`."""

    label: str
    operator: str
    values: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Candidate:
    """The properties of a BareMetalHost that determine which machines may use it once it is free."""

    labels: Mapping[str, str]
    reserved_for: str
    """The value of the node-reuse label, such as `md-NAME`. Empty if any pool may take the host."""
    excluded: HostProblem | None


def describe_candidate(host: Object, reservation_on_release: str) -> Candidate:
    reserved_for = reservation_on_release or get_label(host, REUSE_LABEL) or ""
    return Candidate(get_metadata_map(host, "labels"), reserved_for, exclusion_reason(host))


def find_unusable_hosts(spec: Object, reuse_label: str, candidates: Mapping[str, Candidate]) -> dict[str, HostProblem]:
    """Return the hosts that a Metal3Machine with this spec would not take."""
    labels = get_str_dict(spec, "hostSelector", "matchLabels")
    terms = [_SelectorTerm(label, "=", (value,)) for label, value in labels.items()]
    for expression in get_list(spec, "hostSelector", "matchExpressions"):
        key = get_str(expression, "key")
        operator = get_str(expression, "operator").lower()
        terms.append(_SelectorTerm(key, operator, get_str_list(expression, "values")))

    problems_by_host = {}
    for name, host in candidates.items():
        unmet = _first_unmet_term(terms, host.labels)
        if host.excluded:
            problems_by_host[name] = host.excluded
        elif host.reserved_for and host.reserved_for != reuse_label:
            cause = f"is reserved for {printable(host.reserved_for, _MAX_LABEL_CHARS)}"
            problems_by_host[name] = HostProblem(
                cause, f"remove the label {REUSE_LABEL}, and any consumerRef of kind Cluster"
            )
        elif unmet is not None:
            cause = f"does not match the hostSelector of the new template ({printable(unmet, _MAX_TERM_CHARS)})"
            problems_by_host[name] = HostProblem(cause, "correct the selector in git or the host's labels")
    return problems_by_host


def _first_unmet_term(terms: list[_SelectorTerm], labels: Mapping[str, str]) -> str | None:
    """Return the first term of a host selector that the labels do not meet, as in `rack in a,b`, or None."""
    for name, operator, values in terms:
        if not meets_host_requirement(labels.get(name), operator, values):
            return f"{name} {operator} {','.join(values)}".strip()
    return None
