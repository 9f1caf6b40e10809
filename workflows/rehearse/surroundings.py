"""The parts of a simulation besides Cluster API: hooks, the sources of health checks, and a person who approves.

`rehearse` uses the defaults of `SimulatedEnvironment`. `simulate` overrides them with a test's hooks and faults.
"""

from dataclasses import dataclass
from datetime import timedelta

from guards.parameters import Parameters
from guards.probes.context import ProbeTools
from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check, PrometheusCheck
from guards.simulator.simulation import Simulation
from guards.workloads.monitor import make_session_factory
from guards.workloads.reader import SessionFactory


@dataclass(frozen=True, slots=True)
class HookAttempt:
    """The outcome of one pod of a hook."""

    result: str = ""
    failure_message: str = ""  # Argo's message for the pod; empty if it succeeded


class SimulatedEnvironment:
    """The default environment of a simulated run.

    Hooks succeed without being executed, and health checks pass unless a simulated volume is rebuilding.
    """

    approval_delay: timedelta | None = timedelta(minutes=5)  # None if nobody approves

    def __init__(self, world: Simulation) -> None:
        self.world = world

    def order_hooks(self, phase: Phase, names: list[str]) -> list[str]:
        """Return the names of the hooks that are due, in the order in which they run."""
        return names

    def hook_retry_limit(self, phase: Phase, name: str) -> int:
        """Return how often a failed hook is tried again."""
        return 0

    def call_hook(self, phase: Phase, name: str, values: dict[str, str]) -> HookAttempt:
        """Make one attempt of a hook with these input values."""
        return HookAttempt()

    def check_failure_message(self, check: Check) -> str:
        """Return what a failing check sees, or "" if it passes."""
        return self.world.volume.degraded_message if self.world.volume else ""

    def workload_sessions(self, parameters: Parameters) -> SessionFactory:
        """Return the access to the workload cluster. A rehearsal has no Secrets, so it is not connected."""
        return make_session_factory(parameters, ProbeTools().secrets)

    def last_fault_second(self) -> float:
        """Return the simulated second at which the last scheduled fault begins or ends.

        A run is not declared stuck before then, because a failing check may still recover, for example.
        """
        return 0.0


def simulated_check(key: str, stable_for: timedelta) -> Check:
    """Return a check for a key such as `ceph` or `ceph of workers/gpu`. Its placeholder source is never queried."""
    name, _, pool = key.partition(" of ")
    return Check(name, int(stable_for.total_seconds()), PrometheusCheck("simulated", "simulated"), pool)
