"""Parse a v1beta1 or v1beta2 Machine into the fields that the rules need. `MachineFacts` documents most of them.

Cluster API has two formats of conditions: the legacy one of v1beta1, and the new one of v1beta2. A Machine can carry
both. Where they are stored depends on `version`, the API version at which the Machine was read.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta

from guards.core.evidence import is_ip
from guards.core.model import MachineFacts
from guards.kube.capi import machine_health
from guards.kube.capi.conditions import (
    CONDITIONS_PATH,
    LEGACY_CONDITIONS_PATH,
    MAX_REASON_CHARS,
    MISSING_CONDITION,
    Condition,
    conditions_by_type,
    describe_condition,
    get_condition,
)
from guards.kube.capi.control_planes.adapter import ControlPlaneMachine
from guards.kube.capi.machine_health import (
    MachineHealth,
    bootstrap_pending_reason,
    find_remediation_blockers,
    infrastructure_unready_reason,
    is_failing,
    is_infrastructure_unready,
    is_kubelet_silent,
    missing_node_cause,
    node_ready_condition,
    not_ready_cause,
    read_health,
    read_legacy_health,
    was_never_available,
    was_never_ready,
)
from guards.kube.capi.teardown import read_drain_timeout, read_teardown
from guards.kube.capi.templates import parse_reference
from guards.kube.capi.updates import outdated_kubelet_version, read_in_place_update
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
from guards.parameters import RequiredCondition, Role, Scope, required_condition_types
from guards.shared.naming import (
    CONTROL_PLANE_LABEL,
    DELETE_MACHINE,
    ETCD_LEAVING,
    PAUSED_ANNOTATION,
    SKIP_DRAIN,
    SKIP_REMEDIATION,
)
from guards.shared.values import Ready

_FIRST_RECONCILE_GRACE = timedelta(minutes=1)
"""How long Cluster API may take to set a new Machine's initial conditions.

A transition within this time is assumed to be the initial value. A later one may be a real change, such as the end of a
pause.
"""
_MAX_DELETION_CHARS = 600  # kept from a deletion's message; that of a drain lists pods and budgets
_TALOS_OS_IMAGE = re.compile(r"Talos \((v\d{1,4}\.\d{1,4}\.[-\w.]{1,60})\)")
_PROVIDER_ID = re.compile(r"[a-z0-9]+://[a-z0-9][a-z0-9.-]{0,252}(/[a-z0-9][a-z0-9.-]{0,252}){0,2}")
"""A providerID that consists only of object names, and so is safe in a command that an operator will copy."""

_DNS_LABEL = r"[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?"
_HOST_NAME = re.compile(rf"(?=.{{1,253}}\Z){_DNS_LABEL}(\.{_DNS_LABEL})*")
"""A DNS name: at most 253 characters, in labels of at most 63."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ParsedMachine(MachineFacts):
    """A parsed Machine, with the fields that `assemble_snapshot` needs to determine its pool and its health."""

    cluster_name: str
    is_control_plane: bool
    owner: Owner
    health: MachineHealth | None  # from its v1beta2-style conditions; None if it has none
    legacy_health: MachineHealth | None  # only if it was read at v1beta1 and has no v1beta2-style conditions
    has_only_legacy_conditions: bool
    labels: Mapping[str, str]
    control_plane_machine: ControlPlaneMachine | None = field(default=None, compare=False, repr=False)
    """The Machine as input for the control-plane adapter. None for a worker."""


def parse_machine(
    machine: Object, version: str, required_conditions: tuple[RequiredCondition, ...] = ()
) -> ParsedMachine:
    """Parse a Machine.

    `required_conditions` lists the extra conditions that a machine must meet to count as available. Some may be only
    for control-plane machines or only for workers, and are skipped for a Machine of the other role.
    """
    conditions_path = CONDITIONS_PATH[version]
    has_v1beta2_conditions = bool(get_list(machine, *conditions_path))
    # The legacy conditions stand in only for a Machine that has no v1beta2-style ones.
    has_only_legacy_conditions = (
        bool(get_list(machine, *LEGACY_CONDITIONS_PATH[version])) and not has_v1beta2_conditions
    )
    has_legacy_health = version == "v1beta1" and has_only_legacy_conditions

    deleting_since = get_time(machine, "metadata", "deletionTimestamp")
    deleting_condition = get_condition(machine, conditions_path, "Deleting") if deleting_since else MISSING_CONDITION
    node_name = get_str(machine, "status", "nodeRef", "name")
    provider_id = read_provider_id(machine)
    talos = _TALOS_OS_IMAGE.fullmatch(get_str(machine, "status", "nodeInfo", "osImage"))
    infrastructure_ready = _is_provisioned(machine, version) and not is_infrastructure_unready(machine, version)

    is_control_plane = get_label(machine, CONTROL_PLANE_LABEL) is not None
    role: Role = Scope.CONTROL_PLANE if is_control_plane else Scope.WORKERS
    required_types = required_condition_types(required_conditions, role)
    awaits_bootstrap_data = not node_name and machine_health.awaits_bootstrap_data(machine, version)

    in_place_update = read_in_place_update(machine, conditions_path)
    node_ready = node_ready_condition(machine, version)
    paused_condition = get_condition(machine, conditions_path, "Paused")
    requirements = [get_condition(machine, conditions_path, name) for name in required_types]
    transition_times = [
        condition.last_transition_at for condition in (paused_condition, *requirements) if condition.last_transition_at
    ]

    return ParsedMachine(
        # Identity and lifecycle
        name=require_str(machine, "metadata", "name"),
        uid=require_str(machine, "metadata", "uid"),
        resource_version=require_str(machine, "metadata", "resourceVersion"),
        cluster_name=get_str(machine, "spec", "clusterName"),
        is_control_plane=is_control_plane,
        owner=get_owner(machine),
        created_at=creation_time(machine),
        deleting_since=deleting_since,
        deletion_message=_describe_deletion(deleting_condition),
        teardown=read_teardown(machine, deleting_condition) if deleting_since else None,
        # Health and provisioning
        health=read_health(machine, conditions_path) if has_v1beta2_conditions else None,
        legacy_health=read_legacy_health(machine) if has_legacy_health else None,
        has_only_legacy_conditions=has_only_legacy_conditions,
        node_name=node_name,
        talos_version=talos[1] if talos else "",
        waiting_for_node_message="" if node_name else missing_node_cause(machine, version, MAX_REASON_CHARS),
        infrastructure_ready=infrastructure_ready,
        awaits_bootstrap_data=awaits_bootstrap_data,
        not_ready_message=_why_not_ready(
            machine, version, awaits_bootstrap_data=awaits_bootstrap_data, infrastructure_ready=infrastructure_ready
        ),
        version=get_str(machine, "spec", "version"),
        bootstrap_config_name=get_str(machine, "spec", "bootstrap", "configRef", "name"),
        infrastructure_ref=parse_reference(machine, "spec", "infrastructureRef"),
        # In-place updates
        in_place_update_message=in_place_update.progress_message,
        outdated_kubelet_version=outdated_kubelet_version(machine) if in_place_update.changed_at else "",
        update_failed=in_place_update.has_failed,
        update_changed_at=in_place_update.changed_at,
        # Availability, and the state of the host and the Node
        unmet_condition_messages=tuple(_unmet_conditions(machine, conditions_path, required_types)),
        paused=get_annotation(machine, PAUSED_ANNOTATION) is not None,
        addresses=tuple(_read_ip_addresses(machine)),
        hostnames=_read_hostnames(machine),
        is_kubelet_unresponsive=is_kubelet_silent(node_ready),
        node_ready_status=node_ready.status,
        node_ready_since=node_ready.last_transition_at,
        has_host=has_host(machine, version),
        provider_id=provider_id,
        server_name=_sidero_server(provider_id),
        was_never_available=was_never_available(machine, conditions_path),
        was_node_never_ready=_was_node_never_ready(
            machine, node_ready, was_updated=in_place_update.changed_at is not None
        ),
        was_paused=_was_paused(machine, paused_condition),
        has_paused_condition=paused_condition.status is Ready.TRUE,
        conditions_changed_at=max(transition_times, default=None),
        certificates_expire_at=get_time(machine, "status", "certificatesExpiryDate"),
        # Marks that operators and other controllers have set
        remediation_blocked_reasons=tuple(find_remediation_blockers(machine, version)),
        skips_remediation=get_annotation(machine, SKIP_REMEDIATION) is not None,
        has_delete_annotation=get_annotation(machine, DELETE_MACHINE) is not None,
        skips_drain=get_annotation(machine, SKIP_DRAIN) is not None,
        is_leaving_etcd=get_annotation(machine, ETCD_LEAVING) == "true",
        has_failed_health_condition=is_failing(machine, conditions_path),
        remediation_requested_at=machine_health.remediation_request_time(machine, conditions_path),
        is_remediation_due=machine_health.is_remediation_due(machine, conditions_path),
        labels=get_metadata_map(machine, "labels"),
        control_plane_machine=_parse_control_plane_machine(machine, version) if is_control_plane else None,
    )


def _was_node_never_ready(machine: Object, node_ready: Condition, *, was_updated: bool) -> bool:
    """Return whether the Machine has no Node, or one that has never been Ready and was not updated in place."""
    if not get_str(machine, "status", "nodeRef", "name"):
        return True
    return not was_updated and was_never_ready(machine, node_ready)


def _parse_control_plane_machine(machine: Object, version: str) -> ControlPlaneMachine:
    return ControlPlaneMachine(
        name=require_str(machine, "metadata", "name"),
        created_at=creation_time(machine),
        version=get_str(machine, "spec", "version"),
        deleting=is_deleting(machine),
        has_node=bool(get_str(machine, "status", "nodeRef", "name")),
        failure_domain=get_str(machine, "spec", "failureDomain"),
        annotation_keys=frozenset(get_metadata_map(machine, "annotations")),
        conditions=conditions_by_type(machine, CONDITIONS_PATH[version]),
        deleting_since=get_time(machine, "metadata", "deletionTimestamp"),
        pre_terminate_since=get_time(machine, "status", "deletion", "waitForPreTerminateHookStartTime"),
        has_drain_timeout=read_drain_timeout(machine, version, ("spec",)) is not None,
    )


def _why_not_ready(machine: Object, version: str, *, awaits_bootstrap_data: bool, infrastructure_ready: bool) -> str:
    """Return the cause at the first stage that is incomplete: bootstrap data, infrastructure, then the Node."""
    if awaits_bootstrap_data:
        return bootstrap_pending_reason(machine, version)
    if not infrastructure_ready:
        return infrastructure_unready_reason(machine, version)
    return not_ready_cause(machine, version)


def _describe_deletion(deleting: Condition) -> str:
    """Return the deletion's state, such as `DrainingNode: …`. Empty until the controller has started the deletion."""
    if deleting.status is not Ready.TRUE:
        return ""
    return describe_condition("Deleting", deleting, _MAX_DELETION_CHARS)


def _unmet_conditions(
    machine: Object, conditions_path: tuple[str, ...], required_types: tuple[str, ...]
) -> Iterator[str]:
    """Yield the required conditions that are not True. A missing condition counts as unmet."""
    for condition_type in required_types:
        requirement = get_condition(machine, conditions_path, condition_type)
        if not requirement.is_present:
            yield f"{condition_type} is missing"
        elif requirement.status is not Ready.TRUE:
            description = describe_condition(condition_type, requirement, MAX_REASON_CHARS)
            yield f"{condition_type} is {requirement.status}: {description}".removesuffix(": ")


def _was_paused(machine: Object, paused: Condition) -> bool:
    """Return whether the Machine is paused now, or its Paused condition has changed since its creation."""
    if paused.status is Ready.TRUE:
        return True
    if paused.last_transition_at is None:
        return False
    return paused.last_transition_at > creation_time(machine) + _FIRST_RECONCILE_GRACE


def has_host(machine: Object, version: str) -> bool:
    """Return whether the infrastructure provider has assigned a host to the Machine."""
    if get_str(machine, "spec", "providerID") or get_list(machine, "status", "addresses"):
        return True
    return _is_provisioned(machine, version)


def _is_provisioned(machine: Object, version: str) -> bool:
    if version == "v1beta2":
        return get_bool(machine, "status", "initialization", "infrastructureProvisioned")
    return get_bool(machine, "status", "infrastructureReady")


def _read_hostnames(machine: Object) -> tuple[str, ...]:
    return tuple(name for name in _addresses_of_type(machine, "Hostname") if _HOST_NAME.fullmatch(name))


def _read_ip_addresses(machine: Object) -> Iterator[str]:
    """Return the Machine's IP addresses, internal ones first. Other entries are omitted, as they are never queried."""
    internal = _addresses_of_type(machine, "InternalIP")
    external = _addresses_of_type(machine, "ExternalIP")
    return filter(is_ip, internal + external)


def read_provider_id(machine: Object) -> str:
    """Return the Machine's providerID, or "" if it has anything but object names."""
    provider_id = get_str(machine, "spec", "providerID")
    return provider_id if _PROVIDER_ID.fullmatch(provider_id) else ""


def _sidero_server(provider_id: str) -> str:
    """Return the name of the Sidero Server in the providerID, or ""."""
    scheme, _, name = provider_id.partition("://")
    return name if scheme == "sidero" and "/" not in name else ""


def _addresses_of_type(machine: Object, address_type: str) -> list[str]:
    entries = get_list(machine, "status", "addresses")
    return [get_str(entry, "address") for entry in entries if get_str(entry, "type") == address_type]
