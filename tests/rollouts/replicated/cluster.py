"""The test cluster with hooks, slow requests, pods that can die at any request, and Argo's Suspend and Stop."""

import json
import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from io import StringIO
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

from guards.exits import RETRIED_EXIT_CODES
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.check_specs import encode_checks
from guards.shared.naming import run_metadata
from guards.simulator import LAB, Simulation
from guards.simulator.records import PoolRecord, Template
from tests.rollouts.replicated.model.facts import STUCK_AFTER
from tests.rollouts.replicated.scenario import Scenario
from tests.rollouts.replicated.slow_api import SlowApi
from tests.support.hooks.argo import AFTER, ALL, BEFORE, Call, Hooked, HookedRun
from tests.support.rollouts.harness import Abandoned
from tests.support.rollouts.kubelets import Connected
from tests.support.rollouts.processes import Process
from tests.support.simulator import strict

SLOW = replace(LAB, provision=(30, 60), boot=(20, 40), ready=(10, 40), drain=(5, 40), shutdown=(10, 30))
POD_START = 5
"""Seconds that Argo needs to start the exit hook after a stop."""
TIMEOUT = 720
"""The runs' timeout for a scope without progress, in seconds."""


class Stopped(BaseException):
    """Raised when `argo stop` ends the pod."""


@dataclass(frozen=True, slots=True)
class Origin:
    """What is known about the write that granted a permit."""

    sent: float
    templates: dict[str, Template]
    """The MachineDeployment templates that the pod had last read, by name."""


class SlowCluster(SlowApi, Hooked):
    def __init__(self, scenario: Scenario) -> None:
        timings, settings = SLOW if scenario.slow_hardware else LAB, scenario.settings
        self.by_person = False
        """True during a request of the operator, which is instant and needs no permission."""
        self.changes = 0
        """The number of writes to objects other than Leases and Events."""
        self.synchronized: timedelta | None = None
        """How far the API server's clock was ahead when the running pod started. None if no pod is running."""
        self.old_pods: dict[Process, timedelta] = {}
        """The pods that Argo has given up and that still run, each with its value of `synchronized`."""
        self.pod_process: Process | None = None
        """The running pod, if the scenario can let it live on. Otherwise pods need no process of their own."""
        self._rbac: dict[tuple[str, ...], bool] = {}
        hooks = ALL if scenario.seed % 3 == 0 else {phase: ALL[phase] for phase in (BEFORE, AFTER)}
        super().__init__(
            hooks={"": hooks} if settings.hooks else {},
            seed=scenario.seed,
            control_planes=scenario.control_planes,
            workers=scenario.workers,
            provider=scenario.provider,
            provider_line=scenario.provider_line,
            timings=replace(timings, latency=(0.01, 0.05)) if scenario.fast_controllers else timings,
        )
        self.event_callbacks.clear()  # the harness's own judges are not used
        self.judge = SimpleNamespace(written=lambda *_: None, violations=[], grants=[], removals={})
        self.has_rounds, self.nudges, self.control_plane.in_place = settings.hooks, False, scenario.in_place
        self.admission.cache_lag_seconds = settings.admission_lag
        self.admission.exempt_pool_names |= {scenario.exempt} - {""}
        if scenario.strict:
            strict.enable(self, "*,!b" if scenario.exempt == "b" else "*")
        self.scenario = scenario
        self.pod: str | None = None
        """The name of the running step. None if no pod is running."""
        self.fate: type[BaseException] | None = None
        """The exception raised at every further request of the running pod. None while the pod is alive."""
        self.over = False
        """Set to end the simulation at the run's next wait."""
        self.origins: dict[tuple, Origin] = {}
        """By the `identity` of the permit."""
        self._last_read: dict[Process | None, dict[str, Template]] = defaultdict(dict)
        self.listeners: list[Callable[[str], object]] = []
        self.on_log: Callable[[str], object] = lambda line: None
        self.hook_succeeds: Callable[[Call], bool] = lambda call: True
        self._request_times = Random(f"requests {scenario.seed}")

    @property
    def active_run(self) -> Workflow | None:
        return self.runs[-1] if self.runs and self.runs[-1].phase == "Running" else None

    def installed(self) -> dict[str, str]:
        """Return the run parameters that the installed WorkflowTemplate has for this cluster."""
        scenario, settings = self.scenario, self.scenario.settings
        canary = {"soak": f"{settings.soak}s"} if settings.soak else {}
        canary |= {scenario.approval: True} if scenario.approval else {}
        values = {
            "enforce": "true",
            "budgetScope": "cluster" if settings.shared_budget else "scope",
            "maxConcurrentUnavailable": str(settings.budget),
            "canary": json.dumps({"": canary}) if canary else "",
            "checks": encode_checks([*self.checks]) if self.checks else "",
            "hooks": json.dumps(self.hooks) if self.hooks else "",
            "windows": _windows(*settings.closed) if settings.closed else "",
            "exempt": {"cp": "control-plane", "b": "workers/b", "": ""}[scenario.exempt],
            "controlPlaneProvider": scenario.provider,
            "controlPlaneTimeout": f"{TIMEOUT}s",
            "workersTimeout": f"{TIMEOUT}s",
            "stuckAfter": f"{STUCK_AFTER}s",
            "pollInterval": f"{settings.poll_interval}s",
            "repairAfter": f"{settings.repair_after:.0f}s",
        }
        return {name: value for name, value in values.items() if value}

    def accepts(self, pool: PoolRecord, replicas: int) -> bool:
        """Return whether the API server admits this change of `replicas`."""
        settings = self.scenario.settings
        held = self.scenario.strict and pool is not self.control_plane
        return not held or strict.accepts(self, pool, replicas, 1 if settings.hooks else settings.budget)

    def now(self) -> datetime:
        """Return the time of the running pod, which takes it from the API server once and then counts on by itself."""
        return self.wall_clock() - self.server_ahead()

    def server_ahead(self) -> timedelta:
        synchronized = self.old_pods.get(self.process, self.synchronized)
        return timedelta(0) if synchronized is None else self.wall_clock_offset - synchronized

    def announce(self, event: str) -> None:
        for listener in self.listeners:
            listener(event)

    def touch(self, record) -> None:
        self.changes += record.kind not in ("Lease", "Event")
        super().touch(record)

    def end_pod(self, fate: type[BaseException]) -> None:
        self.fate = fate
        self.announce("pod-lost")
        self.resync()  # ends the pod's wait
        if self.pod_process and self.pod_process not in self.old_pods:
            self.pod_process.kill()

    def let_pod_live_on(self, seconds: float) -> None:
        """Let the running pod, with its checks and heartbeats, go on for this time even if Argo gives it up."""
        pod, monitor, heartbeats = self.pod_process, self._monitor, getattr(self, "_reader", None)

        def tick() -> None:
            if pod.has_ended:
                return
            for check in monitor.evaluators if monitor is not self._monitor else ():
                monitor.evaluate(check)
            if heartbeats:
                heartbeats.refresh()
            self.after(self.check_interval, tick)

        self.old_pods[pod] = self.synchronized
        self.after(seconds, pod.kill)
        self.after(0, tick)

    def wait(self, seconds):
        self._raise_if_dead()
        self.announce("wait")
        woken = self.wait_for_watches(seconds) if self.process else Simulation.wait(self, seconds)
        self._raise_if_dead()
        return woken

    def update(self, kind, namespace, body):
        if not self.by_person and self.stores_late():
            return self.write_late(kind, namespace, body)
        return super().update(kind, namespace, body)

    def update_status(self, kind, namespace, body, *, dry_run=False):
        permits = [each for each in body["status"].get("permits") or [] if "revokedAt" not in each]
        if dry_run and self.pod != "preflight":
            self.announce("probe")
        elif not dry_run and (new := {*map(identity, permits)} - {*map(identity, self.unrevoked if permits else ())}):
            self.origins |= dict.fromkeys(new, Origin(self.seconds, dict(self._last_read[self.process])))
            self.announce("decision")
        if not (dry_run or self.by_person) and self.stores_late():
            return self.write_late(kind, namespace, body)
        return super().update_status(kind, namespace, body, dry_run=dry_run)

    def begin(self, phase: str, name: str, values: dict[str, str]) -> Call:
        self.calls.append(Call(phase, name, values, self.seconds))
        self.announce("hook")
        return self.calls[-1]

    def finish(self, call: Call) -> None:
        call.ended, call.ok = self.seconds, self.hook_succeeds(call)

    def verify(self, run: HookedRun) -> None:
        """Leave the hooks to the independent model."""

    def _is_permitted(self, *request: str) -> bool:
        if request not in self._rbac:
            self._rbac[request] = super()._is_permitted(*request)
        return self.by_person or self._rbac[request]

    def _count_request(self) -> None:
        if not self.by_person:
            self._raise_if_dead()
            self.advance(self._request_times.uniform(*self.scenario.request_time))
            self.slow_down()
            self._raise_if_dead()
            super()._count_request()

    def _render(self, record):
        if record.kind == "MachineDeployment" and not self.by_person:
            self._last_read[self.process][record.name] = record.template
        return super()._render(record)

    def _raise_if_dead(self) -> None:
        if self.process:
            self.process.raise_if_killed()
            return
        if self.over:
            raise Abandoned
        if self.fate:
            raise self.fate


def identity(permit: dict) -> tuple:
    """Return what distinguishes a permit from any other, and stays the same when it is renewed."""
    return tuple(map(permit.get, ("uid", "generation", "floor", "grantedAt")))


def _windows(closes: float, opens: float) -> str:
    """Return two daily windows with this gap between them, in seconds after midnight."""
    return f"23:00 {60 + closes // 60:.0f}m;00:{opens // 60:02.0f} 20h"


class ConnectedCluster(Connected, SlowCluster):
    """The same cluster after `connect`."""

    def list_leases(self) -> list:
        """Let the garbage collector remove the Leases of deleted Nodes, a minute after their last renewal."""
        nodes = {each.node.name for each in self.machines() if each.node}
        due = f"{self.now() - timedelta(minutes=1):%FT%T}"
        for name in (self._periods.keys() & self.leases.keys()) - nodes:
            if self.leases[name]["spec"]["renewTime"] < due:
                del self.leases[name]
        return super().list_leases()


class _Log(StringIO):
    """A pod's output that also passes on each line when it is written."""

    def __init__(self, on_line: Callable[[str], object]) -> None:
        super().__init__()
        self._on_line = on_line

    def write(self, text: str) -> int:
        for line in filter(None, text.splitlines()):
            self._on_line(line)
        return super().write(text)


class Workflow(HookedRun):
    """A run that keeps `spec.suspend` and `spec.shutdown`, and starts no step while it is suspended."""

    cluster: SlowCluster

    def __init__(self, cluster: SlowCluster, given: dict[str, str]) -> None:
        values = cluster.installed() | given
        self.spec: dict[str, object] = {}
        self.steps: list[tuple[str, object, float]] = []
        """The name, result and end time of each finished step, without the exit hook."""
        self.phase, self._started = "Running", f"{cluster.now():%FT%TZ}"
        self._arguments = [
            {"name": knob.name, "value": values[knob.name]} for knob in USER_PARAMETER_SPECS if knob.name in values
        ]
        super().__init__(cluster, **values)

    @property
    def stopping(self) -> bool:
        return "shutdown" in self.spec

    @property
    def ending(self) -> bool:
        """Whether the run's result is settled, and only its rounds or its exit hook remain."""
        failed = (
            self.cluster.pod is None and bool(self.steps) and self.steps[-1][1].exit not in (0, *RETRIED_EXIT_CODES)
        )
        return failed or self.exit is not None or self.stopping

    @property
    def asks_approval(self) -> bool:
        return bool(self.approval) and self.approval["phase"] == "Running"

    def set_spec(self, spec: dict[str, object]) -> None:
        self.spec = spec
        self.publish(self.phase)
        self.cluster.announce("spec")

    def stop_soon(self, seconds: float) -> None:
        """Simulate `argo stop`, whose signal reaches the pod after `seconds`."""

        def signal() -> None:
            if self.cluster.pod not in (None, "conclude", "report") and self.cluster.active_run is self:
                self.cluster.end_pod(Stopped)

        self.set_spec({"shutdown": "Stop"})
        self.cluster.after(seconds, signal)

    def publish(self, phase: str = "Running") -> None:
        self.phase, cluster = phase, self.cluster
        annotations = record.annotations if (record := cluster.find("Workflow", self.name)) else {}
        super().publish(phase)
        record = cluster.find("Workflow", self.name)
        record.annotations = annotations | record.annotations
        record.labels = run_metadata(cluster.cluster.name, cluster.namespace, self.parameters.scope.value)["labels"]
        record.body["spec"] |= self.spec | {"arguments": {"parameters": self._arguments}}
        record.body["status"]["startedAt"] = self._started
        if phase != "Running":
            record.body["status"]["finishedAt"] = f"{cluster.now():%FT%TZ}"

    def step(self, verb: str):
        cluster = self.cluster
        while self.spec.get("suspend") and not cluster.over:
            cluster.advance(1)
        if self.stopping and verb != "report":
            raise Stopped
        cluster.pod, cluster.synchronized = verb, cluster.wall_clock_offset
        cluster.announce("pod-started")
        try:
            with patch("tests.support.rollouts.harness.StringIO", lambda: _Log(cluster.on_log)):
                result = super().step(verb)
        finally:
            cluster.pod = cluster.fate = cluster.synchronized = None
            cluster.announce("pod-ended")
        if verb != "report":
            self.steps.append((verb, result, cluster.seconds))
        return result

    def run_pod(self, verb: str, world):
        cluster, step = self.cluster, partial(super().run_pod, verb, world)
        if not any(each.kind == "old-pod" for each in cluster.scenario.disturbances):
            return step()
        pod = cluster.pod_process = cluster.spawn(step)
        try:
            pod.resume()
            cluster.advance(math.inf, lambda: pod.has_ended or cluster.fate or cluster.over)
        finally:
            cluster.pod_process = None
        cluster._raise_if_dead()
        return pod.result

    def execute(self, seconds: float = math.inf) -> Workflow:
        try:
            try:
                super().execute(seconds)
            except Stopped:
                self.exit, self.approval, self.suspension = 1, None, None
                self.cluster.advance(POD_START)
                self.shut_down()
        except Abandoned:
            self.exit = None
        return self
