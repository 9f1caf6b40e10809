"""The parts of a simulation besides Cluster API: hooks, health checks, workloads, and a person who approves.

`rehearse` uses the defaults of `SimulatedEnvironment`. `simulate` overrides them with a test's hooks and faults.
"""

from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import timedelta
from typing import cast

from guards.kube.api.client import Client
from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check, PrometheusCheck
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.simulator.simulation import Simulation
from guards.simulator.workloads import SimulatedWorkloads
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
        self.workloads = SimulatedWorkloads(world)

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

    def workload_sessions(self) -> SessionFactory:
        """Return the access to the workload cluster, as if it were connected."""
        return lambda: nullcontext(cast("Client", self.workloads))  # the run calls only its `list`

    def last_fault_second(self) -> float:
        """Return the simulated second at which the last scheduled fault begins or ends.

        A run is not declared stuck before then, because a failing check may still recover, for example.
        """
        return 0.0


def simulated_preconditions(values: Mapping[str, str]) -> str:
    """Reduce the run parameter `preconditions` to `workloads`, the only entry for which the simulator has objects."""
    return WORKLOADS_ENTRY if WORKLOADS_ENTRY in values.get("preconditions", "").split(",") else ""


def simulated_check(key: str, stable_for: timedelta) -> Check:
    """Return a check for a key such as `ceph` or `ceph of workers/gpu`. Its placeholder source is never queried."""
    name, _, pool = key.partition(" of ")
    return Check(name, int(stable_for.total_seconds()), PrometheusCheck("simulated", "simulated"), pool)
