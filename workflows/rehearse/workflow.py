"""A simulated Workflow: the production steps in the WorkflowTemplate's order, for `rehearse` and `simulate`.

This module plays Argo's part. It records a *node* in the Workflow's status for each step, because the steps read those
nodes. A run that would wait forever is ended by the watchdog, and counts as *held*.

`SimulatedWorkflow.run` goes through these steps:

    _run_preflight              decides whether there is anything to roll out
    _roll_out_scope             for the control plane, and then for the workers
      _supervise                runs until the scope is done, fails, or asks for a *suspension*
      _wait                     spends the suspension, after which the preflight and _supervise run again
    _run_after_rollout_hooks

A suspension lasts until a maintenance window opens or a person approves. The `surroundings` play that person,
the hooks and the sources of the checks. The base class adds and ends nodes, and runs the *rounds*: the groups of steps
that each show one machine's replacement and call its hooks.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from guards.core.verdict import Decision, Result, Wait
from guards.exits import Exit
from guards.kube.argo.run_result import add_after_rollout_failure
from guards.kube.argo.suspensions import build_suspend_node
from guards.kube.ports import Object
from guards.parameters import SCOPES, Parameters
from guards.shared.argo.hooks import CALL_PARAMETER, Phase
from guards.shared.argo.step_names import (
    APPROVAL_TEMPLATE,
    CONCLUDE_STEP,
    CONTINUE_STEP,
    INDEFINITE,
    RELEASED_OUTPUT,
    SUSPEND_OUTPUT,
    WAIT_STEP,
    WAITING_TEMPLATE,
)
from guards.shared.messages import sentences
from guards.simulator.stored import StoredObject
from guards.simulator.talos import SimulatedTalos
from guards.steps import Environment, run_step
from guards.steps.environment import may_ask_etcd
from workflows.rehearse.pods import OutputJournal, TranscriptJournal, start_check_monitor, start_workload_monitor
from workflows.rehearse.rehearsal import Line
from workflows.rehearse.rounds import Process, SimulatedRounds, node_parameters
from workflows.rehearse.surroundings import SimulatedEnvironment
from workflows.rehearse.watchdog import RunHeld, Watchdog

# The positions of the step groups in a scope's template, after the preflight. Argo puts them into node names.
_SUPERVISE_INDEX = 1
_WAIT_INDEX = 2
_CONTINUE_INDEX = 3

# As in a hook's template, the delay before a retry doubles up to a limit.
_FIRST_BACKOFF_SECONDS = 5
_MAX_BACKOFF_SECONDS = 60


class SimulatedWorkflow(SimulatedRounds):
    """One run, with Argo's part in it: the order of the steps, and a node for each."""

    latency = 1.0  # simulated seconds, such as for one attempt of a hook

    def __init__(self, surroundings: SimulatedEnvironment, parameters: Parameters) -> None:
        self.cluster = surroundings.world
        self.parameters = parameters
        self.nodes = {}
        self.log_lines: list[Line] = []
        self.decision = ""  # of the first preflight
        self.is_held = False  # the run would wait forever
        self.was_approved = False  # by the simulated person
        self._surroundings = surroundings
        self._root = {"name": parameters.workflow_name, "id": ""}
        self._journal = TranscriptJournal(self.cluster.now(), self.log_lines, "")
        self._talos = SimulatedTalos(self.cluster) if self.cluster.has_remediator_role else None
        self._watchdog = Watchdog(surroundings, parameters, lambda: self._journal.latest_findings)

    def run(self) -> Result:
        """Run the steps and the `afterRollout` hooks. The result of a held run has the reasons as its causes."""
        try:
            result = self._run_steps()
        except RunHeld as held:
            self.is_held = self.stopped = True
            return Result.failed(Exit.CLI_TIMEOUT, *held.args, label="held")
        if self.parameters.hooks:
            return self._run_after_rollout_hooks(result)
        return result

    def run_exit_handler(self) -> None:
        """Run the exit handler, which releases the Lease."""
        run_step("report", Environment(self.cluster, self.cluster, OutputJournal()), self.parameters)

    def publish(self) -> None:
        """Store the Workflow once. The stored object shares `nodes`, so later changes need no further write."""
        name = self.parameters.workflow_name
        if name and self.cluster.find("Workflow", name) is None:
            self.cluster.put_workflow(name, self.parameters.workflow_uid)
            stored_workflow = self.cluster.find("Workflow", name)
            assert isinstance(stored_workflow, StoredObject)
            stored_workflow.body["status"]["nodes"] = self.nodes

    def _run_steps(self) -> Result:
        """Run the preflight, and then roll out each scope. Stop at the first step that ends the run."""
        result = self._run_preflight(self._root)
        self.decision = str(result.decision or "")
        if not _may_continue(result):
            return result

        summaries = []
        scopes = filter(self.parameters.covers, SCOPES)
        for step_index, scope in enumerate(scopes, start=1):  # the preflight has index 0
            result = self._roll_out_scope(scope.value, step_index)
            if not _may_continue(result):
                return result
            summaries.append(result.sentence)
        return replace(result, sentence=sentences.format_success(summaries))

    def _run_preflight(self, parent: Object) -> Result:
        return self._run_pod(self._add_node(parent, "preflight", kind="Pod", template="preflight"))

    def _roll_out_scope(self, scope: str, step_index: int) -> Result:
        """Roll out the control plane or the workers. Each wait is followed by another preflight."""
        group = self._add_node(self._root, scope, kind="Steps", template=f"roll-{scope}", step_index=step_index)
        result = self._supervise(group, scope)
        while result.suspension:
            wait_result = self._wait(group, result.suspension, result.resume_in)
            if wait_result and not _may_continue(wait_result):
                return wait_result
            group = self._add_node(
                group, CONTINUE_STEP, kind="Steps", template=f"roll-{scope}", step_index=_CONTINUE_INDEX
            )
            result = self._run_preflight(group)
            if _may_continue(result):
                result = self._supervise(group, scope)
        return result

    def _supervise(self, group: Object, scope: str) -> Result:
        """Run the step that supervises one scope, with its rounds beside it."""
        step = self._add_node(group, "supervise", kind="Retry", template=scope, step_index=_SUPERVISE_INDEX)
        # Without hooks, rounds only show the machines in the Argo UI.
        rounds = self._start_rounds(group, step, scope) if self.parameters.hooks else None

        pod = self._add_node(group, "supervise(0)", kind="Pod", template=scope, step_index=_SUPERVISE_INDEX)
        if self.parameters.enforce:  # watch mode has no wait without a timeout
            self._watchdog.watch(pod)
        result = self._run_pod(pod)
        self._end_node(step, ok=result.exit == Exit.DONE)
        if rounds:
            self._await_rounds(rounds)
        return result

    def _run_pod(self, pod: Object) -> Result:
        """Run one step with its own log and its own history of checks, as in a pod."""
        step_name = pod["templateName"]
        self._journal = TranscriptJournal(self._journal.run_started_at, self.log_lines, step_name)
        checks = start_check_monitor(self._surroundings, self.parameters, pod)
        workloads = start_workload_monitor(self._surroundings, self.parameters, pod)
        # The simulated cluster serves as both the API client and the clock.
        environment = Environment(
            self.cluster, self.cluster, self._journal, self._talos, readings=checks.readings, workloads=workloads
        )
        if may_ask_etcd(step_name, self.parameters):
            environment = replace(environment, etcd=SimulatedTalos(self.cluster))
        result = run_step(step_name, environment, self.parameters)

        outputs = {"summary": result.sentence, "decision": str(result.decision or "")}
        if result.suspension:
            outputs[SUSPEND_OUTPUT] = str(result.resume_in or INDEFINITE)
        if self._journal.cancelled_approval:
            outputs[RELEASED_OUTPUT] = self._journal.cancelled_approval
        message = ""
        if result.exit:  # Argo's wording for a failed container
            message = f"main: Error (exit code {int(result.exit)}): {result.sentence}"
        self._end_node(pod, ok=result.exit == Exit.DONE, outputs=node_parameters(outputs), message=message)
        return result

    def _wait(self, parent: Object, wait: Wait, resume_in: timedelta | None) -> Result | None:
        """Wait for a window or an approval. Return the result of the `wait` step, if that step has ended the wait.

        Simulating days of its polls would be slow, and it has nothing to decide while all machines work. The clock
        therefore jumps ahead, and the step starts only if a machine goes down.
        """
        self._watchdog.count_suspension(wait)
        group = self._add_node(parent, WAIT_STEP, kind="Steps", template=WAITING_TEMPLATE, step_index=_WAIT_INDEX)
        if wait.until is not None:
            result = self._wait_for_window(group, wait, resume_in)
        else:
            result = self._wait_for_approval(group, wait)
        self._end_node(group, ok=True)
        return result

    def _wait_for_window(self, group: Object, wait: Wait, resume_in: timedelta | None) -> Result | None:
        """Let time pass until the maintenance window opens. The result is that of `_wait`."""
        opens_at = self._end_second_of_wait(resume_in)
        self._skip_while_healthy(wait, opens_at)
        if self._has_machine_down():
            return self._run_wait_step_until(group, opens_at)
        self._log("suspended", "the wait has ended")
        return None

    def _wait_for_approval(self, group: Object, wait: Wait) -> Result | None:
        """Let time pass until the simulated person approves. The result is that of `_wait`."""
        approved_at = self._end_second_of_wait(self._surroundings.approval_delay)
        approval = self._request_approval(group, wait, approved_at)
        self._skip_while_healthy(wait, approved_at)
        result = None
        if self._has_machine_down():
            result = self._run_wait_step_until(group, approved_at)
        self._end_node(approval, ok=True)  # a node that the `wait` step has released does not count as approved
        return result

    def _end_second_of_wait(self, duration: timedelta | None) -> float:
        """Return the simulated second at which a wait ends, or infinity if it has no duration."""
        if duration is None:
            return math.inf
        return self.cluster.engine.elapsed_seconds + duration.total_seconds()

    def _skip_while_healthy(self, wait: Wait, ends_at: float) -> None:
        """Advance the clock until the wait ends or a machine goes down. Raise RunHeld if neither will happen."""
        if ends_at != math.inf:
            self._skip_to(ends_at, stop_when=self._has_machine_down)
            return
        self._skip_to(self._surroundings.last_fault_second(), stop_when=self._has_machine_down)
        if not self._has_machine_down():
            raise RunHeld(wait.finding)

    def _request_approval(self, group: Object, wait: Wait, approved_at: float) -> Object:
        """Add the Suspend node of an approval, and have a person resume it at the given simulated second."""
        node = self._add_node(group, APPROVAL_TEMPLATE, kind="Suspend", template=APPROVAL_TEMPLATE)
        node.update(build_suspend_node(wait, self.parameters.workflow_uid, "Running"))
        # The `wait` step uses this input to select the node when it ends the wait itself.
        node["inputs"]["parameters"].append({"name": "id", "value": node["id"]})

        def approve() -> None:
            if node["phase"] == "Running":
                self._end_node(node, ok=True)
                self.was_approved = True
                self._log("suspended", "a person approves (simulated)")

        self.cluster.at(approved_at, approve)
        return node

    def _run_wait_step_until(self, group: Object, ends_at: float) -> Result | None:
        """Run the `wait` step. If all its timers expire without a decision, skip to the end of the wait.

        Suppose that a machine goes down on Monday, and the window opens on Saturday. If the step just keeps polling,
        the watchdog raises RunHeld. That is premature, because Saturday may change the outcome, so the clock jumps
        there and the step runs once more. If nobody will approve, `ends_at` is infinite and the first RunHeld is final.
        """
        if ends_at == math.inf:
            return self._run_wait_step(group)
        with suppress(RunHeld):
            return self._run_wait_step(group)

        # The watchdog has ended the step, but the window or the approval is still to come.
        self._skip_to(ends_at)
        try:
            return self._run_wait_step(group)
        except RunHeld as held:
            if any(finding.rule == "window" for finding in held.args):
                return None  # the window has passed unused, and the supervising step finds the next one
            raise

    def _run_wait_step(self, group: Object) -> Result:
        pod = self._add_node(group, "watch", kind="Pod", template=WAIT_STEP)
        self._watchdog.watch(pod)
        try:
            return self._run_pod(pod)
        except RunHeld:
            self._end_node(pod, ok=True)  # stops the evaluation of its checks
            raise

    def _skip_to(self, second: float, stop_when: Callable[[], bool] = lambda: False) -> None:
        self.cluster.advance(max(second - self.cluster.engine.elapsed_seconds, 0), stop_when)

    def _has_machine_down(self) -> bool:
        return not all(machine.is_serving for machine in self.cluster.machines())

    def _run_after_rollout_hooks(self, result: Result) -> Result:
        """Run the `afterRollout` hooks, and return the run's result with their outcome added."""
        name = self.parameters.workflow_name
        journal = OutputJournal()
        run_step(CONCLUDE_STEP, Environment(self.cluster, self.cluster, journal), self.parameters)
        if call := journal.output_parameters.get(CALL_PARAMETER):
            exit_handler_node = {"name": f"{name}.onExit", "id": ""}
            for seconds in self._run_hooks(exit_handler_node, Phase.AFTER_ROLLOUT, call):
                self.cluster.advance(seconds)

        metadata = {"name": name, "namespace": self.parameters.workflow_namespace}
        workflow = {"metadata": metadata, "status": {"nodes": self.nodes}}
        return add_after_rollout_failure(workflow, result)

    def _order_hooks(self, phase: Phase, names: list[str]) -> list[str]:
        return self._surroundings.order_hooks(phase, names)

    def _run_hook(
        self, group: Object, step_index: int, phase: Phase, name: str, values: dict[str, str]
    ) -> Process[str | None]:
        """Try the hook until it succeeds or has no retry left. Return its result, or None if it fails."""
        for retry in range(self._surroundings.hook_retry_limit(phase, name) + 1):
            if retry > 0:
                yield min(_FIRST_BACKOFF_SECONDS * 2 ** (retry - 1), _MAX_BACKOFF_SECONDS)
            template = phase.template_of(name)
            pod = self._add_node(group, f"{name}({retry})", kind="Pod", template=template, step_index=step_index)
            yield self.latency
            attempt = self._surroundings.call_hook(phase, name, values)
            self._end_node(pod, ok=not attempt.failure_message, message=attempt.failure_message)
            outcome = "failed" if attempt.failure_message else "succeeded"
            self._log(phase.value, f"hook {name} {outcome} (simulated)")
            if not attempt.failure_message:
                return attempt.result
        return None

    def _log(self, step: str, text: str) -> None:
        TranscriptJournal(self._journal.run_started_at, self.log_lines, step).log_line(self.cluster.now(), text)


def _may_continue(result: Result) -> bool:
    """Return whether a step has succeeded and, if it decides about the rollout, has decided to roll."""
    return result.exit == Exit.DONE and result.decision in (None, Decision.ROLL)
