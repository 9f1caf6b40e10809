"""A simulated Workflow: the production steps in the WorkflowTemplate's order, for `rehearse` and `simulate`.

A real run in enforce mode can wait forever, for example for a check that never passes. A simulation must end, so a
watchdog declares the run *held* once no machine has changed for longer than all the run's timers together.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Self

from guards.core.verdict import Decision, Result, Wait
from guards.exits import Exit
from guards.kube.argo.suspensions import node_for
from guards.kube.argo.workflow import with_after_rollout
from guards.kube.ports import Object
from guards.parameters import SCOPES, Parameters
from guards.shared import sentences
from guards.shared.canary import parse_canary
from guards.shared.check_specs import decode
from guards.shared.hooks import CALL, Phase
from guards.shared.stages import CONCLUDE
from guards.shared.suspension import APPROVAL, CONTINUE, INDEFINITE, RELEASED, SUSPEND, WAIT, WAITING
from guards.simulator.stored import Stored
from guards.simulator.talos import SimulatedTalos
from guards.steps import Environment, run_step
from workflows.rehearse.journals import Outputs, Transcript
from workflows.rehearse.monitors import start_checks, start_workload_reads
from workflows.rehearse.rehearsal import Line
from workflows.rehearse.rounds import Process, Rounds, node_parameters
from workflows.rehearse.surroundings import Surroundings

MARGIN = timedelta(minutes=30)
"""How long a run may stand still beyond its own timers, which covers the back-off of Cluster API's controllers."""
IDLE_SUSPENSIONS = 20
"""How often a run may be suspended while no machine changes."""


class _Held(BaseException):
    """Ends a run that would wait forever. It is no Exception, so that the step does not clean up after it."""


class _SharedNodes(dict[str, Object]):
    """A Workflow's nodes, which the steps only read. Copying them for each request would dominate the time."""

    def __deepcopy__(self, memo: object) -> Self:
        return self


class Workflow(Rounds):
    """One run, with Argo's part in it: the order of the steps, and a node for each."""

    latency = 1.0

    def __init__(self, surroundings: Surroundings, parameters: Parameters) -> None:
        self.cluster = surroundings.world
        self.parameters = parameters
        self.nodes = _SharedNodes()
        self.lines: list[Line] = []
        self.decision = ""
        """The decision of the first preflight."""
        self.held = False
        """Whether the run would wait forever."""
        self._surroundings = surroundings
        self._root = {"name": parameters.workflow_name, "id": ""}
        self._journal = Transcript(self.cluster.now(), self.lines, "")
        self._talos = SimulatedTalos(self.cluster) if self.cluster.remediator else None
        self._idle_suspensions = 0

    def run(self) -> Result:
        """Run the steps and the `afterRollout` hooks. The result of a held run has the reasons as its causes."""
        try:
            result = self._steps()
        except _Held as hold:
            self.held = self.stopped = True
            return Result.failed(Exit.CLI_TIMEOUT, *hold.args, label="held")
        return self._after_rollout(result) if self.parameters.hooks else result

    def report(self) -> None:
        """Run the exit handler, which releases the Lease."""
        run_step("report", Environment(self.cluster, self.cluster, Outputs()), self.parameters)

    def publish(self) -> None:
        name = self.parameters.workflow_name
        if name and self.cluster.find("Workflow", name) is None:
            self.cluster.put_workflow(name, self.parameters.workflow_uid)
            record = self.cluster.find("Workflow", name)
            assert isinstance(record, Stored)
            record.body["status"]["nodes"] = self.nodes

    def _steps(self) -> Result:
        result = self._preflight(self._root)
        self.decision = str(result.decision or "")
        if not _may_continue(result):
            return result
        summaries = []
        for place, scope in enumerate(filter(self.parameters.covers, SCOPES), start=1):
            result = self._scope(scope.value, place)
            if not _may_continue(result):
                return result
            summaries.append(result.sentence)
        return replace(result, sentence=sentences.success(summaries))

    def _preflight(self, parent: Object) -> Result:
        return self._step(self._node(parent, "preflight", "Pod", "preflight"))

    def _scope(self, scope: str, place: int) -> Result:
        """Roll out the control plane or the workers. Each wait is followed by another preflight."""
        group = self._node(self._root, scope, "Steps", f"roll-{scope}", place)
        result = self._supervise(group, scope)
        while result.suspension:
            ending = self._wait(group, result.suspension, result.resume_in)
            if ending and not _may_continue(ending):
                return ending
            group = self._node(group, CONTINUE, "Steps", f"roll-{scope}", 3)
            result = self._preflight(group)
            if _may_continue(result):
                result = self._supervise(group, scope)
        return result

    def _supervise(self, group: Object, scope: str) -> Result:
        step = self._node(group, "supervise", "Retry", scope, 1)
        # Without hooks, rounds only show the machines in the Argo UI.
        rounds = self._start_rounds(group, step, scope) if self.parameters.hooks else None
        pod = self._node(group, "supervise(0)", "Pod", scope, 1)
        if self.parameters.enforce:  # watch mode has no wait without a timeout
            self._look_for_hold(pod, self._machine_states(), self.cluster.engine.seconds)
        result = self._step(pod)
        self._end(step, result.exit == Exit.DONE)
        if rounds:
            self._await_rounds(rounds)
        return result

    def _step(self, pod: Object) -> Result:
        """Run one step with its own log and its own history of checks, as in a pod."""
        verb = pod["templateName"]
        self._journal = Transcript(self._journal.start, self.lines, verb)
        checks = start_checks(self._surroundings, self.parameters, pod)
        workloads = start_workload_reads(self._surroundings, self.parameters, pod)
        environment = Environment(
            self.cluster, self.cluster, self._journal, self._talos, readings=checks.readings, workloads=workloads
        )
        result = run_step(verb, environment, self.parameters)
        outputs = {"summary": result.sentence, "decision": str(result.decision or "")}
        if result.suspension:
            outputs[SUSPEND] = str(result.resume_in or INDEFINITE)
        if self._journal.released:
            outputs[RELEASED] = self._journal.released
        message = f"main: Error (exit code {int(result.exit)}): {result.sentence}" if result.exit else ""
        self._end(pod, result.exit == Exit.DONE, outputs=node_parameters(outputs), message=message)
        return result

    def _wait(self, parent: Object, wait: Wait, resume_in: timedelta | None) -> Result | None:
        """Wait for a window or an approval. Return the result of the `wait` step, if that step has ended the wait.

        Simulating days of its polls would be slow, and it has nothing to decide while all machines work. The clock
        therefore jumps ahead, and the step starts only if a machine goes down.
        """
        self._idle_suspensions += 1
        if self._idle_suspensions > IDLE_SUSPENSIONS:
            raise _Held(wait.finding)
        duration = resume_in if wait.until else self._surroundings.approves_after
        ends_at = math.inf if duration is None else self.cluster.engine.seconds + duration.total_seconds()
        group = self._node(parent, WAIT, "Steps", WAITING, 2)
        approval = None if wait.until else self._request_approval(group, wait, ends_at)

        # If nobody approves, only a fault can still change something.
        self._skip_to(self._surroundings.last_change() if duration is None else ends_at, self._has_machine_down)
        result = None
        if self._has_machine_down():
            result = self._watch_until(group, ends_at)
        elif duration is None:
            raise _Held(wait.finding)
        elif wait.until:
            self._log("suspended", "the wait has ended")

        if approval:
            self._end(approval, True)  # if the step has released it, this approves nothing
        self._end(group, True)
        return result

    def _request_approval(self, group: Object, wait: Wait, approved_at: float) -> Object:
        """Add the Suspend node of an approval, and have a person resume it at the given simulated second."""
        node = self._node(group, APPROVAL, "Suspend", APPROVAL)
        node.update(node_for(wait, self.parameters.workflow_uid, "Running"))
        node["inputs"]["parameters"].append({"name": "id", "value": node["id"]})  # the `wait` step releases it by this

        def approve() -> None:
            if node["phase"] == "Running":
                self._end(node, True)
                self._log("suspended", "a person approves (simulated)")

        self.cluster.at(approved_at, approve)
        return node

    def _watch_until(self, group: Object, ends_at: float) -> Result | None:
        """Run the `wait` step. If all its timers expire without a decision, skip to the end of the wait."""
        if ends_at == math.inf:
            return self._watch(group)
        with suppress(_Held):
            return self._watch(group)
        self._skip_to(ends_at)
        try:
            return self._watch(group)
        except _Held as hold:
            if any(finding.rule == "window" for finding in hold.args):
                return None  # the window has passed unused, and the supervising step finds the next one
            raise

    def _watch(self, group: Object) -> Result:
        pod = self._node(group, "watch", "Pod", WAIT)
        self._look_for_hold(pod, self._machine_states(), self.cluster.engine.seconds)
        try:
            return self._step(pod)
        except _Held:
            self._end(pod, True)  # stops the evaluation of its checks
            raise

    def _skip_to(self, second: float, unless: Callable[[], bool] = lambda: False) -> None:
        self.cluster.advance(max(second - self.cluster.engine.seconds, 0), unless)

    def _has_machine_down(self) -> bool:
        return not all(machine.serving for machine in self.cluster.machines())

    def _look_for_hold(self, pod: Object, before: list[tuple[str, bool]], since: float) -> None:
        """Raise _Held once no machine has changed for longer than all timers of the run together.

        This repeats every simulated minute while `pod` runs. `before` has the machines' states at the previous look,
        and `since` is the simulated second of their last change.
        """
        if pod["phase"] != "Running":
            return
        now = self.cluster.engine.seconds
        states = self._machine_states()
        if states != before:
            since = now
            self._idle_suspensions = 0
        if now - max(since, self._surroundings.last_change()) > _longest_standstill(self.parameters).total_seconds():
            raise _Held(*self._journal.latest_findings)
        self.cluster.engine.after(60, partial(self._look_for_hold, pod, states, since))

    def _machine_states(self) -> list[tuple[str, bool]]:
        return [(machine.name, machine.serving) for machine in self.cluster.machines()]

    def _after_rollout(self, result: Result) -> Result:
        name = self.parameters.workflow_name
        journal = Outputs()
        run_step(CONCLUDE, Environment(self.cluster, self.cluster, journal), self.parameters)
        if call := journal.values.get(CALL):
            for seconds in self._hooks({"name": f"{name}.onExit", "id": ""}, Phase.AFTER_ROLLOUT, call):
                self.cluster.advance(seconds)
        metadata = {"name": name, "namespace": self.parameters.workflow_namespace}
        return with_after_rollout({"metadata": metadata, "status": {"nodes": self.nodes}}, result)

    def _in_order(self, phase: Phase, names: list[str]) -> list[str]:
        return self._surroundings.in_order(phase, names)

    def _hook(self, group: Object, place: int, phase: Phase, name: str, values: dict[str, str]) -> Process[str | None]:
        for number in range(self._surroundings.retries(phase, name) + 1):
            if number:
                yield min(5 * 2 ** (number - 1), 60)  # the back-off of a hook's template
            pod = self._node(group, f"{name}({number})", "Pod", phase.template_of(name), place)
            yield self.latency
            attempt = self._surroundings.call(phase, name, values)
            self._end(pod, not attempt.failure, message=attempt.failure)
            self._log(phase.value, f"hook {name} {'failed' if attempt.failure else 'succeeded'} (simulated)")
            if not attempt.failure:
                return attempt.result
        return None

    def _log(self, step: str, text: str) -> None:
        Transcript(self._journal.start, self.lines, step).line(self.cluster.now(), text)


def _may_continue(result: Result) -> bool:
    return result.exit == Exit.DONE and result.decision in (None, Decision.ROLL)


def _longest_standstill(parameters: Parameters) -> timedelta:
    """Return how long a run can stand still and yet go on: all its timers, one after the other."""
    soak = max((pool.soak for pool in parse_canary(parameters.canary).values()), default=timedelta(0))
    stable = max((check.stable_seconds for check in decode(parameters.checks)), default=0)
    timeout = max(parameters.control_plane_timeout, parameters.workers_timeout, parameters.repair_after)
    remediation = parameters.max_remediations * (parameters.stuck_after + timeout)
    return soak + timedelta(seconds=stable) + timeout + remediation + MARGIN
