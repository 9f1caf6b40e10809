"""The external dependencies that every step receives."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from guards.core.heartbeats import Heartbeats
from guards.core.readings import CheckReading
from guards.core.workloads import WorkloadSource
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import SCOPES, Parameters, Scope
from guards.probes.context import ProbeTools
from guards.runner.notifier import Receiver
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.check_specs import Check
from guards.shared.runs import RunKind
from guards.talos.ports import TalosMachines, TalosReader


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
    etcd: TalosReader | None = None
    """Asks etcd's members before `submit --replace` or a MachineHealthCheck takes a control-plane machine."""


def may_ask_etcd(step: str, parameters: Parameters) -> bool:
    """Return whether this step gets `Environment.etcd`. The template decides whether its pod has the credential."""
    if parameters.kind is RunKind.REPLACE:
        return step in ("preflight", Scope.CONTROL_PLANE)
    return step in (*SCOPES, WAIT_STEP)
