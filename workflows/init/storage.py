"""Detection of each Cluster's storage for `init`, as far as its workload cluster can be reached."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from workflows.connect.detect import detect
from workflows.connect.workload import WorkloadCluster
from workflows.init.found import Cluster
from workflows.terminal.problem import CommandError

MAX_THREADS = 16
UNREACHABLE_NOTE = "the workload cluster could not be read. `connect` will look for its storage, or say why it cannot"
WorkloadAccess = tuple[str | None, str | None]
"""The operator's kubeconfig and context of the workload cluster, in place of Cluster API's kubeconfig."""


def add_detected_storage(management: Client, clusters: Sequence[Cluster], access: WorkloadAccess) -> list[Cluster]:
    """Return the Clusters with their storage systems, and with notes about them."""
    with ThreadPoolExecutor(MAX_THREADS) as threads:
        return list(threads.map(partial(_detect_storage, management, access), clusters))


def _detect_storage(management: Client, access: WorkloadAccess, cluster: Cluster) -> Cluster:
    """Add the storage systems of a Cluster in enforce mode. If it cannot be reached, only add a note."""
    if not cluster.is_enforced:
        return cluster
    try:
        with WorkloadCluster(management, cluster.namespace, cluster.name).open_client(*access) as client:
            detected = detect(client)
    except (KubeError, CommandError):
        return replace(cluster, notes=(*cluster.notes, UNREACHABLE_NOTE))
    return replace(
        cluster, storage_entries=detected.proposed_entries, notes=(*cluster.notes, *detected.notes(held=True))
    )
