"""A simulated person who runs `submit --replace`: keeps the run attended, and deletes the Machine at its go-ahead."""

import math
from dataclasses import dataclass, field

from guards.core.permits import ATTENDANCE_PERIOD
from guards.kube.permits import parse_gate
from guards.shared.naming import ATTENDED_UNTIL
from guards.simulator import Simulation, faults
from tests.support.rollouts.harness import Cluster, Run
from tests.support.simulator import permit_edits

ENDED = ("Succeeded", "Failed", "Error")
READ_INTERVAL, RENEWAL_INTERVAL = 2, 20


@dataclass
class Person:
    """Follows the Workflow `run_name` from now on. The attributes can be changed during the run."""

    cluster: Simulation
    machine: str
    run_name: str
    deletes: bool = True
    delay: float = 0
    """The seconds from the read of a valid go-ahead until the API server stores the DELETE."""
    is_present: bool = True
    read_at: float = math.inf
    """The simulated second at which the person first read a valid go-ahead."""
    _has_seen_run: bool = field(default=False, init=False)
    _promise: str = field(default="", init=False)
    _promised_at: float = field(default=-math.inf, init=False)

    def __post_init__(self) -> None:
        record = self.cluster.find("Machine", self.machine)
        self._uid = record.uid if record else ""
        put_workflow = self.cluster.put_workflow

        def put_with_annotation(name, *arguments, **keywords) -> None:
            put_workflow(name, *arguments, **keywords)
            self._annotate()

        self.cluster.put_workflow = put_with_annotation
        self._follow()

    def interrupt(self) -> None:
        """Press Ctrl-C, which withdraws the promise. A killed command only sets `is_present` to False."""
        self.is_present = False
        self._promise = f"{self.cluster.wall_clock():%FT%TZ}"
        self._annotate()

    def _annotate(self) -> None:
        workflow = self.cluster.find("Workflow", self.run_name)
        if workflow and workflow.annotations.get(ATTENDED_UNTIL) != self._promise:
            workflow.annotations[ATTENDED_UNTIL] = self._promise
            self.cluster.touch(workflow)

    def _follow(self) -> None:
        cluster, now = self.cluster, self.cluster.engine.elapsed_seconds
        workflow = cluster.find("Workflow", self.run_name)
        is_deleted = workflow is None and self._has_seen_run
        self._has_seen_run |= workflow is not None
        if not self.is_present or is_deleted or (workflow and workflow.body.get("status", {}).get("phase") in ENDED):
            return
        if now >= self._promised_at + RENEWAL_INTERVAL:
            self._promise, self._promised_at = f"{cluster.wall_clock() + ATTENDANCE_PERIOD:%FT%TZ}", now
            self._annotate()

        go_aheads = permit_edits.status(cluster).get("goAheads", [])
        if parse_gate({"status": {"goAheads": go_aheads}}).valid_go_ahead(
            self.run_name, self._uid, cluster.wall_clock()
        ):
            self.read_at = min(self.read_at, now)
            if self.deletes:
                cluster.engine.after(self.delay, self._delete)
                return
        cluster.engine.after(READ_INTERVAL, self._follow)

    def _delete(self) -> None:
        record = self.cluster.find("Machine", self.machine)
        if record and record.uid == self._uid and record.deleted is None:
            faults.delete(self.cluster, self.machine)


def attend(cluster: Cluster, machine: str, **behavior) -> Person:
    """Return the person who follows the cluster's next run."""
    return Person(cluster, machine, f"run-{len(cluster.runs) + 1}", **behavior)


def replace_machine(cluster: Cluster, machine: str, seconds: float = math.inf, **parameters: str) -> Run:
    """Run `submit --replace MACHINE` to its end, or for `seconds`."""
    attend(cluster, machine)
    return cluster.run(seconds, replaceMachine=machine, **parameters)
