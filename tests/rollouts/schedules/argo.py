"""Workflows whose pods are processes, so that a pod can outlive its step and its run."""

import json
from dataclasses import replace
from functools import partial

from guards.core.verdict import Result
from guards.exits import Exit
from guards.output.journal import Journal
from guards.steps import Environment, run_step
from tests.rollouts.schedules.cluster import SOAK, HandoverCluster
from tests.rollouts.schedules.pod import Pod
from tests.support.driver import Killed, retried
from tests.support.rollouts.harness import Run
from tests.support.rollouts.processes import Ended, Process

POD_START = 2
"""The seconds until Argo has started another pod. It is short, so that a successor acts while its peer is stalled."""
MOST_RUNS = 3


class Workflow(Run):
    """A run under one budget for the whole cluster. If it fails, another run follows."""

    cluster: HandoverCluster

    def __init__(self, cluster: HandoverCluster, scope: str = "all") -> None:
        super().__init__(
            cluster,
            scope=scope,
            budgetScope="cluster",
            canary=json.dumps({"": {"soak": f"{SOAK}s"}}),
            controlPlaneProvider=cluster.schedule.handover.provider,
            acknowledge="true",
        )
        self.has_begun = False
        """Whether a supervising step has started."""
        self.pod: tuple[Pod, Process] | None = None
        """The pod that Argo waits for."""
        self.pod_start: float = POD_START
        self.controller = cluster.spawn(self._control)
        cluster.after(POD_START, lambda: self.controller.has_ended or self.controller.resume())

    def run_pod(self, verb: str, world: Environment) -> Result:
        cluster = self.cluster
        pod = Pod(cluster, self.name, f"{self.name} pod {len(self.nodes)}")
        world = replace(world, cluster=pod, clock=pod, journal=Journal(pod))
        process = cluster.spawn(partial(self._step, verb, world))
        self.pod, self.has_begun = (pod, process), self.has_begun or verb != "preflight"
        cluster.pods[process] = self, pod
        process.resume()
        cluster.advance(float("inf"), lambda: process.has_ended or self.pod is None)
        is_lost, self.pod = self.pod is None or process.fate, None
        if is_lost:
            raise Killed
        return process.result

    def stop_and_replace(self) -> None:
        """Let Argo give up the pod, run the exit handler, and start the next run."""

        def shut_down() -> None:
            self.fail_pod()
            self._retried("report", exits=())
            self.publish("Failed")
            self._follow()

        self.controller.kill(Ended)
        self.pod, self.controller = None, self.cluster.spawn(shut_down)
        self.cluster.after(0, lambda: self.controller.has_ended or self.controller.resume())

    def delete_and_replace(self) -> None:
        """Delete the Workflow, which runs no exit handler, and start the next run."""
        self.controller.kill(Ended)
        self.pod = None
        self.cluster.drop_workflow(self.name)
        self._follow()

    def _step(self, verb: str, world: Environment) -> Result:
        result = run_step(verb, world, self.parameters)
        if result.exit is Exit.BUG and verb != "report" and not self._has_outlived_the_workflow(result):
            self.cluster.oracle.found("bug", f"{self.name} {verb}: {result.sentence}")
        return result

    def _has_outlived_the_workflow(self, result: Result) -> bool:
        """Return whether the step rightly reports that its Workflow has failed. Its exit code is then also 1."""
        workflow = self.cluster.find("Workflow", self.name)
        has_failed = workflow is not None and workflow.body["status"]["phase"] == "Failed"
        return has_failed and "Argo has ended this Workflow" in result.sentence

    def _control(self) -> None:
        self.execute()
        assert self.exit is not None, f"{self.name} is suspended"
        if self.exit:
            self._follow()

    def _follow(self) -> None:
        if self is self.cluster.runs[-1] and len(self.cluster.runs) < MOST_RUNS:
            Workflow(self.cluster)

    def _retried(self, verb: str, **options) -> Result:
        def start_pod(_: float) -> None:
            seconds, self.pod_start = self.pod_start, POD_START
            self.cluster.advance(seconds)

        return retried(partial(self.step, verb), start_pod, self.fail_pod, **options)
