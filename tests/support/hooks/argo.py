"""A simulated cluster whose runs have the rounds of `workflows.rehearse.rounds`, and hooks that record their calls."""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from guards.core.verdict import Decision, Result
from guards.kube.argo.nodes import node_position
from guards.kube.argo.rounds import MAX_WORKFLOW_BYTES
from guards.shared.argo.hooks import Phase
from guards.simulator.wire.objects import format_timestamp
from guards.steps import Environment, run_step
from tests.support.driver import retried
from tests.support.rollouts.judge import Grant, available
from tests.support.rollouts.lab import Lab
from tests.support.rollouts.watched import WatchedRun
from workflows.rehearse.pods import OutputJournal
from workflows.rehearse.rounds import Process, SimulatedRounds

START, BEFORE, AFTER, END = "beforeRollout", "beforeMachine", "afterMachine", "afterRollout"
ALL = {START: ["snapshot"], BEFORE: ["prepare"], AFTER: ["purge"], END: ["tidy"]}
ROUNDS_SPIN = "the rounds spin"


@dataclass
class Call:
    phase: str
    name: str
    values: dict[str, str]
    started: float
    ended: float = math.inf
    ok: bool = False

    @property
    def machine(self) -> str:
        return self.values["machine"] if self.phase in (BEFORE, AFTER) else ""


@dataclass
class Shown:
    """The Argo Workflow node that shows the steps of one machine's replacement."""

    machine: str
    phase: str = "Running"
    ended: float = math.inf
    stages: list[str] = field(default_factory=list)


class HookedRun(SimulatedRounds, WatchedRun):
    cluster: Hooked

    def __init__(self, cluster: Hooked, **parameters: str) -> None:
        super().__init__(cluster, **parameters)
        self.rounds: list[Shown] = []

    @property
    def latency(self) -> float:
        return self.cluster.latency

    def shut_down(self) -> None:
        """Simulate `argo stop`: fail every running node, then run the exit handler."""
        self.stopped, self.cluster.workflow_spec = True, {"shutdown": "Stop"}
        for node in (each for each in self.nodes.values() if each["phase"] == "Running"):
            node |= {"phase": "Failed", "message": "main: Error (exit code 75): signal"}
        self.publish()
        self._at(f"{self.name}.onExit", "report")
        self.publish("Failed")
        self.cluster.workflow_spec = {}

    def fail_pod(self) -> None:
        pod = next(
            each for each in reversed(self.nodes.values()) if each["name"] == self.path and each["type"] == "Pod"
        )
        pod |= {"phase": "Failed", "message": "main: Error (exit code 75): signal"}
        self.publish()

    def publish(self, phase: str = "Running") -> None:
        """Store the Workflow in the simulated cluster.

        Its Argo nodes are shared, because copying them would dominate the test's time.
        """
        self.cluster.put_workflow(self.name, self.name, phase)
        packed = {"compressedNodes": "x" * MAX_WORKFLOW_BYTES} if len(self.rounds) >= self.cluster.full_after else {}
        self.cluster.find("Workflow", self.name).body["status"] |= {"nodes": self.nodes, **packed}

    def _at(self, path: str, verb: str) -> Result:
        if verb != "report":
            return super()._at(path, verb)
        self.publish()
        if any(END in phases for phases in self.cluster.hooks.values()):
            self.after_rollout(path)
        self.path = f"{path}[2].report"
        result = self._report()
        if self.exit == 0 and result.exit:
            self.exit, self.sentence = result.exit, result.sentence
        self.cluster.verify(self)
        return result

    def _report(self) -> Result:
        """Run the report step, and retry it only if it is killed.

        Its exit code is no reason to retry: after `argo stop`, it returns that of the interrupted step.
        """
        return retried(lambda: self.step("report"), self.cluster.advance, self.fail_pod, exits=())

    def after_rollout(self, path: str) -> None:
        lab, journal = self.cluster, OutputJournal()
        flaky, lab.around_write, lab.caller = lab.around_write, lambda body, send: send(), self.parameters
        result = retried(lambda: run_step("conclude", Environment(lab, lab, journal), self.parameters), lab.advance)
        lab.around_write, lab.caller = flaky, None
        assert result.exit == 0, result.sentence
        if call := journal.output_parameters["call"]:
            for seconds in self._run_hooks({"name": path, "id": ""}, Phase.AFTER_ROLLOUT, call):
                lab.advance(seconds)

    def _scope(self, path: str, scope: str, *, waited: bool = False) -> Result:
        kind = "queue" if self.queue else "supervise"
        group = self._add_node({"name": path, "id": ""}, kind, "Steps", f"{kind}-{scope}")
        result = self._at(f"{group['name']}[0].preflight", "preflight") if waited or self.queue else None
        if result is None or result.decision is Decision.ROLL:
            result = self._beside_rounds(group, scope)
        self._end_node(group, result.exit == 0)
        if result.suspension is None:
            return result
        result = self._wait(f"{path}[1].wait", result)
        return self._scope(f"{path}[2].continue", scope, waited=True) if result.decision is Decision.ROLL else result

    def _beside_rounds(self, group: dict, scope: str) -> Result:
        step = self._add_node(group, "supervise", "Retry", scope, step_index=1)
        rounds = self._start_rounds(group, step, scope) if self.cluster.has_rounds else None
        result = self._at(f"{step['name']}(0)", scope)
        self._end_node(step, result.exit == 0)
        if rounds:
            self._await_rounds(rounds)
        return result

    def _run_machine_round(self, parent: dict, step: dict, fields: dict[str, str], inputs: dict[str, str]) -> Process:
        if node_position(parent)[-1] >= 60:
            raise AssertionError(ROUNDS_SPIN)
        self.rounds.append(shown := Shown(fields["machine"]))
        following = yield from super()._run_machine_round(parent, step, fields, inputs)
        shown.phase, shown.ended = "Succeeded" if following else "Failed", self.cluster.seconds
        return following

    def _run_round_pod(self, parent: dict, step: dict, template: str, step_index: int = 0, **inputs: str) -> Process:
        if "stage" in inputs:
            self.rounds[-1].stages.append(inputs["stage"])
        return super()._run_round_pod(parent, step, template, step_index, **inputs)

    def _sleep_until_rounds_change(self, step: dict, began: float) -> Process:
        """Skip no poll, because these tests also disturb the pods of the rounds."""
        yield self._poll_period(began)

    def _run_hook(self, group: dict, step_index: int, phase: Phase, name: str, values: dict[str, str]) -> Process:
        lab, pod = self.cluster, self._add_node(group, f"{name}(0)", "Pod", phase.template_of(name), step_index)
        yield lab.latency / 2
        call = lab.begin(phase.value, name, values)
        yield lab.seconds_of.get(phase, 2)
        lab.finish(call)
        yield lab.latency / 2
        result = lab.result_of(call) if phase == BEFORE else ""
        self._end_node(pod, call.ok, message="" if call.ok else "main: Error (exit code 1)")
        return result if call.ok else None


class Hooked(Lab):
    """A simulated cluster whose runs execute hooks and show per-machine Workflow steps.

    `hooks` maps pool key -> phase -> hook names; the default is one hook in each phase.
    """

    def __init__(self, *changed: str, hooks: dict | None = None, **options) -> None:
        self.hooks = {"": ALL} if hooks is None else hooks
        self.calls: list[Call] = []
        self.failures: list[tuple[str, str]] = []
        self.seconds_of: dict[str, float] = {}
        self.result_of: Callable[[Call], str] = lambda call: f"disk of {call.machine}"
        self.latency = 4.0
        """The seconds of overhead that Argo adds to each pod."""
        self.has_rounds, self.full_after = True, math.inf
        self.excused: set[str] = set()
        """The names of the Machines that may be removed without an `afterMachine` hook running for them."""
        self.races = False
        """Whether a controller may use a worker permit for another machine before the run can revoke it."""
        self._with_data: set[str] = set()
        self._actions: dict[tuple[str, bool], list] = {}
        super().__init__(*changed, **options)
        self.event_callbacks.append(self._note_data)
        self._note_data()

    @property
    def last(self) -> HookedRun:
        return self.runs[-1]

    @property
    def order(self) -> list[tuple[str, str]]:
        return [(call.phase, call.machine) for call in self.calls]

    def called(self, phase: str, machine: str = "") -> list[Call]:
        return [call for call in self.calls if call.phase == phase and machine in ("", call.machine)]

    def start(self, **parameters: str) -> HookedRun:
        return super().start(kind=HookedRun, **{"hooks": json.dumps(self.hooks) if self.hooks else None} | parameters)

    def get(self, kind, namespace, name):
        if kind.name != "Workflow" or (record := self.find("Workflow", name)) is None:
            return super().get(kind, namespace, name)
        self._count_request()
        metadata = {"name": name, "namespace": namespace, "uid": record.uid, "annotations": record.annotations}
        return record.body | {"metadata": metadata | {"creationTimestamp": format_timestamp(record.created_at)}}

    def stop_run(self) -> None:
        if self.find("Workflow", self.last.name).body["status"]["phase"] == "Running":
            self.last.shut_down()

    def fail(self, phase: str, machine: str = "", times: int = 1) -> None:
        """Make the next hook of this phase fail, including all its retries."""
        self.failures += [(phase, machine)] * times

    def during(self, phase: str, action, *arguments) -> None:
        """Call `action` when the next hook of this phase starts."""
        self._actions.setdefault((phase, False), []).append(partial(action, *arguments))

    def following(self, phase: str, action, *arguments) -> None:
        """Call `action` when the next hook of this phase has ended."""
        self._actions.setdefault((phase, True), []).append(partial(action, *arguments))

    def begin(self, phase: str, name: str, values: dict[str, str]) -> Call:
        self.calls.append(call := Call(phase, name, values, self.seconds))
        print(f"{self.now():%T} hook {phase} {name} {call.machine} {values['successor']} {values['prepared'][:30]}")
        if phase == AFTER:
            assert self.machine(call.machine) is None or values["successor"] == call.machine, "it has not gone"
            assert not values["prepared"].startswith("disk of") or values["prepared"] == f"disk of {call.machine}"
        for action in self._actions.pop((phase, False), ()):
            action()
        return call

    def finish(self, call: Call) -> None:
        planned = [each for each in self.failures if each in ((call.phase, ""), (call.phase, call.machine))]
        call.ended, call.ok = self.seconds, not planned
        if planned:
            self.failures.remove(planned[0])
        for action in self._actions.pop((call.phase, True), ()):
            action()

    def update_status(self, kind, namespace, body, *, dry_run=False):
        before = len(self.grants)
        stored = super().update_status(kind, namespace, body, dry_run=dry_run)
        for grant in self.grants[before:]:
            self.judge.violations += self._objections(grant)
        return stored

    def verify(self, run: HookedRun) -> None:
        """Assert at the end of a run that the required hooks ran for each removed machine.

        `_objections` checks the hooks required before each permit.
        """
        if run.exit == 0:
            assert self._not_cleaned_up(math.inf) == []
        for name, removal in self.judge.removals.items():
            if removal.permitted and name in self._with_data and not self.races:
                assert self._has_run(BEFORE, removal.pool, name), f"{name} went unprepared"

    def _objections(self, grant: Grant):
        for name in self._with_data.intersection(grant.machines).difference(self.removed):
            if not (
                self._has_run(START, grant.pool, "", grant.run) and self._has_run(BEFORE, grant.pool, name, grant.run)
            ):
                yield f"{grant.at:.0f}s: {name} has a permit before its hooks"
            if available(self.machine(name)) and (left := self._not_cleaned_up(grant.at - 1)):
                yield f"{grant.at:.0f}s: {name} has a permit before afterMachine of {left}"

    def _not_cleaned_up(self, until: float) -> list[str]:
        gone = {name: each.pool for name, each in self.judge.removals.items() if each.at < until}
        due = sorted(gone.keys() & self._with_data - self.excused)
        return [name for name in due if not self._has_run(AFTER, gone[name], name)]

    def _has_run(self, phase: str, pool, machine: str, run: str = "") -> bool:
        key = "control-plane" if pool is self.control_plane else f"workers/{pool.name}"
        names = {name for each in ("", key) for name in self.hooks.get(each, {}).get(phase, ())}
        calls = (call for call in self.called(phase, machine) if call.ok and run in ("", call.values["run"]))
        return names <= {call.name for call in calls}

    def _note_data(self) -> None:
        self._with_data.update(machine.name for machine in self.machines() if machine.is_reported_ready())
