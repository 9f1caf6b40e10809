"""Parse Cluster API objects into rows: small records with only the fields that the rules need.

The field paths of each API version are defined here. Each row represents one object, and `assemble` joins them into a
Snapshot. All functions raise Malformed. Machines are parsed in a separate module.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.model import ClusterFacts, Ready, Strategy
from guards.kube.capi.causes import one_line, scaling_cause
from guards.kube.capi.conditions import NEW, OLD, condition
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import State
from guards.kube.capi.machines import MachineRow as MachineRow
from guards.kube.capi.machines import machine_row as machine_row
from guards.kube.capi.references import Reference, reference
from guards.kube.capi.templates import Fingerprints, Template, cloned_from, machine_template, talos_fingerprints
from guards.kube.capi.topology import read_topology, topology_name
from guards.kube.capi.updates import sources
from guards.kube.errors import Malformed
from guards.kube.fields import (
    Owner,
    annotation,
    created,
    describe,
    flag,
    instant,
    int_or_text,
    is_deleting,
    items,
    mapping,
    owner,
    replicas,
    required,
    seconds,
    spec_changed_at,
    string_map,
    text,
    whole,
)
from guards.kube.ports import Object
from guards.shared.naming import MARK, PAUSED_ANNOTATION, SKIP_CHECKS

NOTHING = Reference(group="", kind="", name="")
NO_TEMPLATE = Template(version="", bootstrap=NOTHING, data_secret=None, infrastructure=NOTHING, failure_domain="")
NO_STATE = State(version="", infrastructure=NOTHING)
_NO_STRATEGY = Strategy(type="", max_surge=None, max_unavailable=None)


@dataclass(frozen=True, slots=True)
class PoolRow:
    """A parsed control plane, MachineDeployment or MachineSet."""

    kind: str
    name: str
    uid: str
    cluster: str
    owner: Owner
    generation: int
    replicas: int
    strategy: Strategy
    paused: bool
    deleting: bool
    created_at: datetime
    status_replicas: int
    changed_at: datetime | None = None
    template: Template = NO_TEMPLATE
    """The machine template. Set only for a MachineDeployment or a MachineSet."""
    move_sources: tuple[str, ...] = ()
    """The MachineSets whose Machines move to this one for an in-place update. Stale unless this one is up to date."""
    ready: int | None = None
    """The `readyReplicas` in a MachineSet's status, which is the same field that the admission policy reads.

    None for other kinds.
    """
    rollout_after: datetime | None = None
    min_ready: timedelta = timedelta(0)
    """The pool's `minReadySeconds`. Set only for a MachineDeployment."""
    gates: bool = False
    """Whether the machines have readiness gates. Set only for a MachineDeployment."""
    deletion_order: str = ""
    skipped_checks: tuple[str, ...] = ()
    """For a MachineDeployment, the preflight checks that Cluster API skips when it creates a machine."""
    blocked: str = ""
    """The controller's reported reason for being unable to create or remove the next Machine."""
    topology_name: str = ""
    """For a MachineDeployment, the name of its entry in the Cluster's topology."""
    state: State = NO_STATE
    """For a control plane, the provider-specific state, as parsed by that provider's adapter."""
    api_version: str = ""
    """For a control plane, its API version. The version and `kind` determine which provider adapter reads it."""


def cluster_row(item: Object, version: str) -> ClusterFacts:
    """Parse the fields of a Cluster object that the rollout rules use."""
    connection = condition(item, NEW[version], "RemoteConnectionProbe")
    # At v1beta1, ControlPlaneInitialized may appear only among the legacy conditions.
    initialized = any(
        condition(item, path, "ControlPlaneInitialized").status is Ready.TRUE for path in (NEW[version], OLD[version])
    )
    control_plane = reference(item, "spec", "controlPlaneRef")
    counters_path = (*_status_path(version), "controlPlane")

    return ClusterFacts(
        name=required(item, "metadata", "name"),
        namespace=required(item, "metadata", "namespace"),
        uid=required(item, "metadata", "uid"),
        paused=flag(item, "spec", "paused") or _has_paused_annotation(item),
        deleting=is_deleting(item),
        marks={key: value for key, value in string_map(item, "annotations").items() if key.startswith(MARK)},
        control_plane_ref=control_plane if control_plane.kind or control_plane.name else None,
        control_plane_initialized=flag(item, "status", "initialization", "controlPlaneInitialized") or initialized,
        remote_connection=connection.status,
        remote_connection_message=one_line(connection.message),
        failure_domains=_control_plane_domains(item, version),
        topology=read_topology(item, version),
        remote_connection_since=connection.since,
        control_plane_replicas=whole(item, *counters_path, "desiredReplicas"),
        control_plane_up_to_date=whole(item, *counters_path, "upToDateReplicas"),
    )


def _status_path(version: str) -> tuple[str, ...]:
    """Return the path of the v1beta2-style status fields, which v1beta1 nests under `status.v1beta2`."""
    return NEW[version][:-1]


def _control_plane_domains(item: Object, version: str) -> tuple[str, ...]:
    """Return the failure domains that may host control-plane machines. v1beta2 has a list, and v1beta1 a map."""
    path = ("status", "failureDomains")
    if version == "v1beta2":
        return tuple(text(domain, "name") for domain in items(item, *path) if flag(domain, "controlPlane"))
    return tuple(name for name in sorted(mapping(item, *path)) if flag(item, *path, name, "controlPlane"))


def deployment_row(item: Object, version: str) -> PoolRow:
    row = _parse_common_fields(item, strategy(item, *deployment_strategy_path(version)))
    return replace(
        row,
        paused=row.paused or flag(item, "spec", "paused"),
        template=machine_template(item),
        rollout_after=instant(item, *rollout_after_path(version)),
        min_ready=seconds(item, *min_ready_path(version)) or timedelta(0),
        gates=bool(items(item, "spec", "template", "spec", "readinessGates")),
        deletion_order=text(item, *deletion_order_path(version)),
        skipped_checks=skipped_checks(item),
        topology_name=topology_name(item),
        blocked=scaling_cause(item, version),
    )


def skipped_checks(item: Object) -> tuple[str, ...]:
    """Return the preflight checks that the object's annotation tells Cluster API to skip."""
    names = (annotation(item, SKIP_CHECKS) or "").split(",")
    return tuple(name.strip() for name in names if name)


def deployment_strategy_path(version: str) -> tuple[str, ...]:
    return ("spec", "rollout", "strategy") if version == "v1beta2" else ("spec", "strategy")


def rollout_after_path(version: str) -> tuple[str, ...]:
    return ("spec", "rollout", "after") if version == "v1beta2" else ("spec", "rolloutAfter")


def deletion_order_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "deletion", "order")
    return ("spec", "strategy", "rollingUpdate", "deletePolicy")


def min_ready_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "template", "spec", "minReadySeconds")
    return ("spec", "minReadySeconds")


def machine_set_row(item: Object, version: str) -> PoolRow:
    row = _parse_common_fields(item, _NO_STRATEGY)
    return replace(
        row,
        template=machine_template(item),
        blocked=scaling_cause(item, version),
        move_sources=sources(item),
        ready=whole(item, *_status_path(version), "readyReplicas") or 0,
    )


def control_plane_row(item: Object, version: str) -> PoolRow:
    """Parse a control plane with the adapter for its kind and API version."""
    adapter = registry.of_version(required(item, "kind"), version)
    if adapter is None:
        raise Malformed(f"{describe(item)}: no adapter reads this kind at {version}")
    row = _parse_common_fields(item, strategy(item, *adapter.strategy_path))
    state = adapter.read(item)
    return replace(
        row,
        replicas=replicas(item, *adapter.replicas_path),
        blocked=state.blocked,
        state=state,
        api_version=version,
    )


def _parse_common_fields(item: Object, strategy: Strategy) -> PoolRow:
    """Parse the fields that a control plane, a MachineDeployment and a MachineSet have in common."""
    return PoolRow(
        kind=required(item, "kind"),
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        cluster=text(item, "spec", "clusterName"),
        owner=owner(item),
        generation=whole(item, "metadata", "generation") or 0,
        replicas=replicas(item, "spec", "replicas"),
        strategy=strategy,
        paused=_has_paused_annotation(item),
        deleting=is_deleting(item),
        created_at=created(item),
        status_replicas=whole(item, "status", "replicas") or 0,
        changed_at=spec_changed_at(item),
    )


def talos_config_row(item: Object, version: str) -> tuple[str, Fingerprints]:
    """Return a TalosConfig's name and the fingerprints of its spec. Its status and secret data are not kept."""
    return required(item, "metadata", "name"), talos_fingerprints(mapping(item, "spec"))


def infrastructure_row(item: Object, version: str) -> tuple[Reference, Reference | None]:
    """Return a reference to an infrastructure machine, and to the template that it was cloned from."""
    group = required(item, "apiVersion").rpartition("/")[0]
    machine = Reference(group, required(item, "kind"), required(item, "metadata", "name"))
    return machine, cloned_from(item)


def strategy(item: Object, *root: str) -> Strategy:
    """Parse the rollout strategy at the path `root`."""
    rolling = (*root, "rollingUpdate")
    return Strategy(
        type=text(item, *root, "type") or "RollingUpdate",
        max_surge=int_or_text(item, *rolling, "maxSurge"),
        max_unavailable=int_or_text(item, *rolling, "maxUnavailable"),
    )


def _has_paused_annotation(item: Object) -> bool:
    return annotation(item, PAUSED_ANNOTATION) is not None
