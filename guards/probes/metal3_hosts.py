"""Interpret one BareMetalHost: who has it, whether it may be used, and whether Metal3 can manage its power.

The holder of a host is the Metal3Machine that its `consumerRef` names.
"""

from collections.abc import Mapping
from functools import partial

from guards.core.preconditions.hosts import Host, HostProblem, HostState
from guards.kube.capi.conditions import get_condition
from guards.kube.fields import (
    get_annotation,
    get_dict,
    get_label,
    get_str,
    is_deleting,
)
from guards.kube.ports import Object
from guards.probes.consumers import namespaced_name, owner_machine_name
from guards.probes.metal3_reuse import REUSE_LABEL
from guards.shared.text import printable
from guards.shared.values import Ready

_MAX_REASON_CHARS = 60
_PAUSED = "baremetalhost.metal3.io/paused"
_DETACHED = "baremetalhost.metal3.io/detached"
_EXCLUDING_ANNOTATIONS = (_PAUSED, "capm3.metal3.io/unhealthy", "capi.metal3.io/unhealthy")
_PAUSED_WITH_CLUSTER = _PAUSED, "metal3.io/capm3"
"""The annotation key and value that Metal3 sets on a BareMetalHost for as long as the Cluster is paused."""
_UNCLAIMED_HOST_STATES = {
    "available": HostState.FREE,
    "ready": HostState.FREE,
    "deprovisioning": HostState.RELEASING,
    "preparing": HostState.RELEASING,
}
"""What the provisioning state of a host without a consumer means. In any other state, the host counts as taken."""


def describe_host(name: str, host_object: Object, holder: Object, namespace: str) -> Host:
    return Host(
        kind="BareMetalHost",
        name=name,
        state=_host_state(host_object, holder),
        machine_name=owner_machine_name(holder, namespace),
        power_problem=_power_problem(host_object),
    )


def find_holder(host: Object, machines: Mapping[str, Object], namespace: str) -> Object:
    """Return the Metal3Machine that holds this BareMetalHost, or an empty mapping if none in `namespace` does."""
    consumer = _consumer(host)
    if get_str(consumer, "kind") != "Metal3Machine":
        return {}
    consumer_namespace, consumer_name = namespaced_name(consumer)
    return machines.get(consumer_name, {}) if consumer_namespace == namespace else {}


def exclusion_reason(host: Object) -> HostProblem | None:
    """Return why Metal3 would give this BareMetalHost to no machine at all, or None if it may be used."""
    if is_deleting(host):
        return HostProblem("is being deleted", "register it again")
    for name in _EXCLUDING_ANNOTATIONS:
        value = get_annotation(host, name)
        if value is not None and (name, value) != _PAUSED_WITH_CLUSTER:
            return HostProblem(f"has the annotation {name}", "remove the annotation", blocks_deletion=name == _PAUSED)
    return None


def _host_state(host: Object, holder: Object) -> HostState:
    if _consumer(host):
        return HostState.RELEASING if is_deleting(holder) else HostState.TAKEN
    provisioning_state = get_str(host, "status", "provisioning", "state")
    return _UNCLAIMED_HOST_STATES.get(provisioning_state, HostState.TAKEN)


def _consumer(host: Object) -> Object:
    """Return the host's `consumerRef`, except one to a Cluster, with which Metal3 1.14 only reserves a free host."""
    consumer = get_dict(host, "spec", "consumerRef")
    if get_str(consumer, "kind") == "Cluster" and get_label(host, REUSE_LABEL):
        return {}
    return consumer


def _power_problem(host: Object) -> HostProblem | None:
    """Return why Metal3 cannot manage this BareMetalHost's power, or None if it can.

    Each such problem prevents deprovisioning, and therefore the Machine's deletion. `errorMessage` is not quoted: it
    can contain URLs with credentials, and changes between retries.
    """
    problem = partial(HostProblem, blocks_deletion=True)
    if get_annotation(host, _DETACHED) is not None or get_str(host, "status", "operationalStatus") == "detached":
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
