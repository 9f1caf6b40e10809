"""The cluster data that `doctor` collects. Accessing data that could not be read raises the original KubeError."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import TypeVar

from guards.kube.access import Kind
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.storage.volumes import NODE, LocalVolume
from workflows.connect.volumes import Survey
from workflows.doctor.access import Access
from workflows.doctor.kinds import CONFIG_MAP, EVERYWHERE, Place
from workflows.live.checks import Tried
from workflows.live.mode import Proof
from workflows.plan.ahead import cluster_of
from workflows.plan.undrained import Undrained
from workflows.site import Cluster, Site

T = TypeVar("T")


@dataclass(frozen=True)
class Facts:
    """The prefetched results of all of `doctor`'s queries.

    A failed query is stored as its KubeError, which the methods raise when a check asks for that result. Asking for a
    query that was never made is a bug, and raises KeyError.
    """

    site: Site
    now: datetime
    context: str
    """The name of the kubeconfig context in use."""
    overruled: tuple[str, ...]
    """The `current-context` values of later files in $KUBECONFIG, which the first file overrides."""
    served: Mapping[Kind, str | KubeError]
    """The API version at which the server serves each kind, or the discovery error."""
    single: Mapping[Place, Object | KubeError]
    """Individually fetched objects, or the error from fetching them."""
    many: Mapping[tuple[Kind, str], list[Object] | KubeError]
    """The results of list requests, or their errors, keyed by (kind, namespace)."""
    denied: Mapping[str, list[str] | KubeError]
    """The required RBAC permissions that each ServiceAccount lacks, keyed by its name."""
    proofs: Mapping[tuple[str, str], Proof | KubeError]
    """For each Cluster in enforce mode, the result of testing whether its admission policy is active.

    The test sends a dry-run write that an active policy rejects. Keyed by (namespace, name).
    """
    access: tuple[Access, ...] = ()
    """For each workload cluster, whether it is connected and whether its accounts work."""
    awaited_secrets: frozenset[str] = frozenset()
    """During an installation, the Secrets that `connect` has yet to write."""
    volumes: Mapping[str, Survey | str] = field(default_factory=dict)
    """By NAMESPACE/NAME, the volumes that nothing accounts for, or why they could not be read."""
    health_checks: tuple[Tried, ...] = ()
    """The current result of each configured health check."""
    protections: Mapping[tuple[str, str], Proof | KubeError] = field(default_factory=dict)
    """For each Cluster that has `protect`, the result of testing that admission policy. Keyed by (namespace, name)."""
    undrained: Mapping[str, Undrained] = field(default_factory=dict)
    """What runs on the control-plane Nodes of each Cluster whose provider skips the drain, by NAMESPACE/NAME."""
    local_volumes: list[LocalVolume] | KubeError = field(default_factory=list)
    """The management cluster's node-local volumes. Read only if it manages itself, and a controller has a claim."""

    @property
    def adapters(self) -> tuple[Adapter, ...]:
        """The control-plane adapters of the configured providers."""
        adapters = [self.site.adapter_of(cluster) for cluster in self.site.clusters]
        return tuple(adapter for adapter in dict.fromkeys(adapters) if adapter)

    def self_managed_cluster(self) -> Cluster | None:
        """Return the configured cluster to which the management cluster's own Nodes belong."""
        owners = {cluster_of(node) for node in self.all(NODE, EVERYWHERE)}
        return next((cluster for cluster in self.site.clusters if (cluster.name, cluster.namespace) in owners), None)

    def nodes_with_claim(self, claim: str) -> list[str]:
        """Return the Nodes whose disks have the claim NAMESPACE/NAME. Empty if it is not node-local."""
        return [local.node for local in _unwrap(self.local_volumes) if local.volume.claim == claim]

    def proof(self, cluster: Cluster) -> Proof:
        return _unwrap(self.proofs[cluster.namespace, cluster.name])

    def protection(self, cluster: Cluster) -> Proof:
        return _unwrap(self.protections[cluster.namespace, cluster.name])

    def version(self, kind: Kind) -> str:
        return _unwrap(self.served[kind])

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """Return the object, or None if it does not exist."""
        answer = self.single[Place(kind, namespace, name)]
        return None if isinstance(answer, NotFound) else _unwrap(answer)

    def all(self, kind: Kind, namespace: str) -> list[Object]:
        return _unwrap(self.many[kind, namespace])

    @cached_property
    def config_maps(self) -> dict[str, Object]:
        """The orchestrator's ConfigMaps in the runs' namespace, by name. Empty if the config file exports none."""
        config_maps = _unwrap(self.many.get((CONFIG_MAP, self.site.argo.namespace), []))
        return {text(config_map, "metadata", "name"): config_map for config_map in config_maps}

    def missing_rights(self, account: str) -> list[str]:
        return _unwrap(self.denied[account])


def _unwrap(answer: T | KubeError) -> T:
    if isinstance(answer, KubeError):
        raise answer
    return answer
