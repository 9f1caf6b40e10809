"""The external dependencies that every step receives."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from guards.core.heartbeats import Heartbeats
from guards.core.readings import CheckReading
from guards.core.workloads import WorkloadSource
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.probes.context import ProbeTools
from guards.runner.notifier import Receiver
from guards.shared.check_specs import Check
from guards.talos.ports import TalosMachines


@dataclass(frozen=True)
class Environment:
    """The external dependencies of a step.

    `guards.kube.api.client.Client` and `guards.simulator.Simulation` can each serve as both `cluster` and `clock`.
    """

    cluster: ManagementCluster
    clock: Clock
    journal: Journal = field(default_factory=Journal)
    """The step's log. Defaults to standard output."""
    talos: TalosMachines | None = None
    """The Talos API client. None disables remediation."""
    receiver: Receiver | None = None
    """The notification receiver. None disables notifications."""
    readings: Callable[[], Mapping[Check, CheckReading]] = dict
    """A non-blocking function that returns the latest health check results. A check without a result never passes."""
    tools: ProbeTools = field(default_factory=ProbeTools)
    """The functions with which precondition probes read Secrets and find talosctl.

    A probe does not pass if a Secret or talosctl that it needs is unavailable.
    """
    heartbeats: Callable[[], Heartbeats | None] = lambda: None
    """A non-blocking function that returns the latest Node Leases, or None if the cluster is not connected."""
    workloads: WorkloadSource | None = None
    """The reader for `preconditions.workloads`. Without one, that precondition never passes."""
    etcd: TalosMachines | None = None
    """The Talos API client that `submit --replace` needs to ask etcd. It never reboots a machine."""
