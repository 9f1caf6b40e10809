"""The gate's test cluster with slow requests, pods that can die at any request, and Argo's Suspend and Stop."""

import math
from collections.abc import Callable
from dataclasses import replace
from random import Random
from types import SimpleNamespace

from guards.simulator import LAB, Simulation
from guards.simulator.records import Template
from tests.driver import retried
from tests.gate.harness import Abandoned, Run
from tests.gate.test_checks import CHECK, Checked
from tests.replicated.scenario import Scenario

SLOW = replace(LAB, provision=(30, 60), boot=(20, 40), ready=(10, 40), drain=(5, 40), shutdown=(10, 30))
POD_START = 5
"""Seconds that Argo needs to start the exit hook after a stop."""


class Stopped(BaseException):
    """Raised when `argo stop` ends the pod."""


class SlowCluster(Checked):
    def __init__(self, scenario: Scenario) -> None:
        timings = SLOW if scenario.slow_hardware else LAB
        super().__init__(
            check=replace(CHECK, stable_seconds=scenario.stable_for, skip_for_repair=scenario.settings.skip_for_repair),
            seed=scenario.seed,
            control_planes=scenario.control_planes,
            workers=scenario.workers,
            timings=replace(timings, latency=(0.01, 0.05)) if scenario.fast_controllers else timings,
        )
        self.each_event.clear()  # the harness's own judge is not used
        self.judge = SimpleNamespace(written=lambda *_: None, violations=[])
        self.admission.lag = scenario.settings.admission_lag
        self.scenario = scenario
        self.pod: str | None = None
        """The name of the running step. None if no pod is running."""
        self.fate: type[BaseException] | None = None
        """The exception raised at every further request of the running pod. None while the pod is alive."""
        self.last_read: dict[str, Template] = {}
        """The MachineDeployment templates that the run last read, by name."""
        self.horizon: Callable[[], float] = lambda: math.inf
        self.listeners: list[Callable[[str], object]] = []
        self._request_times = Random(f"requests {scenario.seed}")

    def announce(self, event: str) -> None:
        for listener in self.listeners:
            listener(event)

    def end_pod(self, fate: type[BaseException]) -> None:
        self.fate = fate
        self.announce("pod-lost")
        self.resync()  # ends the pod's wait

    def wait(self, seconds):
        if self.seconds >= self.horizon():
            self.fate = Abandoned
        self._raise_if_dead()
        woken = Simulation.wait(self, seconds)
        self._raise_if_dead()
        return woken

    def update_status(self, kind, namespace, body, *, dry_run=False):
        permits = body["status"].get("permits") or []
        if dry_run and self.pod != "preflight":
            self.announce("probe")
        elif not dry_run and any("revokedAt" not in each and each not in self.unrevoked for each in permits):
            self.announce("decision")
        return super().update_status(kind, namespace, body, dry_run=dry_run)

    def _call(self) -> None:
        self._raise_if_dead()
        self.advance(self._request_times.uniform(*self.scenario.request_time))
        self._raise_if_dead()
        super()._call()

    def _object(self, record):
        if record.kind == "MachineDeployment":
            self.last_read[record.name] = record.template
        return super()._object(record)

    def _raise_if_dead(self) -> None:
        if self.fate:
            raise self.fate


class Workflow(Run):
    """A run that keeps `spec.suspend` and `spec.shutdown`, and starts no pod while it is suspended."""

    cluster: SlowCluster

    def __init__(self, cluster: SlowCluster, **parameters: str) -> None:
        super().__init__(cluster, **parameters)
        self.spec: dict[str, object] = {}
        self.steps: list[tuple[str, object, float]] = []
        """The name, result and end time of each finished step, without the exit hook."""
        self.phase = "Running"

    @property
    def stopped(self) -> bool:
        return "shutdown" in self.spec

    def set_spec(self, spec: dict[str, object]) -> None:
        self.spec = spec
        self.publish(self.phase)

    def publish(self, phase: str = "Running") -> None:
        self.phase = phase
        super().publish(phase)
        self.cluster.find("Workflow", self.name).body["spec"] |= self.spec

    def step(self, verb: str):
        cluster = self.cluster
        while self.spec.get("suspend"):
            cluster.advance(1)
        if self.stopped and verb != "report":
            raise Stopped
        cluster.pod = verb
        cluster.announce("pod-started")
        try:
            result = super().step(verb)
        finally:
            cluster.pod = cluster.fate = None
        if verb != "report":
            self.steps.append((verb, result, cluster.seconds))
        return result

    def execute(self, seconds: float = math.inf) -> "Workflow":
        try:
            super().execute(seconds)
        except Stopped:
            self.fail_pod()
            self.finish_stop()
        return self

    def finish_stop(self) -> None:
        """Run the exit hook of a stopped Workflow.

        The hook is retried if its pod is lost, but not if it exits with an error.
        """
        if self.suspension:
            self._end_suspension("Failed")
        self.cluster.advance(POD_START)
        self.exit = 1
        retried(lambda: self.step("report"), self.cluster.advance, self.fail_pod, exits=())
        self.publish("Failed")
