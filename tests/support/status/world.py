"""Simulated clusters as the CLI sees them, with or without a supervising run."""

import builtins
import io
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, ClassVar

from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.kube.access import WORKFLOW, Kind
from guards.kube.capi.observe import Observer
from guards.kube.errors import Conflict, Forbidden
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.runner.poller import Poller
from guards.runner.session import LeaseSession
from guards.shared.naming import run_metadata
from guards.simulator import Simulation
from guards.simulator.records import MachineRecord, MachineSetRecord, PoolRecord
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.simulation import RUN_NAMESPACE
from workflows.live.polling import SituationReader

RUN = "capi-homelab-x7k2p"
LABELS = run_metadata("homelab", "default", "all")["labels"]


class Person(Simulation):
    """A simulation whose caller has an administrator's kubeconfig instead of a pod's permissions.

    `nodes` holds the management cluster's Nodes. None if listing them is forbidden.
    """

    nodes: ClassVar[Any] = []

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> builtins.list[T]:
        if kind.name != "Node":
            return super().list(kind, namespace, labels, read)
        if self.nodes is None:
            raise Forbidden("list nodes: forbidden")
        return [read(node) for node in self.nodes]

    def _is_permitted(self, *_: object) -> bool:
        return True

    def update(self, kind: Kind, namespace: str, body: Object) -> Object:
        """Update an object, including the annotations of a pool, MachineSet or Machine, which no pod may write."""
        record = self.find(kind.name, body["metadata"]["name"])
        if not isinstance(record, PoolRecord | MachineSetRecord | MachineRecord):
            return super().update(kind, namespace, body)
        if body["metadata"]["resourceVersion"] != str(record.resource_version):
            raise Conflict(f"{kind} {record.name}: the object has been modified")
        record.annotations = dict(body["metadata"]["annotations"])
        self.touch(record)
        return self.get(kind, namespace, record.name)


def world(scenario: str, minutes: float = 0) -> Person:
    """Return the simulation of a rehearsal scenario, advanced by `minutes`."""
    workers, provider = SCENARIOS[scenario].workers, SCENARIOS[scenario].parameters.get("controlPlaneProvider", "talos")
    simulation = Person(seed=3, cluster="homelab", workers={"homelab-workers": workers}, provider=provider)
    SCENARIOS[scenario].prepare(simulation)
    simulation.advance(60 * minutes)
    return simulation


def parameters(**changes: str) -> Parameters:
    return Parameters.model_validate({"clusterName": "homelab", **changes})


def poller(simulation: Simulation) -> Poller:
    return Poller(Observer(simulation, simulation, parameters()), simulation, Journal(io.StringIO()))


def reader(simulation: Simulation) -> SituationReader:
    eyes = poller(simulation)
    return SituationReader(simulation, eyes, RUN_NAMESPACE, rate_limiters=(eyes.observer.rate_limiter,))


def node(template: str, phase: str, message: str = "", **outputs: str) -> dict[str, Any]:
    rows = [{"name": name, "value": value} for name, value in outputs.items()]
    return {
        "type": "Pod", "templateName": template, "phase": phase, "message": message, "outputs": {"parameters": rows}
    }  # fmt: skip


def attempts(pod: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the pod's Argo node and, except for the `report` step, its parent Retry node.

    The Retry node is Running while the pod is pending or running.
    """
    yield pod
    if pod["templateName"] != "report":
        busy = pod["phase"] in ("Pending", "Running")
        yield {**pod, "type": "Retry", "phase": "Running" if busy else pod["phase"], "message": ""}


def run(phase: str = "Running", *pods: dict[str, Any], message: str = "", **arguments: str) -> dict[str, Any]:
    """Return a rollout Workflow with the given phase, pods and arguments."""
    nodes = [node for pod in pods for node in attempts(pod)]
    given = [{"name": name, "value": value} for name, value in arguments.items()]
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Workflow",
        "metadata": {
            "name": RUN,
            "namespace": RUN_NAMESPACE,
            "labels": LABELS | {"capi-rollout/scope": arguments.get("scope", "all")},
        },
        "spec": {"arguments": {"parameters": given}},
        "status": {"phase": phase, "message": message, "nodes": {str(i): each for i, each in enumerate(nodes)}},
    }


def put(simulation: Simulation, workflow: dict[str, Any]) -> str:
    """Create the Workflow in the simulation and return its UID."""
    uid: str = simulation.create(WORKFLOW, RUN_NAMESPACE, workflow)["metadata"]["uid"]
    return uid


def supervised(simulation: Simulation, minutes: float, **arguments: str) -> None:
    """Supervise the cluster for `minutes` as a step does, storing the run state in the Lease."""
    step = Scope.CONTROL_PLANE if arguments.get("scope") == Scope.CONTROL_PLANE else Scope.WORKERS
    uid = put(simulation, run("Running", node(step.value, "Running"), **arguments))
    own = parameters(workflowName=RUN, workflowNamespace=RUN_NAMESPACE, workflowUid=uid, **arguments)
    session = LeaseSession(simulation, simulation, Journal(io.StringIO()), own, step)
    eyes = Poller(Observer(simulation, simulation, own), simulation, Journal(io.StringIO()))
    until = simulation.now() + timedelta(minutes=minutes)
    snapshot = eyes.poll()
    run_state: RunState = session.begin(snapshot)
    while simulation.now() < until:
        poll = build_poll(run_state, snapshot, own)
        session.renew_and_store(poll)
        eyes.wait(timedelta(seconds=15))
        run_state, snapshot = poll.run_state, eyes.poll()
