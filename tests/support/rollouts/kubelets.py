"""A simulated connected cluster: kubelets that renew their Leases, and each pod's thread that reads them."""

import math
import zlib
from collections import defaultdict
from datetime import timedelta

from guards.checks.heartbeats import HeartbeatMonitor, parse_node_lease
from guards.core.heartbeats import LEASE_READ_INTERVAL, NodeLease
from guards.kube.errors import Unreachable
from tests.support.driver import Killed
from tests.support.rollouts.harness import Cluster
from tests.support.simulator import lags

RENEWAL = 10.4
"""The longest time between two renewals of a kubelet with the default settings."""


def lease(node: str, renewed: str, written: str, duration: int = 40) -> dict:
    managers = [{"manager": "kubelet", "operation": "Update", "time": written, "fieldsV1": {"f:spec": {}}}]
    return {
        "kind": "Lease",
        "metadata": {"name": node, "namespace": "kube-node-lease", "managedFields": managers},
        "spec": {"holderIdentity": node, "leaseDurationSeconds": duration, "renewTime": renewed},
    }


def of_node(item: dict, created: str) -> dict:
    """Return the Lease as it is while its Node exists."""
    owners = [{"apiVersion": "v1", "kind": "Node", "name": item["metadata"]["name"], "uid": "u"}]
    return item | {"metadata": item["metadata"] | {"creationTimestamp": created, "ownerReferences": owners}}


class Connected(Cluster):
    def __init__(self, *changed: str, **options) -> None:
        self.marked, self.readable, self.kill_at = True, True, math.inf
        self.leases: dict[str, dict] = {}
        """By Node name. A Lease outlives its Node, as it does until the garbage collector runs."""
        self.mute: set[str] = set()
        """The Nodes whose kubelet does not renew, although they stay Ready."""
        self.skew: dict[str, timedelta] = defaultdict(timedelta)
        """By Node name, the error of the kubelet's clock and of the clock of the API server that it writes to."""
        self._periods: dict[str, float] = {}
        self._reader: HeartbeatMonitor | None = None
        super().__init__(*changed, **options)
        self._tick()

    def heartbeats_of_a_new_pod(self):
        monitor = self._reader = HeartbeatMonitor(self.list_leases, self, lambda: self.changed.add("Machine"))
        return lambda: monitor.latest if self.marked else None

    def list_leases(self) -> list[NodeLease]:
        if not (self.readable and self.workload_reachable):
            raise Unreachable("https://workload:6443: connection refused")
        return [parse_node_lease(each, self.now()) for each in self.leases.values()]

    def renew_once(self, node: str) -> None:
        """Renew the Lease of a Node whose kubelet then falls silent. No Machine has to own that Node."""
        self.leases[node] = lease(node, f"{self.now():%FT%T.%fZ}", f"{self.now():%FT%TZ}")

    def stop_controller(self, seconds: float) -> None:
        """Keep the Machines at their last state, as they are while Cluster API's core controller is down."""
        for machine in self.machines():
            lags.hold_back(self, machine, seconds)

    def wait(self, seconds):
        if self.seconds >= self.kill_at:
            self.kill_at = math.inf
            raise Killed
        return super().wait(seconds)

    def _tick(self) -> None:
        nodes = (machine.node for machine in self.machines() if machine.node and not machine.node.is_offline)
        for name in {node.name for node in nodes} - self.mute:
            period, since = divmod(self.seconds + zlib.crc32(name.encode()) % 10, RENEWAL)
            if self._periods.get(name) != period:
                self._periods[name] = period
                time = self.now() - timedelta(seconds=since) + self.skew[name]
                self.leases[name] = lease(name, f"{time:%FT%T.%fZ}", f"{time:%FT%TZ}")
        if self._reader:
            self._reader.refresh()
        self.after(LEASE_READ_INTERVAL.total_seconds(), self._tick)
