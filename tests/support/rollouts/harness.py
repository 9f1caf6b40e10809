"""A simulated cluster in enforce mode, and a Workflow that runs the real steps against it as Argo does."""

import math
from dataclasses import replace
from datetime import timedelta
from functools import cached_property, partial
from io import StringIO

from guards.core.verdict import Result, Wait
from guards.kube.argo.suspensions import build_suspend_node
from guards.kube.lease.annotations import REQUEST_KEY
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.probes.context import ProbeTools
from guards.shared.argo.step_names import ASKS_ETCD_OUTPUT
from guards.simulator import LAB, SimulatedTalos, Simulation, faults
from guards.steps import Environment, run_step
from guards.steps.environment import may_ask_etcd
from guards.talos.ports import NoCredential
from tests.support.driver import retried, run_in_order
from tests.support.rollouts.judge import Judge
from tests.support.simulator import permit_edits
from tests.support.simulator.extra_faults import add_lease

LEASE = "capi-rollout-homelab"
CP, W = ["cp-1", "cp-2", "cp-3"], ["w-1", "w-2", "w-3"]
NEW = "v1.35.1"
DEADLOCK = 12 * 3600


def _recording_journal(log: StringIO, outputs: dict[str, str]) -> Journal:
    """Return a journal that also keeps its outputs in `outputs`. `KeepsOutputs` has it write them as files too."""
    journal = Journal(log)
    write_outputs = journal.write_outputs

    def record(values: dict[str, str]) -> None:
        outputs.update(values)
        write_outputs(values)

    journal.write_outputs = record
    return journal


class Abandoned(BaseException):
    """A simulated pod death, after which neither a retry nor the exit handler runs."""


class Cluster(Simulation):
    """A simulated enforced cluster with control plane `cp`, MachineDeployment `w` and machines numbered from 1."""

    poll_lag = 0.0
    """Seconds by which each poll is late. The marker of this name sets it."""
    _dropped_in = ""
    """The second in which a Workflow was last deleted."""

    def __init__(self, *changed: str, has_lease: bool = True, **options) -> None:
        """Create the cluster, and commit a new Talos configuration to the pools in `changed`.

        Without `has_lease`, it is a first installation, in which a machine that is already down may have a last copy.
        """
        super().__init__(**{"enforce": True, "timings": LAB, "control_plane": "cp", "workers": {"w": 3}} | options)
        self.wait_lag_seconds = self.poll_lag
        self.judge = Judge(self)
        self.talos = SimulatedTalos(self)
        """The Talos API through which `--replace` asks etcd."""
        self.runs: list[Run] = []
        self.caller: Parameters | None = None
        self.around_write = lambda body, send: send()
        """A wrapper around each write to the Lease and the RolloutPermit, except dry runs."""
        self.silent_watches = False
        self.receiver = None
        self.abandon_at = math.inf
        self.suspended_for = 0.0
        if has_lease:
            add_lease(self)
        self.commit(*changed)
        self.advance(3)

    @property
    def seconds(self) -> float:
        return self.engine.elapsed_seconds

    @property
    def removed(self) -> list[str]:
        return list(self.judge.removals)

    @property
    def grants(self):
        return self.judge.grants

    @property
    def unrevoked(self) -> list[dict]:
        return [entry for entry in permit_edits.status(self).get("permits") or [] if "revokedAt" not in entry]

    @property
    def converged(self) -> bool:
        complete = all(len(self.machines(pool)) == pool.replicas for pool in self.pools())
        return complete and all(m.up_to_date and m.is_serving for m in self.machines())

    def commit(self, *pools: str) -> None:
        for name in pools:
            self.change_pool_spec(name, config=f"{name}-{self.pool(name).generation + 1}")

    def scale(self, pool: str, replicas: int) -> None:
        for _ in range(replicas - self.pool(pool).replicas):
            self.servers.add(pool)
        self.change_pool_spec(pool, replicas=replicas)

    def back_off(self) -> None:
        """Hold the rollout until the MachineDeployment controller's next retry is almost ten minutes away."""
        self.advance(1810 - self.seconds)

    def after(self, seconds: float, action, *arguments, **keywords) -> None:
        self.engine.after(seconds, partial(action, *arguments, **keywords))

    def on_removal(self, machine: str, action, *arguments, **keywords) -> None:
        self.schedule_when(lambda: machine in self.judge.removals, partial(action, *arguments, **keywords))

    def readings_of_a_new_pod(self):
        """Return the source of health check readings for a new pod; in this base class it is always empty."""
        return dict

    def heartbeats_of_a_new_pod(self):
        """Return the source of heartbeats for a new pod; in this base class the cluster is not connected."""
        return lambda: None

    def workloads_of_a_new_pod(self, parameters: Parameters):
        """Return the reader of workloads for a new pod; in this base class there is none."""

    def tools_of_a_new_pod(self) -> ProbeTools:
        return ProbeTools()

    def hold(self) -> None:
        faults.annotate_cluster(self, "capi-rollout/hold", "maintenance")

    def run(self, seconds: float = math.inf, **parameters: str) -> Run:
        return Run(self, **parameters).execute(seconds)

    def put_workflow(self, name, uid, phase="Running", nodes=None) -> None:
        is_new = self.find("Workflow", name) is None
        super().put_workflow(name, uid, phase, nodes)
        if is_new and (lease := self.find("Lease", LEASE)):
            workflow = self.find("Workflow", name)
            second = f"{workflow.created_at:%FT%TZ}"
            if second == self._dropped_in or f'"stopped_at":"{second}"' in lease.annotations.get(REQUEST_KEY, ""):
                workflow.created_at += timedelta(seconds=1)  # nobody submits within the second of a stop

    def drop_workflow(self, name) -> None:
        super().drop_workflow(name)
        self._dropped_in = f"{self.wall_clock():%FT%TZ}"

    def wait(self, seconds):
        assert self.seconds - self.suspended_for < DEADLOCK, "the run never ends"
        if self.seconds >= self.abandon_at:
            raise Abandoned
        if self.silent_watches:
            self.advance(seconds)
            return frozenset()
        return super().wait(seconds)

    def update(self, kind, namespace, body):
        return self.around_write(body, partial(super().update, kind, namespace, body))

    def update_status(self, kind, namespace, body, *, dry_run=False):
        write = partial(super().update_status, kind, namespace, body, dry_run=dry_run)

        def send():
            stored = write()
            self.judge.written(stored["status"], self.caller)
            return stored

        return write() if dry_run else self.around_write(body, send)


class Run:
    """A simulated Argo Workflow that runs the real rollout steps, except `wait`.

    Each step fails the test if the independent permit checker finds an unsafe permit.
    """

    def __init__(self, cluster: Cluster, **parameters: str) -> None:
        cluster.runs.append(self)
        self.cluster, self.name = cluster, f"run-{len(cluster.runs)}"
        defaults = {
            "clusterName": "homelab", "enforce": "true", "controlPlaneTimeout": "5m", "workersTimeout": "5m",
            "workflowName": self.name, "workflowNamespace": "argo", "workflowUid": self.name, "nodeName": "management",
        }  # fmt: skip
        self.parameters = Parameters.model_validate(defaults | parameters)
        self.nodes: dict[str, dict] = {}
        self.log, self.sentence, self.released = "", "", ""
        self.exit: int | None = None
        self.suspension: Wait | None = None
        self.suspensions: list[Wait] = []

    def execute(self, seconds: float = math.inf) -> Run:
        """Run all steps and the exit hook. After `seconds` the pod is lost and the Workflow stays Running.

        Returns with `suspension` set if the run waits for an approval, or for a time that `seconds` does not reach.
        """
        self.cluster.abandon_at = until = self.cluster.seconds + seconds
        try:
            while (result := self._round()).suspension:
                self._suspend(result)
                if result.resume_in is None or self.cluster.seconds + result.resume_in.total_seconds() >= until:
                    return self
                self.cluster.advance(result.resume_in.total_seconds())
                self.cluster.suspended_for += result.resume_in.total_seconds()
                self._end_suspension("Succeeded")
        except Abandoned:
            return self
        finally:
            self.cluster.abandon_at = math.inf
        self.exit, self.sentence = result.exit, result.sentence
        self._retried("report")
        self.publish("Failed" if result.exit else "Succeeded")
        return self

    def resume(self, seconds: float = math.inf) -> Run:
        """Simulate `argo resume` and continue the run."""
        self._end_suspension("Succeeded")
        return self.execute(seconds)

    def stop_suspended(self) -> Result:
        """Simulate `argo stop` during a suspension, and return the exit handler's result."""
        self._end_suspension("Failed")
        result = self.step("report")
        self.publish("Failed")
        return result

    def _round(self) -> Result:
        return run_in_order(self._retried, self.parameters.scope)

    def _suspend(self, result: Result) -> None:
        self.suspension = result.suspension
        self.suspensions.append(result.suspension)
        self.nodes[str(len(self.nodes))] = build_suspend_node(result.suspension, self.name, "Running")
        self.publish()

    def _end_suspension(self, phase: str) -> None:
        assert self.suspension, "the run is not suspended"
        self.suspension = None
        self.nodes[str(len(self.nodes) - 1)]["phase"] = phase
        self.publish()

    def _retried(self, verb: str) -> Result:
        return retried(partial(self.step, verb), self.cluster.advance, self.fail_pod)

    def node_name(self, verb: str) -> str:
        return f"{self.name}{'[2].continue' * len(self.suspensions)}[0].roll[0].{verb}"

    def _mounted_talos(self) -> SimulatedTalos:
        """Return the Talos API, without its credential unless the WorkflowTemplate would mount that."""
        if self.parameters.replace_machine or self.step_outputs.get(ASKS_ETCD_OUTPUT) == "1":
            return self.cluster.talos
        talos = SimulatedTalos(self.cluster)
        talos.credential_error = NoCredential("the Secret is not mounted")
        return talos

    @cached_property
    def step_outputs(self) -> dict[str, str]:
        """The latest value of each output that a step has written."""
        return {}

    def step(self, verb: str) -> Result:
        cluster, output = self.cluster, StringIO()
        node = {"type": "Pod", "templateName": verb, "phase": "Running", "startedAt": f"{cluster.now():%FT%TZ}"}
        node["name"] = self.node_name(verb)
        self.nodes[str(len(self.nodes))] = node
        self.publish()
        journal = _recording_journal(output, self.step_outputs)
        talos = SimulatedTalos(cluster) if cluster.has_remediator_role else None
        outer, cluster.caller = cluster.caller, self.parameters
        try:
            readings, beats = cluster.readings_of_a_new_pod(), cluster.heartbeats_of_a_new_pod()
            tools = cluster.tools_of_a_new_pod()
            world = Environment(cluster, cluster, journal, talos, cluster.receiver, readings, tools, beats)
            if may_ask_etcd(verb, self.parameters):
                world = replace(world, etcd=self._mounted_talos())
            result = self.run_pod(verb, replace(world, workloads=cluster.workloads_of_a_new_pod(self.parameters)))
        finally:
            cluster.caller = outer
            self.log += output.getvalue()
            print(f"--- {self.name} {verb}\n{output.getvalue()}", end="")
            assert not cluster.judge.violations, cluster.judge.violations
        outputs = {"summary": result.sentence, "decision": str(result.decision or "")}
        outputs |= {"suspend": "yes"} if result.suspension else {}
        self.released = world.journal.cancelled_approval
        outputs |= {"released": self.released} if verb == "wait" else {}
        node["outputs"] = {"parameters": [{"name": name, "value": value} for name, value in outputs.items()]}
        node["phase"] = "Failed" if result.exit else "Succeeded"
        node["message"] = f"main: Error (exit code {int(result.exit)}): {result.sentence}" if result.exit else ""
        return result

    def run_pod(self, verb: str, world: Environment) -> Result:
        return run_step(verb, world, self.parameters)

    def publish(self, phase: str = "Running") -> None:
        self.cluster.put_workflow(self.name, self.name, phase, self.nodes)

    def fail_pod(self) -> None:
        """Mark the newest pod as failed, as Argo does whether or not its process has ended."""
        self.nodes[str(len(self.nodes) - 1)] |= {"phase": "Failed", "message": "main: Error (exit code 75): signal"}
        self.publish()

    def stop(self) -> None:
        """Simulate `argo stop`, before any signal reaches the pod."""
        workflow = self.cluster.find("Workflow", self.name)
        workflow.body["spec"]["shutdown"] = "Stop"
        self.cluster.touch(workflow)

    def logged(self, rule: str) -> str:
        """Return the log lines that cite this rule."""
        return "\n".join(line for line in self.log.splitlines() if f"[{rule}]" in line)

    def succeeded(self) -> None:
        assert self.exit == 0, self.sentence
        assert self.cluster.converged, self.sentence

    def refused(self, rule: str) -> None:
        assert self.exit == 3, self.sentence
        assert f"[{rule}]" in self.sentence, self.sentence


def pages(cluster: Cluster) -> list[str]:
    return [event.body["note"] for event in cluster.records_of_kind("Event") if event.body["reason"] == "RolloutWaits"]
