"""The accounts that `connect` creates in a workload cluster, and where their kubeconfigs are stored."""

from dataclasses import dataclass

from guards.shared.storage import StorageKind

KUBECONFIGS = "capi-rollout-kubeconfigs"
"""The Secret in `argo.namespace` with the read-only kubeconfigs, each under the key `<namespace>.<cluster>`."""


@dataclass(frozen=True, slots=True)
class Grant:
    """An RBAC rule in a workload cluster."""

    group: str
    resources: tuple[str, ...]
    verbs: tuple[str, ...]
    namespace: str = ""
    """Empty for the whole cluster."""
    names: tuple[str, ...] = ()
    amounts_to_admin: str = ""
    """Why this rule lets its holder take over the cluster, if it does. `connect` then asks before granting it."""
    advisory: bool = False
    """Whether nothing fails without this rule. `connect` grants it, but an earlier release may not have."""


HEARTBEATS = (Grant("coordination.k8s.io", ("leases",), ("list",), "kube-node-lease"),)
"""What a run needs to read the Node Leases."""
LOCAL_VOLUMES = (Grant("", ("nodes", "persistentvolumeclaims", "persistentvolumes", "pods"), ("list",)),)
"""What `preconditions.localVolumes` needs to find the node-local volumes."""
EXTERNAL_CEPHS = (Grant("ceph.rook.io", ("cephclusters",), ("list",), advisory=True),)
"""What a run needs to see that Rook's volumes are stored on a Ceph outside the workload cluster."""
STORAGE_SYSTEMS = (
    Grant("longhorn.io", ("nodes",), ("list",), advisory=True),
    Grant("piraeus.io", ("linstorsatellites",), ("list",), advisory=True),
)
"""What `preconditions.allVolumes` needs to detect a storage system that has neither volumes nor running pods."""
DISRUPTION_BUDGETS = (Grant("policy", ("poddisruptionbudgets",), ("list",)), Grant("", ("pods",), ("list",)))
"""What `preconditions.disruptionBudgets` needs."""
WORKLOADS = (*LOCAL_VOLUMES, Grant("apps", ("daemonsets", "deployments", "statefulsets"), ("list",)))
"""What `preconditions.workloads` needs."""


def connected_key(namespace: str, cluster: str) -> str:
    """Return the key of `KUBECONFIGS` by which `connect` marks a cluster. Runs then require fresh heartbeats."""
    return f"{namespace}.{cluster}_connected"


def storage_secret(kind: StorageKind) -> str:
    """Return the Secret with the kubeconfigs that may change a storage system. It has the keys of `KUBECONFIGS`."""
    return f"capi-rollout-storage-{kind}"
