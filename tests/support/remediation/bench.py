"""A test bench for one step with remediation enabled. The simulator counts the reboots and deletes."""

import io
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from guards.core.verdict import Result
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator.rehearsals import fault
from guards.simulator.rehearsals.fault import joined_etcd_condition as joined_etcd_condition
from guards.simulator.rehearsals.fault import node_registered_condition as node_registered_condition
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, NEW_VERSION, WORKERS
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from guards.simulator.talos import SimulatedTalos
from guards.steps import Environment, run_step
from tests.support.driver import Killed

RUN, UID = "capi-homelab-x7k2p", "11111111-2222-3333-4444-555555555555"
MINUTE = 60.0
LEASE_NAME = "capi-rollout-homelab"


def nodes(step: str, *phases: str) -> dict[str, Any]:
    """Return the Workflow nodes of a retried step, with one phase per attempt. The step has the last phase."""
    found: dict[str, Any] = {
        "retry": {"type": "Retry", "templateName": step, "phase": phases[-1], "startedAt": "2026-01-05T00:00:00Z"}
    }
    for number, phase in enumerate(phases):
        started = f"2026-01-05T00:00:{number:02}Z"
        found[f"pod-{number}"] = {"type": "Pod", "templateName": step, "phase": phase, "startedAt": started}
    return found


@dataclass
class Bench:
    """A simulated cluster and the step that supervises its rollout."""

    step: str = "workers"
    simulation: Simulation = field(default_factory=lambda: Simulation(remediator=True, seed=7))
    parameters: dict[str, str] = field(default_factory=dict)
    said: io.StringIO = field(default_factory=io.StringIO)
    attempts: int = 1
    run_name: str = RUN

    def __post_init__(self) -> None:
        self.talos = SimulatedTalos(self.simulation)
        self.simulation.put_workflow(self.run_name, self.uid, nodes=nodes(self.step, "Running"))

    @property
    def uid(self) -> str:
        return UID if self.run_name == RUN else f"uid-of-{self.run_name}"

    def roll(self) -> Bench:
        self.simulation.change_pool_spec(
            CONTROL_PLANE if self.step == "control-plane" else WORKERS, version=NEW_VERSION
        )
        return self

    def world(self) -> Environment:
        return Environment(self.simulation, self.simulation, Journal(self.said), self.talos)

    def run(self, **changes: str) -> Result:
        """Run the step to its end."""
        return run_step(self.step, self.world(), self.settings(**changes))

    def settings(self, **changes: str) -> Parameters:
        own = {
            "clusterName": "homelab",
            "scope": self.step,
            "maxRemediations": "2",
            "remediate": "reboot-delete",
            "workflowName": self.run_name,
            "workflowNamespace": RUN_NAMESPACE,
            "workflowUid": self.uid,
            "nodeName": "management-1",
        }
        return Parameters.model_validate({**own, **self.parameters, **changes})

    def again(self) -> None:
        """Record a new attempt of the step, as when Argo starts another pod."""
        self.attempts += 1
        phases = ["Failed"] * (self.attempts - 1) + ["Running"]
        self.simulation.put_workflow(self.run_name, self.uid, nodes=nodes(self.step, *phases))

    @property
    def reboots(self) -> int:
        return sum(len(instants) for instants in self.simulation.reboot_times_by_uid.values())

    @property
    def deletes(self) -> int:
        return len(self.simulation.api_deleted_uids)

    @property
    def text(self) -> str:
        return self.said.getvalue()


def kill() -> None:
    raise Killed


def hang_at_birth(bench: Bench, name: str, *, heals: bool) -> None:
    fault.hang_on_first_boot(bench.simulation, name, heals=heals)


def serving(world: Simulation, name: str) -> Callable[[], bool]:
    """Return a predicate for whether the named machine is serving in the simulator, regardless of
    what the API reports.
    """
    return lambda: (machine := world.machine(name)) is not None and machine.is_serving


def votes(world: Simulation, name: str) -> Callable[[], bool]:
    """Return a predicate for whether the named machine is a voting member of etcd."""
    return lambda: (machine := world.machine(name)) is not None and world.etcd.member_of(machine) in world.etcd.voters


def next_run(bench: Bench, name: str) -> Bench:
    """End this bench's Workflow, and return a bench for a new one in the same simulation."""
    bench.simulation.put_workflow(bench.run_name, bench.uid, phase="Failed")
    return Bench(bench.step, bench.simulation, bench.parameters, run_name=name)
