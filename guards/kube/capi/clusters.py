"""Parse a Cluster object of either API version, v1beta1 or v1beta2. An invalid field raises Malformed."""

from guards.core.model import ClusterFacts
from guards.kube.capi.conditions import CONDITIONS_PATH, LEGACY_CONDITIONS_PATH, flatten_message, get_condition
from guards.kube.capi.rows import has_paused_annotation, status_path
from guards.kube.capi.templates import parse_reference
from guards.kube.capi.topology import read_topology
from guards.kube.fields import (
    get_bool,
    get_dict,
    get_int,
    get_list,
    get_metadata_map,
    get_str,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.shared.naming import KEY_PREFIX
from guards.shared.values import Ready


def parse_cluster(cluster: Object, version: str) -> ClusterFacts:
    connection = get_condition(cluster, CONDITIONS_PATH[version], "RemoteConnectionProbe")
    has_initialized_condition = _has_initialized_condition(cluster, version)
    control_plane = parse_reference(cluster, "spec", "controlPlaneRef")
    has_control_plane = bool(control_plane.kind or control_plane.name)
    counters_path = (*status_path(version), "controlPlane")

    domains = _failure_domains(cluster, version)
    return ClusterFacts(
        name=require_str(cluster, "metadata", "name"),
        namespace=require_str(cluster, "metadata", "namespace"),
        uid=require_str(cluster, "metadata", "uid"),
        paused=get_bool(cluster, "spec", "paused") or has_paused_annotation(cluster),
        deleting=is_deleting(cluster),
        rollout_annotations=_rollout_annotations(cluster),
        control_plane_ref=control_plane if has_control_plane else None,
        control_plane_initialized=(
            get_bool(cluster, "status", "initialization", "controlPlaneInitialized") or has_initialized_condition
        ),
        remote_connection_status=connection.status,
        remote_connection_message=flatten_message(connection.message),
        failure_domains=tuple(name for name, is_marked in domains.items() if is_marked),
        all_failure_domains=tuple(domains),
        topology=read_topology(cluster, version),
        remote_connection_since=connection.last_transition_at,
        control_plane_replicas=get_int(cluster, *counters_path, "desiredReplicas"),
        control_plane_updated_count=get_int(cluster, *counters_path, "upToDateReplicas"),
    )


def _has_initialized_condition(cluster: Object, version: str) -> bool:
    # At v1beta1, ControlPlaneInitialized may appear only among the legacy conditions.
    paths = (CONDITIONS_PATH[version], LEGACY_CONDITIONS_PATH[version])
    return any(get_condition(cluster, path, "ControlPlaneInitialized").status is Ready.TRUE for path in paths)


def _rollout_annotations(cluster: Object) -> dict[str, str]:
    """Return the annotations with which operators control a run, such as `capi-rollout/hold`."""
    annotations = get_metadata_map(cluster, "annotations")
    return {key: value for key, value in annotations.items() if key.startswith(KEY_PREFIX)}


def _failure_domains(cluster: Object, version: str) -> dict[str, bool]:
    """Return whether each failure domain is marked for control-plane machines. v1beta2 has a list, v1beta1 a map."""
    path = ("status", "failureDomains")
    if version == "v1beta2":
        return {get_str(domain, "name"): get_bool(domain, "controlPlane") for domain in get_list(cluster, *path)}
    return {name: get_bool(cluster, *path, name, "controlPlane") for name in sorted(get_dict(cluster, *path))}
