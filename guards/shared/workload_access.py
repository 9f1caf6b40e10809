"""The permissions that runs need in a workload cluster, and the Secrets that hold the credentials.

The command `capi-rollout connect` creates ServiceAccounts with these RBAC rules in the workload cluster, and stores
their kubeconfigs in the management cluster.
"""

from dataclasses import dataclass

from guards.shared import node_test
from guards.shared.storage import StorageKind

WORKLOAD_READ_SECONDS = 40.0
"""The time for all reads of the workload cluster in one evaluation. The step cannot renew its Lease meanwhile."""

KUBECONFIGS_SECRET = "capi-rollout-kubeconfigs"  # noqa: S105 - a name
"""The Secret in `argo.namespace` with the read-only kubeconfigs, each under the key `<namespace>.<cluster>`."""


_CORE_GROUP = ""


@dataclass(frozen=True, slots=True)
class AccessRule:
    """An RBAC rule in a workload cluster."""

    group: str
    resources: tuple[str, ...]
    verbs: tuple[str, ...]
    namespace: str = ""  # empty for the whole cluster
    names: tuple[str, ...] = ()
    amounts_to_admin: str = ""
    """Why this rule lets its holder take over the cluster, if it does. `connect` then asks before granting it."""


HEARTBEAT_ACCESS = (AccessRule("coordination.k8s.io", ("leases",), verbs=("list",), namespace="kube-node-lease"),)
"""What a run needs to read the Node Leases."""
VOLUME_ACCESS = (
    AccessRule(_CORE_GROUP, ("nodes", "persistentvolumeclaims", "persistentvolumes", "pods"), verbs=("list",)),
)
"""What a run needs to find the node-local volumes."""
LOCAL_VOLUME_ACCESS = (*VOLUME_ACCESS, AccessRule("apps", ("deployments", "statefulsets"), verbs=("list",)))
"""What `preconditions.localVolumes` needs. A template shows a `hostPath` while its workload has no pod."""
SNAPSHOT_ACCESS = (AccessRule("snapshot.storage.k8s.io", ("volumesnapshotcontents",), verbs=("list",)),)
"""What a run needs to find the snapshots that a storage system does not report."""
EXTERNAL_CEPH_ACCESS = (AccessRule("ceph.rook.io", ("cephclusters",), verbs=("list",)),)
"""What a run needs to see that Rook's volumes are stored on a Ceph outside the workload cluster."""
STORAGE_CLASS_ACCESS = (AccessRule("storage.k8s.io", ("storageclasses",), verbs=("list",)),)
"""What a run needs to count the replicas of the volumes whose driver does not record that number in them."""
STORAGE_SYSTEM_ACCESS = (
    AccessRule("longhorn.io", ("nodes",), verbs=("list",)),
    AccessRule("piraeus.io", ("linstorsatellites",), verbs=("list",)),
)
"""What `preconditions.allVolumes` needs to detect a storage system that has neither volumes nor running pods."""
DISRUPTION_BUDGET_ACCESS = (
    AccessRule("policy", ("poddisruptionbudgets",), verbs=("list",)),
    AccessRule(_CORE_GROUP, ("pods",), verbs=("list",)),
)
"""What `preconditions.disruptionBudgets` needs."""
WORKLOAD_ACCESS = (
    *VOLUME_ACCESS,
    AccessRule("apps", ("daemonsets", "deployments", "statefulsets"), verbs=("list",)),
    AccessRule(_CORE_GROUP, ("events",), verbs=("list",)),
    AccessRule("storage.k8s.io", ("csinodes",), verbs=("list",)),
    AccessRule("resource.k8s.io", ("resourceclaims", "resourceslices"), verbs=("list",)),
)
"""What `preconditions.workloads` needs."""
NODE_TEST_ACCESS = (AccessRule(_CORE_GROUP, ("pods/log",), verbs=("get",), namespace=node_test.NAMESPACE),)
"""What `preconditions.nodeTest` needs beyond that."""


def connected_marker_key(namespace: str, cluster: str) -> str:
    """Return the key in `KUBECONFIGS_SECRET` that records that `capi-rollout connect` has set up this cluster.

    If the key exists, runs require recent heartbeats from the cluster's Nodes.
    """
    return f"{namespace}.{cluster}_connected"


def storage_secret_name(kind: StorageKind) -> str:
    """Return the name of the Secret with the kubeconfigs that may change this storage system, one for each cluster."""
    return f"capi-rollout-storage-{kind}"
