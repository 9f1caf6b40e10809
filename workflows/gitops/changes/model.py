"""What a git range does to the pools of a cluster: it replaces their machines, or changes their number."""

from dataclasses import dataclass, field

from guards.core.model import Pool
from guards.judge.successor import Successor
from guards.parameters import Scope
from guards.shared.located import SourceLocation
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import NO_PLACE

ANY_CLUSTER = ClusterKey(destination="", namespace="", cluster_name="")
"""Stands for every cluster, if a change belongs to no particular one."""


@dataclass(frozen=True, slots=True)
class PoolChange:
    """A pool whose machines a commit replaces."""

    cluster_name: str  # empty if the manifest does not specify it
    namespace: str
    pool: Pool  # after the commit, with only the fields that can be read from its manifest
    old_version: str  # the Kubernetes version before the commit
    reasons: tuple[str, ...]  # each changed field; only its path if the value may be secret
    is_topology_version_only: bool = False
    """Only the Cluster's `spec.topology.version` changes, which Cluster API applies to one pool after another."""
    successor: Successor | None = field(default=None, compare=False, repr=False)
    """For a control plane, its next machine after the commit."""
    old_talos: str = ""  # the release that a machine gets before the commit; empty if it is unknown or not Talos
    new_talos: str = ""


ChangesByCluster = dict[ClusterKey, list[PoolChange]]


@dataclass(frozen=True, slots=True)
class PoolGrowth:
    """A pool that a commit scales up, or adds to a cluster."""

    kind: str
    name: str
    scope: Scope
    machine_count: int  # before the commit
    replicas: int

    @property
    def added_count(self) -> int:
        return self.replicas - self.machine_count


@dataclass(frozen=True, slots=True)
class PoolReduction:
    """A pool that a commit scales down, deletes, or drops from the manifests that GitOps applies."""

    kind: str
    name: str
    scope: Scope
    machine_count: int | None  # the current number; None if the manifest leaves it to an autoscaler
    remaining_count: int | None
    """The number of machines that will remain.

    None if the commit removes the pool's manifest, but Argo CD or Flux will not delete (prune) the pool.
    """
    reason: str  # the cause as the plan prints it, such as `replicas 5 → 3`
    deletes_pool: bool = False  # the pool itself is deleted, not just scaled down
    drops_cluster: bool = False  # the commit also drops the pool's Cluster from the manifests
    is_from_topology: bool = False
    """True if the pool is defined in a Cluster's `spec.topology`, so that the live object has a generated name."""
    is_teardown: bool = False
    """True if the pool goes with its Namespace or a CRD, or together with its protection. See `rules.teardown`."""
    has_odd_size: bool = False  # whether the provider rejects an even number of machines
    place: SourceLocation = field(default=NO_PLACE, compare=False)  # of the new size, or else of the old manifest

    @property
    def deleted_count(self) -> int | None:
        """The number of machines that will be deleted, or None if it is unknown."""
        if self.remaining_count is None:
            return 0
        if self.machine_count is None:
            return None
        return self.machine_count - self.remaining_count
