"""Read a connected cluster's Node Leases from the operator's machine, to predict what a run would wait for.

A kubelet renews its Node's Lease every few seconds. This heartbeat reveals a dead Node sooner than the Machine's Ready
condition does. A cluster is connected once the `connect` command has stored a kubeconfig for it.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.checks.credentials import make_secret_reader
from guards.checks.heartbeats import LEASE_READ_ERRORS, list_leases
from guards.checks.outcome import MAX_OUTCOME_LENGTH
from guards.checks.session import WorkloadCluster
from guards.core.heartbeats import MAX_READ_GAP, Heartbeats, estimate_heartbeats
from guards.core.model import Snapshot
from guards.kube.access import SECRET
from guards.kube.errors import KubeError
from guards.kube.fields import get_dict
from guards.kube.ports import ManagementCluster
from guards.shared.messages.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key


@dataclass
class HeartbeatReader:
    """Estimates the heartbeats from one read, and reuses the estimate for as long as a run would use a result."""

    cluster: ManagementCluster
    run_namespace: str
    _read_at: datetime | None = None
    _latest: Heartbeats | None = None

    def read(self, snapshot: Snapshot) -> Heartbeats | None:
        """Return None if the cluster is not connected, or if the Secret with the kubeconfigs cannot be read."""
        if self._read_at is None or snapshot.taken_at - self._read_at > MAX_READ_GAP:
            self._latest = self._fetch(snapshot)
            self._read_at = snapshot.taken_at
        return self._latest

    def _fetch(self, snapshot: Snapshot) -> Heartbeats | None:
        namespace, name = snapshot.cluster.namespace, snapshot.cluster.name
        try:
            kubeconfigs = get_dict(self.cluster.get(SECRET, self.run_namespace, KUBECONFIGS_SECRET), "data")
        except KubeError:
            return None

        if connected_marker_key(namespace, name) not in kubeconfigs:
            return None
        try:
            leases = list_leases(WorkloadCluster(namespace, name, make_secret_reader(self.cluster, self.run_namespace)))
        except LEASE_READ_ERRORS as error:
            return Heartbeats(error=printable(str(error), MAX_OUTCOME_LENGTH))
        return estimate_heartbeats(leases, snapshot.taken_at)
