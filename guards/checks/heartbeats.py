"""Read the Node Leases of a connected cluster, in the background so that a slow API server delays no poll.

Each kubelet renews a Lease in the workload cluster every few seconds. When a machine dies, these *heartbeats* stop well
before its Machine ceases to be Ready. A run reads them so that it does not remove another machine in that gap. A
cluster is *connected* once `capi-rollout connect` has stored a read-only kubeconfig for it.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.checks.outcome import MAX_OUTCOME_LENGTH, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.heartbeats import (
    LEASE_READ_INTERVAL,
    LEASE_READ_TIMEOUT,
    Heartbeats,
    HeartbeatStatus,
    NodeLease,
    update_heartbeats,
)
from guards.kube.access import ANY_LABELS, LEASE
from guards.kube.errors import KubeError
from guards.kube.fields import get_int, get_list, get_str, get_time, require_str, spec_changed_at
from guards.kube.ports import Clock, Object
from guards.shared.messages.text import printable
from guards.shared.workload_access import HEARTBEAT_ACCESS, KUBECONFIGS_SECRET

_DEFAULT_LEASE_SECONDS = 40  # the kubelet's default `nodeLeaseDurationSeconds`
LEASE_READ_ERRORS = (KubeError, OSError, UnusableCredential, ValueError)
"""The exceptions that `list_leases` is expected to raise. Any other exception is a bug."""


def describe_read_error(error: Exception) -> str:
    """Return the message for a failed read of the workload cluster. An unexpected error is reported as a bug."""
    if isinstance(error, LEASE_READ_ERRORS) and str(error):
        return printable(str(error), MAX_OUTCOME_LENGTH)
    return printable(f"internal error: {error!r}", MAX_OUTCOME_LENGTH)


def list_leases(workload: WorkloadCluster) -> list[NodeLease]:
    """List the Node Leases with the kubeconfig that `connect` has stored."""
    with workload.session(KUBECONFIGS_SECRET, LEASE_READ_TIMEOUT.total_seconds()) as client:

        def read(lease: Object) -> NodeLease:
            return parse_node_lease(lease, client.now() + client.server_ahead())

        lease_namespace = HEARTBEAT_ACCESS[0].namespace  # kube-node-lease
        return client.list(LEASE, lease_namespace, ANY_LABELS, read)


def parse_node_lease(lease: Object, server_time: datetime) -> NodeLease:
    """Parse a Node's Lease. Its age is measured on the API server's clock, because the kubelet's may be wrong."""
    written_at = spec_changed_at(lease)
    # A kubelet whose Node has been deleted creates its Lease again, without an owner.
    has_node = any(get_str(owner, "kind") == "Node" for owner in get_list(lease, "metadata", "ownerReferences"))
    return NodeLease(
        node_name=require_str(lease, "metadata", "name"),
        raw_renew_time=get_str(lease, "spec", "renewTime"),
        duration=timedelta(seconds=get_int(lease, "spec", "leaseDurationSeconds") or _DEFAULT_LEASE_SECONDS),
        age=server_time - written_at if written_at else None,
        node_registered_at=get_time(lease, "metadata", "creationTimestamp") if has_node else None,
    )


@dataclass
class HeartbeatMonitor:
    """Keeps the latest heartbeats. They are in memory only, so a new pod waits for one renewal of every Lease."""

    read_leases: Callable[[], list[NodeLease]]
    clock: Clock
    on_change: Callable[[], object] = lambda: None  # when a Node's state changes, or reads begin or cease to fail
    latest: Heartbeats = field(default_factory=Heartbeats)
    _started: bool = False

    def start_and_get_latest(self, stop: threading.Event) -> Heartbeats:
        """Return the latest heartbeats. The first call starts a thread, which runs until `stop` is set.

        The thread needs the step's clock, so it must not start before the first poll.
        """
        if not self._started:
            threading.Thread(target=self._refresh_until_stopped, args=(stop,), name="heartbeats", daemon=True).start()
        self._started = True
        return self.latest

    def refresh(self) -> None:
        """Read the Leases once, store the result or the error in `latest`, and call `on_change` after a change."""
        started_at = self.clock.now()
        before = self.latest
        try:
            leases = self.read_leases()
            self.latest = update_heartbeats(before, leases, started_at, self.clock.now())
        except Exception as error:  # a bug must hold the permits, not end the thread unnoticed
            self.latest = replace(before, error=describe_read_error(error))

        is_current_again = before.is_outdated(self.clock.now()) and not self.latest.error
        if _has_changed(before, self.latest) or is_current_again:
            self.on_change()

    def _refresh_until_stopped(self, stop: threading.Event) -> None:
        while not stop.is_set():
            self.refresh()
            stop.wait(LEASE_READ_INTERVAL.total_seconds())


def _has_changed(before: Heartbeats, after: Heartbeats) -> bool:
    """Return whether reads began or ceased to fail, the first read succeeded, or a Node's state changed."""
    if bool(before.error) != bool(after.error):
        return True
    if (before.read_at is None) != (after.read_at is None):
        return True
    return _status_by_node(before) != _status_by_node(after)


def _status_by_node(heartbeats: Heartbeats) -> dict[str, HeartbeatStatus]:
    return {node: heartbeats.status_of(node) for node in heartbeats.beats}
