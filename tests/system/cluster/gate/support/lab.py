"""Operator actions on a test cluster: commit changes, submit runs, read logs and run the suggested commands."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event
from typing import Any

from tests.system.cluster.gate.support.judge import Judge
from tests.system.cluster.gate.support.verdict import Verdict, is_available, pool_of
from tests.system.cluster.support.management import LabFailed, Management, Object, Run, wait_for

CLUSTER, CP, WEB, DB = "lab", "lab-cp", "web", "db"
"""Names of the test cluster and its pools. WEB is rolled out before DB, deliberately not in name order."""
ENDED = ("Succeeded", "Failed", "Error")
NUDGE = re.compile(r"kubectl (?:-n \S+ )?annotate \S+ \S+ capi-rollout/nudge=.*?--overwrite")


def version(pool: str, revision: int) -> str:
    """Return a pool's Kubernetes version at `revision`; workers lag the control plane to avoid version skew."""
    return f"v1.35.{revision + 50 * (pool == CP)}"


def scope_of(pool: str) -> str:
    return "control-plane" if pool == CP else "workers"


@dataclass
class Lab:
    management: Management
    namespace: str
    site: Path
    exported: dict[str, Object]
    judge: Judge
    provider: str = "talos"
    nudges: bool = True
    """Whether to execute the `kubectl annotate` commands that a run prints to skip a controller's back-off, while
    waiting for it.
    """
    _nudged: set[str] = field(default_factory=set)
    _final_logs: dict[str, str] = field(default_factory=dict)

    @property
    def seen(self) -> Verdict:
        return self.judge.verdict()

    @property
    def control_planes(self) -> str:
        """The plural resource name of the control plane, such as `taloscontrolplanes`."""
        return f"{self.provider}controlplanes"

    def machines(self, pool: str) -> list[str]:
        """Return the names of a pool's Machines, oldest first."""
        found = [each["metadata"] for each in self.seen.machines if pool_of(each) == pool]
        return [name for _, name in sorted((each["creationTimestamp"], each["name"]) for each in found)]

    def available(self, pool: str, revision: int) -> int:
        wanted = pool, version(pool, revision)
        return sum(
            is_available(each) and (pool_of(each), each["spec"]["version"]) == wanted for each in self.seen.machines
        )

    def sets(self, pool: str) -> dict[str, Object]:
        """Return the MachineSets of a pool by their Kubernetes version."""
        found = (each for each in self.seen.objects.values() if each["kind"] == "MachineSet" and pool_of(each) == pool)
        return {each["spec"]["template"]["spec"]["version"]: each for each in found}

    def faulty(self) -> str | None:
        """Return the name of a Machine whose Node has a fault."""
        found = (each["metadata"] for each in self.seen.machines)
        return next((each["name"] for each in found if "lab.talos/node" in each.get("annotations", {})), None)

    def commit(self, revision: int, *pools: str) -> None:
        for pool in pools:
            change = {"version": version(pool, revision)}
            self.change(pool, change if pool == CP else {"template": {"spec": change}})

    def change(self, pool: str, spec: Object) -> None:
        kind = self.control_planes if pool == CP else "machinedeployments"
        self.management.patch(kind, pool, {"spec": spec}, self.namespace)

    def annotate(self, kind: str, name: str, key: str, value: str | None) -> None:
        self.management.patch(kind, name, {"metadata": {"annotations": {key: value}}}, self.namespace)

    def set_node(self, machine: str, fault: str | None) -> None:
        self.annotate("machines", machine, "lab.talos/node", fault)

    def plan_births(self, pool: str, faults: Object | list[Object] | None) -> None:
        plan = json.dumps({"control-plane" if pool == CP else pool: faults}) if faults else None
        self.annotate("clusters", CLUSTER, "lab.talos/births", plan)

    def kubectl(self, *arguments: str) -> str:
        return self.management.kubectl("-n", self.namespace, *arguments)

    def argo(self, verb: str, run: Run) -> None:
        self.management.run("argo", verb, "-n", self.namespace, run.name)

    def cli(self, *arguments: str) -> str:
        done = self.management.workflows(*arguments, "--site", str(self.site))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def submit(self, scope: str = "all", *flags: str) -> Run:
        name = self.cli("submit", "--scope", scope, "-o", "name", *flags).strip().split("/")[-1]
        return Run(self.management, name, self.namespace)

    def runs(self) -> list[Run]:
        names = (each["metadata"]["name"] for each in self.management.list("workflows", self.namespace))
        return [Run(self.management, name, self.namespace) for name in names]

    def log(self, run: Run | None = None) -> str:
        """Return the logs of all pods of a run, or of all runs."""
        labels, parts = f"workflows.argoproj.io/workflow={run.name}" if run else "", []
        pods = self.management.list("pods", self.namespace, labels)
        for pod in sorted(pods, key=lambda each: each["metadata"]["creationTimestamp"]):
            name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
            with suppress(AssertionError):  # not started yet
                log = self._final_logs.get(uid) or self.management.api.log(name, self.namespace, "main")
                if pod["status"]["phase"] in ENDED:
                    self._final_logs[uid] = log
                parts.append(f"--- {name}\n{log}")
        return "".join(parts)

    def graph(self, run: Run) -> str:
        return self.management.run("argo", "get", "--no-color", "-n", self.namespace, run.name).stdout

    def printed(self, run: Run, pattern: str) -> str:
        """Wait for a match in the log of a run, and return it."""
        return self.until(run, f"{pattern} in the log", lambda: re.search(pattern, self.log(run)), every=3)[0]

    def reported(self, run: Run, text: str) -> None:
        """Wait until the message of the RolloutPermit contains the text."""
        self.until(run, f"{text} on the RolloutPermit", lambda: text in self.seen.status.get("message", ""))

    def execute(self, command: str) -> str:
        return self.management.run("sh", "-c", command).stdout

    def until(self, run: Run, what: str, condition: Callable[[], Any], seconds: float = 150, every: float = 0.3) -> Any:
        """Wait for a condition while the run is active; fail at once if the run ends before it holds."""
        attended = 0.0

        def answer() -> Any:
            nonlocal attended
            if time.monotonic() > attended + 3:
                attended = time.monotonic()
                assert run.phase not in ENDED or condition(), f"{run.name} ended before {what}: {run.message}"
                self._skip_back_off(run)
            return condition()

        return wait_for(what, answer, seconds, every)

    def finish(self, run: Run, code: int = 0, rule: str = "") -> None:
        """Wait for the run to end, then assert its exit code, that its message cites the rule id, and that no unused
        permit remains.
        """
        self.until(run, "the end of the run", lambda: run.phase in ENDED, 600, 3)
        if run.exit != code and self.provider == "talos" and self.seen.most_machines[CP] > self.seen.sizes[CP]:
            raise LabFailed(f"the Talos provider created a surplus machine; {run.message}")
        assert run.exit == code, run.message
        assert not rule or f"[{rule}]" in run.message, run.message
        assert self.seen.outstanding == []

    def wake_controllers(self) -> None:
        for kind in (self.control_planes, "machinedeployments"):
            for pool in self.management.list(kind, self.namespace):
                self.annotate(kind, pool["metadata"]["name"], "test/retry", str(time.monotonic()))

    def assert_held(self, seconds: float = 15) -> None:
        """Wake all controllers, then assert that no machine is removed within `seconds`."""
        departed = len(self.seen.departures)
        self.wake_controllers()
        Event().wait(seconds)
        assert self.seen.departures[departed:] == []

    def evidence(self) -> Iterator[str]:
        """Yield logs and cluster state for the report of a failed test."""
        yield self.log()
        yield self.kubectl("get", f"{self.control_planes},machinesets,machines,workflows")
        yield from (self.graph(run) for run in self.runs())
        yield json.dumps(self.seen.status)
        yield from map(str, sorted([*self.seen.grants, *self.seen.departures], key=lambda each: each.at))

    def _skip_back_off(self, run: Run) -> None:
        if self.nudges and self.seen.outstanding:
            for line in self.log(run).splitlines():
                if line not in self._nudged and (command := NUDGE.search(line)):
                    self._nudged.add(line)
                    self.execute(command[0])


NewLab = Callable[..., Lab]
"""A factory for test clusters, which takes the pools and the keyword arguments of `provisioned`."""
