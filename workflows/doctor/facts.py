"""The cluster data that `doctor` collects. Accessing data that could not be read raises the original KubeError."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property

from guards.kube.access import CLUSTER, MACHINE, Kind
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.identity import Identity, find_control_plane
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_dict, get_label, get_str
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL
from guards.storage.local_volumes import LocalVolume
from guards.storage.volumes import NODE
from workflows.connect.volumes import VolumeSurvey
from workflows.doctor.access import ClusterAccess
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, ObjectKey
from workflows.doctor.node_tests import NodeTestSurvey
from workflows.live.checks import CheckEvaluation
from workflows.live.gate import PolicyTestResult
from workflows.plan.self_managed import cluster_of_node
from workflows.plan.undrained import ControlPlaneWorkloads
from workflows.site import Cluster, Site


@dataclass(frozen=True)
class DoctorFacts:
    """The prefetched results of all of `doctor`'s queries.

    A failed query is stored as its KubeError, which the methods raise when a check asks for that result. Asking for a
    query that was never made is a bug, and raises KeyError.
    """

    site: Site
    now: datetime
    context_name: str  # of the kubeconfig
    overridden_contexts: tuple[str, ...]
    """The `current-context` values of later files in $KUBECONFIG, which the first file overrides."""
    served_versions: Mapping[Kind, str | KubeError]
    objects_by_key: Mapping[ObjectKey, Object | KubeError]
    listed_objects: Mapping[tuple[Kind, str], list[Object] | KubeError]  # by kind and namespace
    missing_permissions: Mapping[str, list[str] | KubeError]  # the required ones, by ServiceAccount
    gate_test_results: Mapping[tuple[str, str], PolicyTestResult | KubeError]
    """For each gated Cluster, the result of testing whether its admission policy is active.

    The test sends a dry-run write that an active policy rejects. Keyed by (namespace, name).
    """
    cluster_access: tuple[ClusterAccess, ...] = ()
    pending_secret_names: frozenset[str] = frozenset()  # during an installation, those that `connect` has yet to write
    volume_surveys: Mapping[str, VolumeSurvey | str] = field(default_factory=dict)
    """By NAMESPACE/NAME, each Cluster's volumes that the config file does not cover, or the read error."""
    node_test_surveys: Mapping[str, NodeTestSurvey] = field(default_factory=dict)  # by the Cluster's NAMESPACE/NAME
    health_check_results: tuple[CheckEvaluation, ...] = ()
    protection_test_results: Mapping[tuple[str, str], PolicyTestResult | KubeError] = field(default_factory=dict)
    """For each Cluster that has `protect`, the result of testing that admission policy. Keyed by (namespace, name)."""
    undrained_workloads: Mapping[str, ControlPlaneWorkloads] = field(default_factory=dict)
    """What runs on the control-plane Nodes of each Cluster whose provider skips the drain, by NAMESPACE/NAME."""
    local_volumes: list[LocalVolume] | KubeError = field(default_factory=list)
    """The management cluster's node-local volumes. Read only if it manages itself, and a controller has a claim."""

    @property
    def adapters(self) -> tuple[Adapter, ...]:
        """The control-plane adapters of the clusters' providers."""
        return tuple(dict.fromkeys(filter(None, map(self.adapter_of, self.site.clusters))))

    def adapter_of(self, cluster: Cluster) -> Adapter | None:
        """Return the adapter that the Cluster's control plane needs, unless the config names another provider."""
        configured = self.site.adapter_of(cluster)
        with suppress(KubeError):  # the check of the Clusters reports it
            if self.get(CLUSTER, cluster.namespace, cluster.name):
                live = self.live_adapter_of(cluster)
                if not self.site.names_provider(cluster) or (live and live.provider == self.site.provider_of(cluster)):
                    return live
        return configured

    def live_adapter_of(self, cluster: Cluster) -> Adapter | None:
        identity = self.identity_of(cluster)
        return identity.adapter if identity else None

    def identity_of(self, cluster: Cluster) -> Identity | None:
        """Return the provider of the Cluster's control plane, or None if its kind is unsupported."""
        reference = get_dict(self.get(CLUSTER, cluster.namespace, cluster.name) or {}, "spec", "controlPlaneRef")
        identity, _ = find_control_plane(
            get_str(reference, "kind"),
            get_str(reference, "name"),
            lambda kind: self.list_objects(kind, cluster.namespace),
        )
        return identity

    def self_managed_cluster(self) -> Cluster | None:
        """Return the configured cluster to which the management cluster's own Nodes belong."""
        owners = {cluster_of_node(node) for node in self.list_objects(NODE, ALL_NAMESPACES)}
        for cluster in self.site.clusters:
            if (cluster.name, cluster.namespace) in owners:
                return cluster
        return None

    def nodes_with_claim(self, claim: str) -> list[str]:
        """Return the Nodes whose disks have the claim NAMESPACE/NAME. Empty if it is not node-local."""
        return [local.node_name for local in _unwrap(self.local_volumes) if local.volume.claim_key == claim]

    def gate_test_result(self, cluster: Cluster) -> PolicyTestResult:
        return _unwrap(self.gate_test_results[cluster.namespace, cluster.name])

    def protection_test_result(self, cluster: Cluster) -> PolicyTestResult:
        return _unwrap(self.protection_test_results[cluster.namespace, cluster.name])

    def served_version(self, kind: Kind) -> str:
        return _unwrap(self.served_versions[kind])

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """Return the object, or None if it does not exist."""
        result = self.objects_by_key[ObjectKey(kind, namespace, name)]
        if isinstance(result, NotFound):
            return None
        return _unwrap(result)

    def list_objects(self, kind: Kind, namespace: str) -> list[Object]:
        return _unwrap(self.listed_objects[kind, namespace])

    def machines_of(self, cluster: Cluster) -> list[Object]:
        _unwrap(self.listed_objects[MACHINE, cluster.namespace])  # a list that failed is not an empty one
        return self._machines_by_cluster.get((cluster.namespace, cluster.name), [])

    @cached_property
    def _machines_by_cluster(self) -> dict[tuple[str, str | None], list[Object]]:
        by_cluster: dict[tuple[str, str | None], list[Object]] = {}
        for (kind, namespace), listed in self.listed_objects.items():
            if kind == MACHINE and not isinstance(listed, KubeError):
                for machine in listed:
                    by_cluster.setdefault((namespace, get_label(machine, CLUSTER_LABEL)), []).append(machine)
        return by_cluster

    @cached_property
    def config_maps(self) -> dict[str, Object]:
        """The orchestrator's ConfigMaps in the runs' namespace, by name. Empty if the config file exports none."""
        config_maps = _unwrap(self.listed_objects.get((CONFIG_MAP, self.site.argo.namespace), []))
        return {get_str(config_map, "metadata", "name"): config_map for config_map in config_maps}

    def missing_permissions_of(self, account: str) -> list[str]:
        return _unwrap(self.missing_permissions[account])


def _unwrap[T](result: T | KubeError) -> T:
    if isinstance(result, KubeError):
        raise result
    return result
