"""Parse a v1beta1 or v1beta2 Machine object into a MachineRow with the fields that the rules need."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta

from guards.core.evidence import is_ip
from guards.core.model import MachineFacts, Ready
from guards.kube.capi import causes
from guards.kube.capi.causes import MAX_REASON_CHARS
from guards.kube.capi.conditions import (
    CONDITIONS_PATH,
    LEGACY_CONDITIONS_PATH,
    Condition,
    conditions_by_type,
    get_condition,
)
from guards.kube.capi.control_planes.adapter import ControlPlaneMachine
from guards.kube.capi.drains import read_drain_timeout
from guards.kube.capi.machine_health import (
    Health,
    is_failing,
    is_kubelet_silent,
    node_ready_condition,
    read_health,
    read_legacy_health,
    was_never_available,
    was_never_ready,
)
from guards.kube.capi.references import parse_reference
from guards.kube.capi.teardown import read_teardown
from guards.kube.capi.updates import outdated_kubelet_version, read_update
from guards.kube.fields import (
    Owner,
    creation_time,
    get_annotation,
    get_bool,
    get_label,
    get_list,
    get_metadata_map,
    get_owner,
    get_str,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.parameters import Role, Scope, required_condition_types
from guards.shared.naming import (
    CONTROL_PLANE_LABEL,
    DELETE_MACHINE,
    ETCD_LEAVING,
    PAUSED_ANNOTATION,
    REMEDIATE_MACHINE,
    SKIP_REMEDIATION,
)
from guards.shared.values import Reference

FIRST_RECONCILE_GRACE = timedelta(minutes=1)
"""How long Cluster API may take to set a new Machine's initial conditions.

A transition within this time is assumed to be the initial value. A later one may be a real change, such as the end of a
pause.
"""


MAX_DELETION_CHARS = 600
"""The maximum number of characters kept from a deletion's message. A drain's message lists pods and budgets."""

_HOST_NAME = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?(\.[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?)*"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineRow(MachineFacts):
    """A parsed Machine, with the fields that `assemble_snapshot` needs to determine its pool and its health."""

    cluster: str
    control_plane: bool
    owner: Owner
    """The kind and UID of the Machine's controller. Both are empty if it has none."""
    health: Health | None
    """The Machine's health, read from its v1beta2-style conditions. None if it has no such conditions."""
    legacy_health: Health | None
    """The Machine's health according to its legacy v1beta1 conditions.

    Set only if the Machine was read at v1beta1 and has no v1beta2-style conditions.
    """
    only_old_conditions: bool
    """Whether the Machine has legacy v1beta1 conditions, but no v1beta2-style ones."""
    bootstrap: str
    """The name of the Machine's bootstrap configuration."""
    infrastructure: Reference
    labels: Mapping[str, str]
    member: ControlPlaneMachine | None = field(default=None, compare=False, repr=False)
    """The Machine as input for the control-plane adapter. None for a worker."""


def parse_machine(item: Object, version: str, required_conditions: tuple[str, ...] = ()) -> MachineRow:
    """Parse a Machine object into a MachineRow.

    `required_conditions` lists the extra conditions that a machine must meet to count as available. Some may be only
    for control-plane machines or only for workers, and are skipped for a Machine of the other role.
    """
    conditions_path = CONDITIONS_PATH[version]
    has_new_conditions = bool(get_list(item, *conditions_path))
    # The legacy conditions stand in only for a Machine that has no v1beta2-style ones.
    only_old_conditions = bool(get_list(item, *LEGACY_CONDITIONS_PATH[version])) and not has_new_conditions

    deleting_since = get_time(item, "metadata", "deletionTimestamp")
    node = get_str(item, "status", "nodeRef", "name")
    infrastructure_ready = _is_provisioned(item, version) and not causes.is_infrastructure_unready(item, version)

    control_plane = get_label(item, CONTROL_PLANE_LABEL) is not None
    scope: Role = Scope.CONTROL_PLANE if control_plane else Scope.WORKERS
    required_types = required_condition_types(required_conditions, scope)
    awaits_bootstrap_data = not node and causes.awaits_bootstrap_data(item, version)

    update = read_update(item, conditions_path)
    node_ready = node_ready_condition(item, version)
    pause = get_condition(item, conditions_path, "Paused")
    transition_times = (pause.since, *(get_condition(item, conditions_path, kind).since for kind in required_types))

    return MachineRow(
        # Identity and lifecycle
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        resource_version=require_str(item, "metadata", "resourceVersion"),
        cluster=get_str(item, "spec", "clusterName"),
        control_plane=control_plane,
        owner=get_owner(item),
        created_at=creation_time(item),
        deleting_since=deleting_since,
        deletion=_describe_deletion(get_condition(item, conditions_path, "Deleting")) if deleting_since else "",
        teardown=read_teardown(item, get_condition(item, conditions_path, "Deleting")) if deleting_since else None,
        # Health and provisioning
        health=read_health(item, conditions_path) if has_new_conditions else None,
        legacy_health=read_legacy_health(item) if version == "v1beta1" and only_old_conditions else None,
        only_old_conditions=only_old_conditions,
        node=node,
        node_awaited="" if node else causes.missing_node_cause(item, version, MAX_REASON_CHARS),
        infrastructure_ready=infrastructure_ready,
        awaits_bootstrap_data=awaits_bootstrap_data,
        cause=_why_not_ready(item, version, bootstrap=awaits_bootstrap_data, infrastructure=not infrastructure_ready),
        version=get_str(item, "spec", "version"),
        bootstrap=get_str(item, "spec", "bootstrap", "configRef", "name"),
        infrastructure=parse_reference(item, "spec", "infrastructureRef"),
        # In-place updates
        updating=update.state,
        old_kubelet=outdated_kubelet_version(item) if update.changed_at else "",
        update_failed=update.failed,
        update_changed_at=update.changed_at,
        # Availability, and the state of the host and the Node
        unmet=tuple(_unmet_conditions(item, conditions_path, required_types)),
        paused=get_annotation(item, PAUSED_ANNOTATION) is not None,
        addresses=tuple(_ip_addresses(item)),
        hostnames=_hostnames(item),
        kubelet_silent=is_kubelet_silent(node_ready),
        node_ready=node_ready.status,
        node_ready_since=node_ready.since,
        has_host=_has_host(item, version),
        server=_sidero_server(item),
        never_available=was_never_available(item, conditions_path),
        node_never_ready=not node or (update.changed_at is None and was_never_ready(item, node_ready)),
        was_paused=_was_paused(item, pause),
        shows_pause=pause.status is Ready.TRUE,
        requirements_since=max(filter(None, transition_times), default=None),
        certificates_expire_at=get_time(item, "status", "certificatesExpiryDate"),
        # Marks that operators and other controllers have set
        remediation_blocked_by=tuple(_remediation_blockers(item, version)),
        skips_remediation=get_annotation(item, SKIP_REMEDIATION) is not None,
        goes_first=get_annotation(item, DELETE_MACHINE) is not None,
        leaving=get_annotation(item, ETCD_LEAVING) == "true",
        failing=is_failing(item, conditions_path),
        labels=get_metadata_map(item, "labels"),
        member=_parse_member(item, version) if control_plane else None,
    )


def _is_provisioned(item: Object, version: str) -> bool:
    if version == "v1beta2":
        return get_bool(item, "status", "initialization", "infrastructureProvisioned")
    return get_bool(item, "status", "infrastructureReady")


def _has_host(item: Object, version: str) -> bool:
    """Return whether the infrastructure provider has assigned a host to the Machine."""
    if get_str(item, "spec", "providerID") or get_list(item, "status", "addresses"):
        return True
    return _is_provisioned(item, version)


def _hostnames(item: Object) -> tuple[str, ...]:
    return tuple(name for name in _addresses_of_type(item, "Hostname") if _HOST_NAME.fullmatch(name))


def _sidero_server(item: Object) -> str:
    """Return the name of the Sidero Server in the Machine's providerID, or "".

    Only a valid object name is accepted, because it ends up in commands that an operator will copy.
    """
    match = re.fullmatch(r"sidero://([a-z0-9][a-z0-9.-]{0,252})", get_str(item, "spec", "providerID"))
    return match[1] if match else ""


def _parse_member(item: Object, version: str) -> ControlPlaneMachine:
    """Parse the fields of a control-plane Machine that the provider's adapter needs."""
    return ControlPlaneMachine(
        name=require_str(item, "metadata", "name"),
        created_at=creation_time(item),
        version=get_str(item, "spec", "version"),
        deleting=is_deleting(item),
        has_node=bool(get_str(item, "status", "nodeRef", "name")),
        failure_domain=get_str(item, "spec", "failureDomain"),
        annotations=frozenset(get_metadata_map(item, "annotations")),
        conditions=conditions_by_type(item, CONDITIONS_PATH[version]),
        deleting_since=get_time(item, "metadata", "deletionTimestamp"),
        hooks_since=get_time(item, "status", "deletion", "waitForPreTerminateHookStartTime"),
        has_drain_timeout=read_drain_timeout(item, version, ("spec",)) is not None,
    )


def _why_not_ready(item: Object, version: str, *, bootstrap: bool, infrastructure: bool) -> str:
    """Return why the Machine is not Ready.

    `bootstrap` is true if the Machine is still waiting for its bootstrap data, and `infrastructure` if it is still
    waiting for its infrastructure.
    """
    if bootstrap:
        return causes.bootstrap_cause(item, version)
    if infrastructure:
        return causes.infrastructure_cause(item, version)
    return causes.not_ready_cause(item, version)


def _describe_deletion(deleting: Condition) -> str:
    """Return the deletion's state, such as `DrainingNode: …`. Empty until the controller has started the deletion."""
    return causes.describe_condition("Deleting", deleting, MAX_DELETION_CHARS) if deleting.status is Ready.TRUE else ""


def _unmet_conditions(item: Object, conditions_path: tuple[str, ...], kinds: tuple[str, ...]) -> Iterator[str]:
    """Yield the required conditions that are not True. A missing condition counts as unmet."""
    for kind in kinds:
        requirement = get_condition(item, conditions_path, kind)
        if not requirement.found:
            yield f"{kind} is missing"
        elif requirement.status is not Ready.TRUE:
            why = causes.describe_condition(kind, requirement, MAX_REASON_CHARS)
            yield f"{kind} is {requirement.status}: {why}".removesuffix(": ")


def _ip_addresses(item: Object) -> Iterator[str]:
    """Return the Machine's IP addresses, internal ones first.

    Entries that are not IPs are omitted, as they are never queried.
    """
    return filter(is_ip, (*_addresses_of_type(item, "InternalIP"), *_addresses_of_type(item, "ExternalIP")))


def _addresses_of_type(item: Object, kind: str) -> list[str]:
    return [get_str(row, "address") for row in get_list(item, "status", "addresses") if get_str(row, "type") == kind]


def _was_paused(item: Object, paused: Condition) -> bool:
    """Return whether the Machine is paused now, or its Paused condition has changed since its creation."""
    if paused.status is Ready.TRUE:
        return True
    return paused.since is not None and paused.since > creation_time(item) + FIRST_RECONCILE_GRACE


def _remediation_blockers(item: Object, version: str) -> Iterator[str]:
    """Yield the reasons not to reboot or delete the Machine.

    For example, an operator or a MachineHealthCheck has marked it with an annotation or condition. A Ready Node is also
    a reason, because the problem is then elsewhere, such as a full disk or a readiness gate that waits for storage.
    """
    conditions_path = CONDITIONS_PATH[version]
    for key in (SKIP_REMEDIATION, REMEDIATE_MACHINE, DELETE_MACHINE):
        if get_annotation(item, key) is not None:
            yield f"it carries the annotation {key}"

    kinds = ["ExternallyRemediated"]
    if get_owner(item).kind == "MachineSet":  # a TalosControlPlane ignores these conditions
        kinds = ["OwnerRemediated", "HealthCheckSucceeded", *kinds]
    for kind in kinds:
        if get_condition(item, conditions_path, kind).status is Ready.FALSE:
            yield f"its condition {kind} is False: a MachineHealthCheck is remediating it"

    node = node_ready_condition(item, version)
    ready = get_condition(item, conditions_path, "Ready")
    if ready.status is Ready.TRUE:
        return
    if not node.found:
        yield "no condition reports whether its Node is Ready"
    elif node.status is Ready.TRUE:
        why = causes.not_ready_cause(item, version, MAX_REASON_CHARS) or causes.flatten_message(ready.reason)
        yield f"its Node is Ready, something else is wrong, which a reboot may make worse: {why}"
