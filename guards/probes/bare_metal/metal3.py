"""Read the hosts of Metal3, so that a precondition can tell whether a machine's successor will find one.

A Metal3Machine can take only a BareMetalHost of its own namespace. The *holder* of a host is the Metal3Machine that its
`consumerRef` names.

Each host is described as it is now (`Host`), and as it will be once it is free, because its holder may leave it
reserved. For example, a worker of the pool `gpu` has host-1, and its template sets `nodeReuse`. On its release, the
host gets the node-reuse label `md-gpu`, and no other pool can take it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from guards.core.gate.preconditions.hosts import Host, HostClaim, HostProblem, HostState, Inventory, TemplateMatch
from guards.core.model import Pool
from guards.kube.access import CAPI_GROUP, INFRA_GROUP, METAL3_GROUP
from guards.kube.capi.conditions import get_condition
from guards.kube.fields import (
    get_annotation,
    get_bool,
    get_dict,
    get_label,
    get_list,
    get_metadata_map,
    get_str,
    get_str_dict,
    get_str_list,
    is_deleting,
)
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.bare_metal.consumers import make_host_claim, namespaced_name, owner_machine_name, wants_host
from guards.probes.context import ProbeContext
from guards.shared.labels import meets_host_requirement
from guards.shared.messages.text import printable
from guards.shared.naming import METAL3_PAUSED, RETIRED_HOST
from guards.shared.values import Ready, Reference

_MAX_REASON_CHARS = 60
_DETACHED = "baremetalhost.metal3.io/detached"
_EXCLUDING_ANNOTATIONS = (METAL3_PAUSED, "capm3.metal3.io/unhealthy", "capi.metal3.io/unhealthy")
_PAUSED_WITH_CLUSTER = (METAL3_PAUSED, "metal3.io/capm3")  # what Metal3 sets while the Cluster is paused
_UNCLAIMED_HOST_STATES = {
    "available": HostState.FREE,
    "ready": HostState.FREE,
    "deprovisioning": HostState.RELEASING,
    "preparing": HostState.RELEASING,
}
"""What the provisioning state of a host without a consumer means. In any other state, the host counts as taken."""

_MAX_LABEL_CHARS = 63  # the longest value of a Kubernetes label
_MAX_TERM_CHARS = 200

_REUSE_LABEL = f"{INFRA_GROUP}/node-reuse"


@dataclass(frozen=True, slots=True)
class _Candidate:
    """The properties of a BareMetalHost that determine which machines may use it once it is free."""

    labels: Mapping[str, str]
    reserved_for: str  # the value of the node-reuse label, such as `md-NAME`; empty if any pool may take it
    excluded: HostProblem | None


class _SelectorTerm(NamedTuple):
    """One requirement of a `hostSelector`, such as `rack in a,b`."""

    label: str
    operator: str
    values: tuple[str, ...]


def read_inventory(context: ProbeContext, templates: Mapping[Pool, Object]) -> Inventory:
    """Return the Metal3 inventory of the Cluster's namespace, using two list requests.

    It has the BareMetalHosts, the machines that are waiting for a host, and the hosts that each pool accepts.
    `templates` has the Metal3MachineTemplate from which each pool creates its new machines.
    """
    namespace = context.namespace
    machine_kind = context.cluster.discovered(INFRA_GROUP, "Metal3Machine")
    machines = context.list_by_name(machine_kind, namespace)
    new_templates = {_reuse_label_of_pool(pool): template for pool, template in templates.items()}

    host_kind = context.cluster.discovered(METAL3_GROUP, "BareMetalHost")

    hosts = []
    candidates = {}
    machines_with_a_host = set()
    for name, host_object in context.list_by_name(host_kind, namespace).items():
        holder = _find_holder(host_object, machines, namespace)
        machines_with_a_host.add(get_str(holder, "metadata", "name"))
        host = Host(
            kind="BareMetalHost",
            name=name,
            state=_host_state(host_object, holder),
            machine_name=owner_machine_name(holder, namespace),
            power_problem=_power_problem(host_object),
            is_retired=get_annotation(host_object, METAL3_PAUSED) == RETIRED_HOST,
        )
        hosts.append(host)
        candidates[name] = _describe_candidate(host_object, _future_reservation(context, holder, new_templates))

    hostless_machines = [machine for name, machine in machines.items() if name not in machines_with_a_host]
    pending_claims = _pending_claims(hostless_machines, candidates, namespace)

    return Inventory(tuple(hosts), tuple(pending_claims), _match_templates(templates, candidates))


def _match_templates(
    templates: Mapping[Pool, Object], candidates: Mapping[str, _Candidate]
) -> dict[str, TemplateMatch]:
    matches = {}
    for pool, template in templates.items():
        spec = get_dict(template, "spec", "template", "spec")
        matches[pool.reference] = TemplateMatch(_find_unusable_hosts(spec, _reuse_label_of_pool(pool), candidates))
    return matches


def _pending_claims(machines: list[Object], candidates: Mapping[str, _Candidate], namespace: str) -> list[HostClaim]:
    """Return a claim for each of these Metal3Machines that wants a host and has not been provisioned yet."""
    claims = []
    for machine in machines:
        if wants_host(machine) and not get_str(machine, "spec", "providerID"):
            problems_by_host = _find_unusable_hosts(
                get_dict(machine, "spec"), _reuse_label_of_machine(machine), candidates
            )
            usable_hosts = frozenset(candidates.keys() - problems_by_host.keys())
            claims.append(make_host_claim("Metal3Machine", machine, namespace, usable_hosts))
    return claims


def _describe_candidate(host: Object, reservation_on_release: str) -> _Candidate:
    reserved_for = reservation_on_release or get_label(host, _REUSE_LABEL) or ""
    return _Candidate(get_metadata_map(host, "labels"), reserved_for, _exclusion_reason(host))


def _find_holder(host: Object, machines: Mapping[str, Object], namespace: str) -> Object:
    """Return the Metal3Machine that holds this BareMetalHost, or an empty mapping if none in `namespace` does."""
    consumer = _consumer(host)
    if get_str(consumer, "kind") != "Metal3Machine":
        return {}
    consumer_namespace, consumer_name = namespaced_name(consumer)
    if consumer_namespace != namespace:
        return {}
    return machines.get(consumer_name, {})


def _exclusion_reason(host: Object) -> HostProblem | None:
    """Return why Metal3 would give this BareMetalHost to no machine at all, or None if it may be used."""
    if is_deleting(host):
        return HostProblem("is being deleted", "register it again")
    for name in _EXCLUDING_ANNOTATIONS:
        value = get_annotation(host, name)
        if value is not None and (name, value) != _PAUSED_WITH_CLUSTER:
            return HostProblem(
                f"has the annotation {name}", "remove the annotation", blocks_deletion=name == METAL3_PAUSED
            )
    return None


def _host_state(host: Object, holder: Object) -> HostState:
    if _consumer(host):
        return HostState.RELEASING if is_deleting(holder) else HostState.TAKEN
    if _is_detached(host):
        return HostState.TAKEN
    provisioning_state = get_str(host, "status", "provisioning", "state")
    return _UNCLAIMED_HOST_STATES.get(provisioning_state, HostState.TAKEN)


def _is_detached(host: Object) -> bool:
    return get_annotation(host, _DETACHED) is not None or get_str(host, "status", "operationalStatus") == "detached"


def _consumer(host: Object) -> Object:
    """Return the host's `consumerRef`, except one to a Cluster, with which Metal3 1.14 only reserves a free host."""
    consumer = get_dict(host, "spec", "consumerRef")
    if get_str(consumer, "kind") == "Cluster" and get_label(host, _REUSE_LABEL):
        return {}
    return consumer


def _power_problem(host: Object) -> HostProblem | None:
    """Return why Metal3 cannot manage this BareMetalHost's power, or None if it can.

    Each such problem prevents deprovisioning, and therefore the Machine's deletion. `errorMessage` is not quoted: it
    can contain URLs with credentials, and changes between retries.
    """
    problem = partial(HostProblem, blocks_deletion=True)
    if _is_detached(host):
        return problem("is detached, so Metal3 does not manage its power", f"remove the annotation {_DETACHED}")

    error = get_str(host, "status", "errorType")
    # A bad image leaves the host with a "provisioning error". When the user reverts the image, the machine must still
    # be replaceable, so this error is ignored. Deprovisioning clears it.
    is_provisioning = bool(_consumer(host)) and get_str(host, "status", "provisioning", "state") != "provisioned"
    is_ignored = is_provisioning and error == "provisioning error"
    if get_str(host, "status", "errorMessage") and not is_ignored:
        error_type = printable(error, _MAX_REASON_CHARS) or "no type"
        return problem(f"reports an error ({error_type})", "fix its status.errorMessage")

    manageable = get_condition(host, ("status", "conditions"), "Manageable")
    if manageable.status is Ready.FALSE:
        return problem(
            f"is not manageable ({printable(manageable.reason, _MAX_REASON_CHARS)})", "check its BMC and credentials"
        )
    return None


def _find_unusable_hosts(
    spec: Object, reuse_label: str, candidates: Mapping[str, _Candidate]
) -> dict[str, HostProblem]:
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
            fix = f"remove the label {_REUSE_LABEL}, and any consumerRef of kind Cluster"
            problems_by_host[name] = HostProblem(cause, fix)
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


def _future_reservation(context: ProbeContext, holder: Object, new_templates: Mapping[str, Object]) -> str:
    """Return the node-reuse label that the host gets when this Metal3Machine releases it, or "" for no label.

    The machine's original template must set `nodeReuse`. For a control plane, the new template must set it too, because
    some provider versions read one template and some the other.
    """
    reuse_label = _reuse_label_of_machine(holder)
    cloned_from = get_annotation(holder, f"{CAPI_GROUP}/cloned-from-name") or ""
    original_template = context.find_template(Reference(INFRA_GROUP, "Metal3MachineTemplate", cloned_from))
    if original_template is None:
        return ""

    relevant_templates = [original_template]
    is_control_plane = reuse_label.startswith("cp-")
    if is_control_plane and reuse_label in new_templates:
        relevant_templates.append(new_templates[reuse_label])
    reuses_hosts = all(get_bool(template, "spec", "nodeReuse") for template in relevant_templates)
    return reuse_label if reuses_hosts else ""


def _reuse_label_of_pool(pool: Pool) -> str:
    if pool.scope is Scope.CONTROL_PLANE:
        return f"cp-{pool.name}"
    return f"md-{pool.name}"


def _reuse_label_of_machine(machine: Object) -> str:
    """Return the value, such as `md-NAME`, that identifies this Metal3Machine's pool in Metal3's node-reuse label."""
    if name := get_label(machine, f"{CAPI_GROUP}/deployment-name"):
        return f"md-{name}"
    if name := get_label(machine, f"{CAPI_GROUP}/control-plane-name"):
        return f"cp-{name}"
    return ""
