"""A simulation of how Argo executes hooks and rounds (the Workflow steps shown for one machine's replacement).

The simulator's events drive it. The supervising step and the pods of the rounds run the real code. Hooks are fakes that
record their calls.
"""

import base64
import json
import math
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from io import StringIO

from guards.core.verdict import Decision, Result
from guards.kube.argo.rounds import FULL
from guards.kube.errors import NotFound
from guards.output.journal import Journal
from guards.parameters import RoundParameters
from guards.runner.rounds import run_round
from guards.shared.stages import FIELDS, NO_ROUND, SEPARATOR
from guards.steps import Environment, run_step
from tests.support.driver import retried
from tests.support.rollouts.judge import Grant, available
from tests.support.rollouts.lab import Lab
from tests.support.rollouts.watched import WatchedRun, inputs

START, BEFORE, AFTER, END = "beforeRollout", "beforeMachine", "afterMachine", "afterRollout"
ALL = {START: ["snapshot"], BEFORE: ["prepare"], AFTER: ["purge"], END: ["tidy"]}
TEMPLATES = {START: "before-rollout", BEFORE: "before-machine", AFTER: "after-machine", END: "after-rollout"}
ROUNDS_SPIN = "the rounds spin"

Process = Generator[float, None, object]
"""A simulated process: a generator that yields the number of seconds to sleep."""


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


class Outputs(Journal):
    def __init__(self) -> None:
        super().__init__(StringIO())
        self.values: dict[str, str] = {}

    def outputs(self, values) -> None:
        self.values |= values


class StillWaiting(BaseException):
    pass


class OnePoll:
    """A fake cluster and clock that let a per-machine Workflow pod poll once.

    The pod cannot sleep in the simulation, so it is restarted for each poll.
    """

    def __init__(self, lab: "Hooked", step: dict) -> None:
        self.lab, self.step, self.slept = lab, step, 0.0

    def get(self, kind, namespace, name):
        if (record := self.lab.find(kind.name, name)) is None:
            raise NotFound(name)
        return record.body | {"metadata": {"annotations": record.annotations, "resourceVersion": str(record.version)}}

    def now(self):
        return self.lab.now() + timedelta(seconds=self.slept)

    def wait(self, seconds: float) -> None:
        if self.step["phase"] == "Running":
            raise StillWaiting
        self.slept += seconds  # nothing changes any more, so the pod may wait for the silence
        assert self.slept < 120, "the pod outlives its step"


class HookedRun(WatchedRun):
    cluster: "Hooked"

    def __init__(self, cluster: "Hooked", **parameters: str) -> None:
        super().__init__(cluster, **parameters)
        self.rounds: list[Shown] = []
        self.stopped = False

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
        packed = {"compressedNodes": "x" * FULL} if len(self.rounds) >= self.cluster.full_after else {}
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
        lab, journal = self.cluster, Outputs()
        flaky, lab.around_write, lab.caller = lab.around_write, lambda body, send: send(), self.parameters
        result = retried(lambda: run_step("conclude", Environment(lab, lab, journal), self.parameters), lab.advance)
        lab.around_write, lab.caller = flaky, None
        assert result.exit == 0, result.sentence
        if call := journal.values["call"]:
            for seconds in self._hooks({"name": path, "id": ""}, END, call):
                lab.advance(seconds)

    def _scope(self, path: str, scope: str, *, waited: bool = False) -> Result:
        kind = "queue" if self.queue else "supervise"
        group = self._node({"name": path, "id": ""}, kind, "Steps", f"{kind}-{scope}")
        result = self._at(f"{group['name']}[0].preflight", "preflight") if waited or self.queue else None
        if result is None or result.decision is Decision.ROLL:
            result = self._beside_rounds(group, scope)
        self._end(group, result.exit == 0)
        if result.suspension is None:
            return result
        result = self._wait(f"{path}[1].wait", result)
        return self._scope(f"{path}[2].continue", scope, waited=True) if result.decision is Decision.ROLL else result

    def _beside_rounds(self, group: dict, scope: str) -> Result:
        step, rounds = self._node(group, "supervise", "Retry", scope, place=1), None
        if self.cluster.has_rounds:
            rounds = self._node(group, "rounds", "Steps", "rounds", place=1, id=group["id"], scope=scope)
            self._drive(self._sequence(rounds, step, sequence=group["id"], scope=scope))
        result = self._at(f"{step['name']}(0)", scope)
        self._end(step, result.exit == 0)
        until = self.cluster.seconds + 4000
        while rounds and rounds["phase"] == "Running":
            assert self.cluster.seconds < until, "the rounds never end"
            self.cluster.advance(2)
        return result

    def _drive(self, process: Process) -> None:
        if not self.stopped and (seconds := next(process, None)) is not None:
            self.cluster.after(seconds, self._drive, process)

    def _sequence(self, rounds: dict, step: dict, **given: str) -> Process:
        """Run the rounds as one long batch."""
        following = ""
        for position in range(1, 60):
            if not following:
                found = yield from self._pod(rounds, step, "next", place=position, round="0", **given)
                following = (found or {}).get("round") or NO_ROUND
            if following == NO_ROUND:
                self._end(rounds, True)
                return
            one = self._node(rounds, "round", "Steps", "round", place=position)
            found = dict(zip(FIELDS, following.split(SEPARATOR), strict=True))
            following = yield from self._machine(one, step, found, given)
            self._end(one, bool(following))
        raise AssertionError(ROUNDS_SPIN)

    def _machine(self, one: dict, step: dict, found: dict[str, str], given: dict[str, str]) -> Process:
        """Run a machine's hooks and pods. Return the following round, or "" if one of them fails."""
        node = self._node(one, "machine", "Steps", "machine", **found)
        self.rounds.append(shown := Shown(found["machine"]))
        outputs = found
        for phases, stage in (((START, BEFORE), "replace"), ((AFTER,), "become-available")):
            for phase in phases:
                if (call := outputs.get(TEMPLATES[phase])) and not (yield from self._hooks(node, phase, call)):
                    outputs = {}
            if outputs and "round" not in outputs:
                shown.stages.append(stage)
                outputs = (yield from self._pod(node, step, "stage", round=found["number"], stage=stage, **given)) or {}
        self._end(node, bool(outputs))
        shown.phase, shown.ended = node["phase"], self.cluster.seconds
        return outputs["round"] if outputs else ""

    def _pod(self, parent: dict, step: dict, template: str, place: int = 0, **given: str) -> Process:
        """Run one of the Workflow pods that follow a machine's replacement, and return its outputs, or None if it
        fails.
        """
        lab, node = self.cluster, self._node(parent, given.get("stage", template), "Pod", template, place)
        own = {"clusterName": "homelab", "workflowName": self.name, "workflowNamespace": "argo", "chained": "true"}
        parameters = RoundParameters.model_validate(
            own | {"clusterNamespace": "default", "workflowUid": self.name} | given
        )
        yield lab.latency / 2
        began = lab.seconds
        while True:
            poll, journal = OnePoll(lab, step), Outputs()
            try:
                result = run_round(poll, poll, journal, parameters)
                break
            except StillWaiting:
                yield min(max((lab.seconds - began) / 10, 2), 20)
        yield poll.slept + lab.latency / 2
        print(f"{lab.now():%T} {node['name']}: {result.sentence}")
        self._end(node, result.exit == 0, outputs=inputs(**journal.values), message=result.sentence)
        return None if result.exit else journal.values

    def _hooks(self, parent: dict, phase: str, encoded: str) -> Process:
        lab, results, ok = self.cluster, {}, True
        node = self._node(parent, TEMPLATES[phase], "Steps", TEMPLATES[phase], call=encoded)
        for place, (name, values) in enumerate(json.loads(base64.b64decode(encoded)).items()):
            retry = self._node(node, name, "Retry", f"hook-{name}", place=place)
            pod = self._node(node, f"{name}(0)", "Pod", f"hook-{name}", place=place)
            yield lab.latency / 2
            call = lab.begin(phase, name, values)
            yield lab.seconds_of.get(phase, 2)
            lab.finish(call)
            yield lab.latency / 2
            results[name] = lab.result_of(call) if phase == BEFORE else ""
            self._end(pod, call.ok, message="" if call.ok else "main: Error (exit code 1)")
            self._end(retry, call.ok)
            if not (ok := call.ok or phase == END):
                break
        self._end(node, ok, **{"outputs": inputs(**results)} if ok else {})
        return ok

    def _node(self, parent: dict, step: str, kind: str, template: str, place: int = 0, **given: str) -> dict:
        fields = {"id": str(len(self.nodes)), "boundaryID": parent["id"], "inputs": inputs(**given)}
        node = self._add(f"{parent['name']}[{place}].{step}", kind, template, **fields)
        self.publish()
        return node

    def _end(self, node: dict, ok: bool, **fields: object) -> None:
        node |= {"phase": "Succeeded" if ok else "Failed", **fields}
        self.publish()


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
        self.each_event.append(self._note_data)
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
        self._call()
        return record.body | {"metadata": {"name": name, "namespace": namespace, "uid": record.uid}}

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
        self._with_data.update(machine.name for machine in self.machines() if machine.ready())
