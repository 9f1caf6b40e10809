"""Find the upgrades that Cluster API's topology controller has yet to apply to the pools of a Cluster.

With a ClusterClass, the user changes the version in the Cluster, and the controller copies it to the pools: to
the control plane first, and then to the MachineDeployments, one at a time by default. A pool that matches its own
spec may therefore still be waiting for its upgrade.

Source: exp/topology/desiredstate in Cluster API.
"""

from collections.abc import Iterator

from guards.core.model import Topology
from guards.kube.capi.conditions import CONDITIONS_PATH, LEGACY_CONDITIONS_PATH, flatten_message, get_condition
from guards.kube.fields import get_annotation, get_dict, get_int, get_label, get_list, get_str, get_str_dict
from guards.kube.ports import Object
from guards.shared.values import Ready

_PREFIX = "topology.cluster.x-k8s.io/"
_UPGRADE_STEP = "topology.internal.cluster.x-k8s.io/upgrade-step"
"""The annotation with the control plane's next version, in an upgrade across several minor versions."""
_FAILURE_REASONS = {"ReconcileFailed", "TopologyReconcileFailed", "ClusterClassNotReconciled"}
"""The reasons for TopologyReconciled=False which mean that the topology controller could not apply the spec.

Unlike a pending upgrade, these cannot be detected by comparing versions.
"""


def read_topology(cluster: Object, api_version: str) -> Topology | None:
    """Return the Cluster's topology; None if it has no ClusterClass."""
    if not get_dict(cluster, "spec", "topology"):
        return None
    return Topology(
        version=get_str(cluster, "spec", "topology", "version"),
        next_version=get_annotation(cluster, _UPGRADE_STEP) or "",
        undeferred_pool_names=frozenset(_deployments_to_upgrade(cluster)),
        unapplied_reason=_why_unapplied(cluster, api_version),
    )


def _deployments_to_upgrade(cluster: Object) -> Iterator[str]:
    """Yield the topology names of the MachineDeployments whose upgrade no annotation postpones."""
    for deployment in get_list(cluster, "spec", "topology", "workers", "machineDeployments"):
        annotations = get_str_dict(deployment, "metadata", "annotations")
        if f"{_PREFIX}hold-upgrade-sequence" in annotations:
            return  # it also holds back every MachineDeployment after it
        if f"{_PREFIX}defer-upgrade" not in annotations:
            yield get_str(deployment, "name")


def _why_unapplied(cluster: Object, api_version: str) -> str:
    """Return why the topology controller has not applied the Cluster's current spec, or "" if it has."""
    current = get_condition(cluster, CONDITIONS_PATH[api_version], "TopologyReconciled")
    legacy = get_condition(cluster, LEGACY_CONDITIONS_PATH[api_version], "TopologyReconciled")
    reconciled = current if current.is_present else legacy

    generation = get_int(cluster, "metadata", "generation")
    is_stale = reconciled.observed_generation is not None and reconciled.observed_generation != generation
    if not reconciled.is_present or is_stale:
        return f"the topology controller has not applied generation {generation} yet"
    if reconciled.status is not Ready.TRUE and reconciled.reason in _FAILURE_REASONS:
        # Show only the reason, because the message may quote secrets from variables or the bootstrap configuration.
        return f"TopologyReconciled is {reconciled.status} ({flatten_message(reconciled.reason)})"
    return ""


def topology_name(deployment: Object) -> str:
    """Return the name of a MachineDeployment's entry in the topology; empty if it is managed by hand."""
    return get_label(deployment, f"{_PREFIX}deployment-name") or ""


def pending_control_plane_upgrade(topology: Topology | None, version: str) -> str:
    """Return a message if the topology controller has yet to set the control plane's next Kubernetes version, else "".

    An upgrade across several minor versions goes through intermediate versions. At the current intermediate version the
    result is "" too, because the workers may have to catch up first.
    """
    if topology is None or version in (topology.version, topology.next_version):
        return ""
    next_version = topology.next_version or topology.version
    return _pending_message(next_version)


def pending_worker_upgrade(topology: Topology | None, name: str, version: str) -> str:
    """Return a message if the topology controller has yet to upgrade this MachineDeployment, or else ""."""
    if topology is None or version == topology.version:
        return ""
    if name not in topology.undeferred_pool_names:  # postponed by an annotation, or managed by hand
        return ""
    return _pending_message(topology.version)


def _pending_message(version: str) -> str:
    return f"the topology controller has yet to start its upgrade to {version}"
