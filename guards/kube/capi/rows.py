"""Parse the objects that make up a pool of machines into rows: small records with only the fields that rules need.

Each row represents one object, and `assemble_snapshot` joins the rows. A parser takes the object and its API version,
and raises Malformed if a field is invalid. The `_path` functions locate the fields that Cluster API moved between
v1beta1 and v1beta2. All but `status_path` are for a MachineDeployment.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.model import Strategy
from guards.kube.capi.conditions import CONDITIONS_PATH, rolling_out_since, scaling_blocked_reason
from guards.kube.capi.control_planes.adapter import Adapter, ControlPlaneState
from guards.kube.capi.control_planes.identity import identify
from guards.kube.capi.fingerprints import Fingerprints, talos_fingerprints
from guards.kube.capi.templates import MachineTemplate, parse_machine_template, read_source_template
from guards.kube.capi.topology import topology_name
from guards.kube.capi.updates import read_source_machine_set_names
from guards.kube.fields import (
    Owner,
    creation_time,
    get_annotation,
    get_bool,
    get_dict,
    get_duration,
    get_int,
    get_int_or_str,
    get_list,
    get_owner,
    get_replicas,
    get_str,
    get_time,
    is_applied_by_argo_cd,
    is_deleting,
    require_str,
    spec_changed_at,
)
from guards.kube.ports import Object
from guards.shared.naming import PAUSED_ANNOTATION, SKIP_CHECKS
from guards.shared.values import Reference

_NO_REFERENCE = Reference(group="", kind="", name="")
_NO_TEMPLATE = MachineTemplate(
    version="", bootstrap_ref=_NO_REFERENCE, data_secret_name=None, infrastructure_ref=_NO_REFERENCE, failure_domain=""
)
_NO_STATE = ControlPlaneState(version="", infrastructure=_NO_REFERENCE)
_NO_STRATEGY = Strategy(type="", max_surge=None, max_unavailable=None)


@dataclass(frozen=True, slots=True)
class ParsedPool:
    """A parsed control plane, MachineDeployment or MachineSet."""

    kind: str
    name: str
    uid: str
    cluster_name: str
    owner: Owner
    generation: int
    replicas: int
    strategy: Strategy
    paused: bool
    deleting: bool
    created_at: datetime
    status_replicas: int
    spec_changed_at: datetime | None = None
    template: MachineTemplate = _NO_TEMPLATE  # only for a MachineDeployment or a MachineSet
    source_machine_set_names: tuple[str, ...] = ()
    """The MachineSets whose Machines move to this one for an in-place update. Stale unless this one is up to date."""
    ready_replicas: int | None = None  # only for a MachineSet: the field of its status that the admission policy reads
    rollout_after: datetime | None = None
    min_ready_duration: timedelta = timedelta(0)  # only for a MachineDeployment: its `minReadySeconds`
    has_readiness_gates: bool = False  # only for a MachineDeployment
    deletion_order: str = ""
    skipped_preflight_checks: tuple[str, ...] = ()  # only for a MachineDeployment: what Cluster API skips
    is_applied_by_argo_cd: bool = False  # only for a MachineDeployment
    blocked_reason: str = ""  # why the controller says that it cannot create or remove the next Machine
    topology_name: str = ""  # only for a MachineDeployment: its entry in the Cluster's topology
    control_plane_state: ControlPlaneState = _NO_STATE  # only for a control plane, as parsed by its adapter
    rolling_out_since: datetime | None = None  # only for a control plane
    adapter: Adapter | None = None  # only for a control plane
    provider_doubt: str = ""  # only for a control plane: why it may belong to another provider than the adapter's


def parse_deployment(deployment: Object, version: str) -> ParsedPool:
    row = _parse_common_fields(deployment, parse_strategy(deployment, *deployment_strategy_path(version)))
    return replace(
        row,
        paused=row.paused or get_bool(deployment, "spec", "paused"),
        template=parse_machine_template(deployment),
        rollout_after=get_time(deployment, *rollout_after_path(version)),
        min_ready_duration=get_duration(deployment, *_min_ready_path(version)) or timedelta(0),
        has_readiness_gates=bool(get_list(deployment, "spec", "template", "spec", "readinessGates")),
        deletion_order=get_str(deployment, *_deletion_order_path(version)),
        skipped_preflight_checks=parse_skipped_checks(deployment),
        topology_name=topology_name(deployment),
        is_applied_by_argo_cd=is_applied_by_argo_cd(deployment),
        blocked_reason=scaling_blocked_reason(deployment, version),
    )


def parse_skipped_checks(item: Object) -> tuple[str, ...]:
    """Return the preflight checks that the object's annotation tells Cluster API to skip."""
    names = (get_annotation(item, SKIP_CHECKS) or "").split(",")
    return tuple(name.strip() for name in names if name)


def parse_machine_set(machine_set: Object, version: str) -> ParsedPool:
    row = _parse_common_fields(machine_set, _NO_STRATEGY)
    return replace(
        row,
        template=parse_machine_template(machine_set),
        blocked_reason=scaling_blocked_reason(machine_set, version),
        source_machine_set_names=read_source_machine_set_names(machine_set),
        ready_replicas=get_int(machine_set, *status_path(version), "readyReplicas") or 0,
    )


def parse_control_plane(control_plane: Object) -> ParsedPool:
    """Parse a control plane with the adapter for its provider and API version."""
    adapter, doubt = identify(control_plane)
    row = _parse_common_fields(control_plane, parse_strategy(control_plane, *adapter.strategy_path))
    state = adapter.read(control_plane)
    return replace(
        row,
        replicas=get_replicas(control_plane, *adapter.replicas_path),
        blocked_reason=state.blocked_reason,
        control_plane_state=state,
        rolling_out_since=rolling_out_since(control_plane),
        adapter=adapter,
        provider_doubt=doubt,
    )


def _parse_common_fields(item: Object, strategy: Strategy) -> ParsedPool:
    """Parse the fields that a control plane, a MachineDeployment and a MachineSet have in common."""
    return ParsedPool(
        kind=require_str(item, "kind"),
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        cluster_name=get_str(item, "spec", "clusterName"),
        owner=get_owner(item),
        generation=get_int(item, "metadata", "generation") or 0,
        replicas=get_replicas(item, "spec", "replicas"),
        strategy=strategy,
        paused=has_paused_annotation(item),
        deleting=is_deleting(item),
        created_at=creation_time(item),
        status_replicas=get_int(item, "status", "replicas") or 0,
        spec_changed_at=spec_changed_at(item),
    )


def parse_talos_config(config: Object, version: str) -> tuple[str, Fingerprints]:
    """Return a TalosConfig's name and the fingerprints of its spec. Its status and secret data are not kept."""
    return require_str(config, "metadata", "name"), talos_fingerprints(get_dict(config, "spec"))


def parse_infrastructure_machine(item: Object, version: str) -> tuple[Reference, Reference | None]:
    """Return a reference to an infrastructure machine, and to the template that it was cloned from."""
    group = require_str(item, "apiVersion").rpartition("/")[0]
    machine = Reference(group, require_str(item, "kind"), require_str(item, "metadata", "name"))
    return machine, read_source_template(item)


def parse_strategy(item: Object, *root: str) -> Strategy:
    rolling = (*root, "rollingUpdate")
    return Strategy(
        type=get_str(item, *root, "type") or "RollingUpdate",
        max_surge=get_int_or_str(item, *rolling, "maxSurge"),
        max_unavailable=get_int_or_str(item, *rolling, "maxUnavailable"),
    )


def has_paused_annotation(item: Object) -> bool:
    return get_annotation(item, PAUSED_ANNOTATION) is not None


def status_path(version: str) -> tuple[str, ...]:
    """Return the path of the v1beta2-style status fields, which v1beta1 nests under `status.v1beta2`."""
    return CONDITIONS_PATH[version][:-1]


def deployment_strategy_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "rollout", "strategy")
    return ("spec", "strategy")


def rollout_after_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "rollout", "after")
    return ("spec", "rolloutAfter")


def _deletion_order_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "deletion", "order")
    return ("spec", "strategy", "rollingUpdate", "deletePolicy")


def _min_ready_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "template", "spec", "minReadySeconds")
    return ("spec", "minReadySeconds")
