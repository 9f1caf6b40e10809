"""Run the steps as Argo does against a simulated cluster, each as a simulated process that may be killed.

A killed process leaves only what it wrote. A kill point ("moment") is therefore a simulator event or a write, never a
read.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from io import StringIO
from typing import Any

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.shared.values import Boot
from guards.simulator import SimulatedTalos, Simulation
from guards.steps import Environment, run_step
from tests.rollouts.oracle.evidence import everything
from tests.rollouts.oracle.judge import Judge
from tests.support.driver import Killed, retried, run_in_order

OF_A_POD = {"workflowNamespace": "argo", "nodeName": "elsewhere"}
WRITES = frozenset(("create", "update", "delete"))
RULE = re.compile(r"\[([A-Za-z][A-Za-z0-9-]*)\]")


Pause = tuple[int, Callable[["Stage"], None]]
"""A simulated freeze of a process: the number of the API request (from 1) before which it freezes, and a callback to
run meanwhile.
"""


@dataclass
class Stage:
    """The state shared by all simulated processes of one run."""

    simulation: Simulation
    talos: SimulatedTalos | None = None
    run: str = "run"
    """Name of the Workflow."""
    judge: Judge | None = None
    kill_at: Collection[int] = ()
    """The numbers of the simulator events or API writes at which the current process is killed."""
    shown: Callable[[Object], Object | None] = everything
    """A filter for the API objects that the processes see. Returning None hides the object."""
    moments: int = 0
    acted: list[tuple[int, int]] = field(default_factory=list)
    """For each reboot or delete call: the number of the last point before it at which the process can be killed (the
    action is already recorded by then), and the call's request number.
    """
    pause: Pause | None = None
    requests: int = 0
    nodes: dict[str, dict[str, str]] = field(default_factory=dict)
    """The Workflow's nodes as Argo writes them: a Retry node per step, and a Pod node per attempt."""

    def started(self, step: str) -> None:
        """Record a new pod for this step in the Workflow, and mark the previous pod as finished."""
        for node in self.nodes.values():
            if node["phase"] == "Running":
                node["phase"] = "Running" if node["name"] == f"{self.run}[0].{step}" else "Succeeded"
        attempt = sum(node["templateName"] == step for node in self.nodes.values())
        for name, kind in ((f"{self.run}[0].{step}", "Retry"), (f"{self.run}[0].{step}({max(attempt - 1, 0)})", "Pod")):
            self.nodes[name] = {"name": name, "templateName": step, "type": kind, "phase": "Running"}
        self.simulation.put_workflow(self.run, f"uid-of-{self.run}", nodes=self.nodes)

    def ended(self) -> None:
        """End the Workflow without releasing its Lease, since nothing may depend on the exit hook."""
        self.simulation.put_workflow(self.run, f"uid-of-{self.run}", "Failed", self.nodes)

    def request(self) -> None:
        self.requests += 1
        if self.pause and self.pause[0] == self.requests:
            self.pause[1](self)

    def moment(self) -> None:
        self.moments += 1
        if self.moments in self.kill_at:
            raise Killed

    def judging(self, kind: str, uid: str) -> AbstractContextManager[None]:
        self.acted.append((self.moments, self.requests))
        return self.judge.deciding(kind, uid) if self.judge else nullcontext()


class Process:
    """The cluster client and clock of one pod.

    The clock starts at the API server's time and is monotonic from then on.
    """

    def __init__(self, stage: Stage) -> None:
        self._stage, self._simulation = stage, stage.simulation
        self._ahead = stage.simulation.wall_clock_offset
        self._dead = False
        self._simulation.event_callbacks.append(self._event)

    def now(self) -> datetime:
        return self._simulation.now() + self._ahead

    def server_ahead(self) -> timedelta:
        return self._simulation.wall_clock_offset - self._ahead

    def boot(self) -> Boot:
        boot = self._simulation.boot()
        return replace(boot, at=boot.at + self._ahead)

    def end(self) -> None:
        self._dead = True
        self._simulation.event_callbacks.remove(self._event)

    def _event(self) -> None:
        self._stage.moment()

    def request(self) -> None:
        if self._dead:
            raise Killed
        self._stage.request()

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Any]) -> Any:
        self.request()
        items = self._simulation.list(kind, namespace, labels, self._stage.shown)
        return [read(item) for item in items if item is not None]

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._simulation, name)

        def call(*arguments: Any) -> Any:
            self.request()
            with self._stage.judging("delete", arguments[3]) if name == "delete" else nullcontext():
                done = method(*arguments)
            if name in WRITES:
                self._stage.moment()
            return done

        return call


class Machines:
    """The Talos API client of one process, which timestamps its queries with that process's clock."""

    def __init__(self, stage: Stage, process: Process) -> None:
        assert stage.talos is not None
        self._stage, self._talos, self._process = stage, stage.talos, process

    def credential(self) -> Any:
        return self._talos.credential()

    def ask(self, targets: Iterable[Any]) -> Any:
        self._process.request()
        return replace(self._talos.ask(targets), begun_at=self._process.now())

    def connect(self, machine: Any) -> Channel:
        self._process.request()
        return Channel(self._stage, self._process, self._talos.connect(machine), machine.address)


@dataclass
class Channel:
    """An open Talos connection to whichever machine currently has the address."""

    stage: Stage
    process: Process
    channel: Any
    address: str

    def reboot(self, mode: Any) -> None:
        self.process.request()
        machine = next(m for m in self.stage.simulation.machines() if m.server_address == self.address)
        with self.stage.judging("reboot", machine.uid):
            self.channel.reboot(mode)
        self.stage.moment()

    def close(self) -> None:
        self.channel.close()


@dataclass
class Run:
    """The result of a simulated run: how its last step ended, and the full log."""

    exit: Exit
    sentence: str
    ended: dict[str, Exit] = field(default_factory=dict)
    """The exit code of each step that finished."""
    decision: str = ""
    log: str = ""
    moments: int = 0
    acted: list[tuple[int, int]] = field(default_factory=list)
    """For each reboot or delete call: the number of the last point before it at which the process can be killed, and
    the call's request number.
    """

    @property
    def rules(self) -> frozenset[str]:
        """The rule IDs in the run's final status message."""
        return frozenset(RULE.findall(self.sentence))


def play(stage: Stage, settings: Mapping[str, str] | None = None) -> Run:
    """Run the preflight, control-plane and workers steps as the WorkflowTemplate does, including retries."""
    own = OF_A_POD | {"workflowName": stage.run, "workflowUid": f"uid-of-{stage.run}"}
    parameters = Parameters.model_validate({"clusterName": "homelab"} | own | dict(settings or {}))
    said, run = StringIO(), Run(Exit.BUG, "")

    def step(name: str) -> Result:
        result = retried(partial(_attempt, name, stage, parameters, said), stage.simulation.advance)
        run.ended[name], run.decision = result.exit, run.decision or str(result.decision or "")
        return result

    last = run_in_order(step, parameters.scope)
    stage.ended()
    run.exit, run.sentence = last.exit, last.sentence
    run.log, run.moments, run.acted = said.getvalue(), stage.moments, stage.acted
    return run


def _attempt(step: str, stage: Stage, parameters: Parameters, said: StringIO) -> Result:
    """Run one pod of a step."""
    stage.started(step)
    process = Process(stage)
    said.write(f"-- {step} starts after {stage.simulation.engine.elapsed_seconds:.0f} s\n")
    talos = Machines(stage, process) if stage.talos else None
    try:
        return run_step(step, Environment(process, process, Journal(said), talos), parameters)
    finally:
        process.end()
