"""Run a scenario: the first commit, the disturbances, the runs and the operator, until the rollout ends or stalls."""

import traceback
from collections.abc import Callable
from contextlib import redirect_stdout
from io import StringIO

from tests.rollouts.replicated.cluster import TIMEOUT, ConnectedCluster, SlowCluster, Workflow
from tests.rollouts.replicated.disturbances import Disturber
from tests.rollouts.replicated.model import facts
from tests.rollouts.replicated.model.progress import DAY, GRACE, HOUR
from tests.rollouts.replicated.offers import record_message
from tests.rollouts.replicated.person import Operator
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.repository import Repository
from tests.rollouts.replicated.scenario import HARDWARE_FAULTS, Scenario
from tests.rollouts.replicated.terminal import Terminal
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.replacing import attend

MAX_RUNS = 30
"""Three lost hosts and a bad commit can take over 20, because the operator first tries all that gives up no data."""
MAX_ACTIVITY = 6 * HOUR
"""The simulated time after which a cluster that still changes counts as livelocked."""
LONGEST_BACK_OFF = 17 * 60
NOT_A_ROLLOUT = ("superseded", "scaling", "bootstrapping")
"""The preflight decisions that succeed without reporting a completed rollout."""

Observer = Callable[["World", str], object]
"""A function that is called with the name of each event, such as `wait` (a pod has polled and goes to sleep), `grant`,
`removal` or `run-ended`. It can read the cluster through `world.terminal.run("capi-rollout status ...")`.
"""


class World:
    def __init__(self, scenario: Scenario, observe: Observer | None = None) -> None:
        self.scenario, self.cluster = scenario, (ConnectedCluster if scenario.connected else SlowCluster)(scenario)
        self.recorder, self.terminal = Recorder(self.cluster), Terminal(self.cluster)
        self.history, self._repository = self.recorder.history, Repository(self.cluster)
        self.history.attended = not scenario.unattended
        self.disturber = Disturber(self.recorder, self._repository, self.terminal)
        self.operator = Operator(self.recorder, self._repository, self.terminal, self.disturber)
        if observe:
            self.cluster.listeners.append(lambda event: observe(self, event))

    def roll_out(self) -> None:
        cluster, queue = self.cluster, self.terminal.submitted
        self._commit()
        cluster.announce("start")
        cluster.after(self.scenario.reaction, self._look)
        self._supervise({}, None)
        while not cluster.over and len(self.history.runs) < MAX_RUNS and not self._is_done():
            cluster.advance(self.scenario.reaction, lambda: bool(queue))
            if queue:
                self._supervise(queue.pop(0), self.operator.typist.submitted_by.pop(0))

    def _commit(self) -> None:
        cluster, scenario = self.cluster, self.scenario
        for name in scenario.workers:
            cluster.change_pool_spec(name, deletion_order=scenario.deletion_order)
        for name in scenario.changed if scenario.upgrade else ():
            cluster.change_pool_spec(name, version=NEW)
        if scenario.bad or not scenario.upgrade:
            self._repository.commit(*scenario.changed, bad=scenario.bad)
        cluster.back_off() if scenario.back_off else cluster.advance(5)

    def _look(self) -> None:
        """Let the operator look, and end the simulation once nothing more can happen."""
        cluster, operator = self.cluster, self.operator
        run = cluster.active_run
        if self.history.attended and (run is None or not run.ending) and not self._is_done():
            operator.look()
        if self.history.attended:
            # A run offers the remedies for a failing check only after an hour.
            longest = max(TIMEOUT + LONGEST_BACK_OFF, HOUR) + GRACE if run else operator.patience
            cluster.over = operator.idle > longest or cluster.seconds > MAX_ACTIVITY
        else:
            cluster.over = operator.idle > DAY + HOUR + 2 * GRACE
        cluster.over |= not self.history.states[-1].quorum
        cluster.after(self.scenario.reaction, self._look)

    def _supervise(self, given: dict[str, str], action: facts.Action | None) -> None:
        cluster = self.cluster
        if (name := given.get("replaceMachine", "")) and action is None:
            self._attend(name)
            if machine := cluster.find("Machine", name):  # the command limits the run to that machine's scope
                given = {"scope": machine.pool.scope} | given
        workflow = Workflow(cluster, given)
        run = facts.Run(workflow.name, cluster.seconds, action=action, scope=workflow.parameters.scope.value)
        run.budget_per_scope = given.get("budgetScope") == "scope"
        run.repair, run.replaces = given.get("repair") == "true", name
        run.named = tuple(filter(None, given.get("repairMachines", "").split(",")))
        self.history.runs.append(run)
        workflow.execute()
        if workflow.exit is None:
            run.outcome = "approval" if workflow.approval else "running"
            return
        run.outcome, run.message = _outcome(workflow, repair=run.repair), workflow.sentence
        run.ended = cluster.seconds if run.outcome == "stopped" else workflow.steps[-1][2]
        record_message(self.recorder, run.message, run.ended)
        cluster.announce("run-ended")

    def _attend(self, name: str) -> None:
        """Play the rest of `submit --replace` for a test that has only built the Workflow."""
        person = attend(self.cluster, name)
        delete = person._delete
        person._delete = lambda: (self.recorder.record_go_ahead(name, None), delete())

    def _is_done(self) -> bool:
        ended = self.history.runs[-1].outcome in ("completed", "skipped") and not self.operator.has_more_to_do
        if self.disturber.under_way and any(each.kind in HARDWARE_FAULTS for each in self.scenario.disturbances):
            return False
        return ended and self.history.states[-1].works and not self.operator.finish_scaling()


def _outcome(workflow: Workflow, *, repair: bool) -> str:
    if workflow.exit and workflow.stopping:
        return "stopped"
    if workflow.exit:
        return "refused" if len(workflow.steps) == 1 else "failed"
    if repair:
        return "repaired"
    partial = workflow.parameters.scope != "all" or bool(workflow.parameters.replace_machine)
    return "skipped" if partial or str(workflow.steps[-1][1].decision) in NOT_A_ROLLOUT else "completed"


def simulate(scenario: Scenario, observe: Observer | None = None) -> World:
    """Run the scenario. An exception ends it, and the model reports it as a violation."""
    world = World(scenario, observe)
    with redirect_stdout(StringIO()):
        try:
            world.roll_out()
        except Exception as error:
            world.history.crash = f"{error!r}\n{traceback.format_exc(limit=-4)}"
        finally:
            world.cluster.end_processes()
    world.recorder.finish()
    return world
