"""Run a scenario as an operator would: submit, approve, and submit again until the rollout ends or stalls."""

import json
from contextlib import redirect_stdout
from io import StringIO
from random import Random

from guards.shared.check_specs import encode
from tests.gate.harness import NEW
from tests.replicated.cluster import SlowCluster, Workflow
from tests.replicated.disturbances import Disturber
from tests.replicated.model import facts
from tests.replicated.model.progress import DAY, GRACE, HOUR
from tests.replicated.recorder import Recorder
from tests.replicated.scenario import Scenario

MAX_RUNS = 15
MAX_ACTIVITY = 12 * HOUR
"""The simulated time after which a cluster that still changes counts as livelocked."""
NOT_A_ROLLOUT = ("superseded", "scaling", "bootstrapping")
"""The preflight decisions that succeed without reporting a completed rollout."""


class Operator:
    def __init__(self, scenario: Scenario) -> None:
        self.scenario, self.cluster = scenario, SlowCluster(scenario)
        self.recorder = Recorder(self.cluster)
        self.history = self.recorder.history
        self._disturber = Disturber(self.recorder)
        self._random = Random(f"operator {scenario.seed}")
        self._last_action = 0.0
        self.cluster.horizon = self._horizon
        self.cluster.listeners.append(self._on_event)

    def roll_out(self) -> None:
        self._commit()
        self.cluster.announce("start")
        while len(self.history.runs) < MAX_RUNS and self._supervise() and self._await_next_run():
            pass
        self.history.ended = self.cluster.seconds

    def _commit(self) -> None:
        cluster, scenario = self.cluster, self.scenario
        for name in scenario.workers:
            cluster.change(name, deletion_order=scenario.deletion_order)
        for name in scenario.changed:
            cluster.change(name, version=NEW) if scenario.upgrade else cluster.commit(name)
        cluster.back_off() if scenario.back_off else cluster.advance(5)

    def parameters(self) -> dict[str, str]:
        scenario, settings = self.scenario, self.scenario.settings
        canary = {"soak": f"{settings.soak}s"} if settings.soak else {}
        canary |= {scenario.approval: True} if scenario.approval else {}
        return {
            "acknowledge": "true" if self.history.runs else "false",
            "budgetScope": "cluster" if settings.shared_budget else "scope",
            "canary": json.dumps({"": canary}) if canary else "",
            "checks": encode([self.cluster.check] if scenario.copies else []),
            "controlPlaneTimeout": "45m",
            "workersTimeout": "60m",
            "pollInterval": f"{settings.poll_interval}s",
            "repairAfter": f"{settings.repair_after:.0f}s",
        }

    def _on_event(self, event: str) -> None:
        if event == "pod-started":
            self._last_action = self.cluster.seconds

    def _horizon(self) -> float:
        """Return the simulated time at which the simulation is abandoned if the cluster does not change until then."""
        last_change = min(max(self.history.states[-1].at, self._last_action), MAX_ACTIVITY)
        return last_change + HOUR + 2 * GRACE + (DAY if self.scenario.watch_for_a_day else 0)

    def _wait(self, seconds: float, until=lambda: False) -> None:
        self.cluster.advance(max(min(seconds, self._horizon() - self.cluster.seconds), 0), until)

    def _supervise(self) -> bool:
        """Submit a run and answer its approval requests. Return whether it ended."""
        cluster = self.cluster
        for halt in self.history.halts:
            halt.end = min(halt.end, cluster.seconds)
        workflow = Workflow(cluster, **self.parameters())
        run = facts.Run(workflow.name, cluster.seconds)
        self.history.runs.append(run)
        workflow.execute()
        while workflow.suspension:
            self._wait(self.scenario.approve_after, lambda: workflow.stopped)
            if workflow.stopped:
                workflow.finish_stop()
            elif cluster.seconds >= self._horizon() - 1:
                run.outcome = "approval"
                return False
            else:
                self._wait(HOUR, lambda: not workflow.spec.get("suspend"))
                self.recorder.note(f"the operator approves {run.name}")
                cluster.announce("approval")
                workflow.resume()
        if workflow.exit is None:
            return False
        run.outcome, run.message = _outcome(workflow), workflow.sentence
        run.ended = cluster.seconds if run.outcome == "stopped" else workflow.steps[-1][2]
        return True

    def _await_next_run(self) -> bool:
        """Wait as a person does before submitting again. Return False if another run would be pointless."""
        runs, states = self.history.runs, self.history.states
        if self._is_done():
            return False
        self._wait(self._random.choice((5, 30, 200)))
        repeated = len(runs) > 1 and runs[-2].outcome in ("failed", "refused") and runs[-1].outcome == "refused"
        if self.scenario.patient or repeated:
            self._wait(HOUR, lambda: not self._disturber.impaired)
        if repeated:
            self._wait(300)
        if len(runs) > 1 and runs[-1].outcome != "stopped" and states[-1].at < runs[-1].started:
            count = len(states)
            self._wait(HOUR, lambda: len(states) > count)
            if len(states) == count:
                return False
        return not self._is_done()

    def _is_done(self) -> bool:
        return self.history.runs[-1].outcome in ("completed", "skipped") and self.history.states[-1].converged


def _outcome(workflow: Workflow) -> str:
    if workflow.exit and workflow.stopped:
        return "stopped"
    if workflow.exit:
        return "refused" if len(workflow.steps) == 1 else "failed"
    return "skipped" if str(workflow.steps[-1][1].decision) in NOT_A_ROLLOUT else "completed"


def simulate(scenario: Scenario) -> Operator:
    operator = Operator(scenario)
    with redirect_stdout(StringIO()):
        operator.roll_out()
    return operator
