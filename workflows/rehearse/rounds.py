"""Argo's part in the rounds of a simulated run: it starts their pods and hooks, and records them as nodes.

A round shows one machine's replacement. It runs the before hooks, a pod for the stage REPLACE, the after hooks, and a
pod for the stage AVAILABLE. The pods run the production code, in the order that `manifests.argo.rounds` defines.

A *node* is an entry in the Workflow's status, from which the supervising step learns how a hook has ended. That
step watches the whole rollout and writes its progress to a Lease. The parameter `step` is its node.

In a real run, the rounds and the supervising step run in parallel. A simulation has one thread, which the supervising
step occupies. The rounds are therefore generators that yield whenever they would sleep, and the simulator resumes them
while the step waits for its next poll.

The subclass calls `_start_rounds` before the supervising step, and `_await_rounds` after it. In between:

    _run_rounds               loops over the machines
      _run_machine_round      runs one round
        _run_hooks            runs a *call*: the names and inputs of one phase's hooks, encoded as one string
        _run_round_pod        runs a pod, which follows the supervising step's progress in the Lease
"""

import json
from abc import ABC, abstractmethod
from collections.abc import Generator, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from itertools import count
from typing import cast

from guards.kube.access import Kind
from guards.kube.errors import NotFound
from guards.kube.lease.annotations import PROGRESS_KEY
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.runner.rounds import run_round
from guards.shared.argo.hooks import Phase, decode_hook_inputs
from guards.shared.argo.stages import (
    MACHINE_TEMPLATE,
    NEXT_ROUND_TEMPLATE,
    NO_ROUND,
    NUMBER_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUND_SEPARATOR,
    ROUNDS_TEMPLATE,
    STAGE_TEMPLATE,
    Stage,
)
from guards.shared.naming import lease_name
from guards.simulator.simulation import Simulation
from guards.simulator.stored import StoredObject
from guards.subcommand_parameters import RoundParameters
from workflows.rehearse.pods import OutputJournal

type Process[T] = Generator[float, None, T]
"""A simulated process: a generator that yields the number of seconds to sleep."""

# How long the rounds, and one of their pods, may go on after the supervising step has ended. Any longer is a bug.
_MAX_ROUNDS_OVERRUN_SECONDS = 4000
_MAX_POD_OVERRUN_SECONDS = 120

_MIN_POLL_SECONDS = 2
_MAX_POLL_SECONDS = 20

_UNKNOWN_ROUND = ""
"""No pod has named the next round yet. `NO_ROUND`, in contrast, says that there is none."""
_RUN_IDENTITY_FIELDS = {"cluster_name", "cluster_namespace", "workflow_name", "workflow_namespace", "workflow_uid"}
_HOOKS_BEFORE = {Stage.REPLACE: (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE), Stage.AVAILABLE: (Phase.AFTER_MACHINE,)}
"""The phases whose hooks run before each of a round's pods."""


def node_parameters(values: Mapping[str, str]) -> Object:
    """Return the values as the `inputs` or `outputs` of an Argo node."""
    return {"parameters": [{"name": name, "value": value} for name, value in values.items()]}


class SimulatedRounds(ABC):
    """The rounds of a simulated Workflow. A subclass runs the other steps, and decides what a hook does."""

    cluster: Simulation
    parameters: Parameters
    nodes: dict[str, Object]
    stopped = False  # once the Workflow is stopped, no round is resumed
    latency = 4.0  # the seconds of overhead that Argo adds to each pod

    @abstractmethod
    def publish(self) -> None:
        """Store the Workflow with its nodes in the simulated cluster."""

    @abstractmethod
    def _run_hook(
        self, group: Object, step_index: int, phase: Phase, name: str, values: dict[str, str]
    ) -> Process[str | None]:
        """Run the pods of one hook. Return its result, or None if it fails."""

    def _order_hooks(self, phase: Phase, names: list[str]) -> list[str]:
        """Return the hooks of a call in the order in which the WorkflowTemplate runs them."""
        return names

    def _start_rounds(self, group: Object, step: Object, scope: str) -> Object:
        """Start the rounds beside a supervising step, and return their node."""
        rounds = self._add_node(
            group, ROUNDS_TEMPLATE, kind="Steps", template=ROUNDS_TEMPLATE, step_index=1, id=group["id"], scope=scope
        )
        self._drive(self._run_rounds(rounds, step, {"sequence": group["id"], "scope": scope}))
        return rounds

    def _await_rounds(self, rounds: Object) -> None:
        """Advance the simulation until the node of the rounds has ended."""
        deadline = self.cluster.engine.elapsed_seconds + _MAX_ROUNDS_OVERRUN_SECONDS
        while rounds["phase"] == "Running":
            assert self.cluster.engine.elapsed_seconds < deadline, "the rounds never end"
            self.cluster.advance(_MIN_POLL_SECONDS)

    def _drive(self, process: Process[None]) -> None:
        """Run the process until it sleeps, and schedule its continuation."""
        if self.stopped:
            return
        seconds = next(process, None)
        if seconds is not None:
            self.cluster.engine.after(seconds, partial(self._drive, process))

    def _run_rounds(self, rounds: Object, step: Object, inputs: dict[str, str]) -> Process[None]:
        """Run one round after another, until a pod reports that there are no more.

        A successful round names the next one. At the start and after a failed round, a separate pod finds it.
        """
        next_round = _UNKNOWN_ROUND
        for position in count(1):
            if next_round == _UNKNOWN_ROUND:
                # A pod without a stage waits for the next round.
                outputs = yield from self._run_round_pod(
                    rounds, step, template=NEXT_ROUND_TEMPLATE, step_index=position, round="0", **inputs
                )
                if outputs is None:
                    break
                next_round = outputs.get(ROUND) or NO_ROUND
            if next_round == NO_ROUND:
                break

            node = self._add_node(rounds, ROUND, kind="Steps", template=ROUND, step_index=position)
            fields = dict(zip(ROUND_FIELDS, next_round.split(ROUND_SEPARATOR), strict=True))
            next_round = yield from self._run_machine_round(node, step, fields, inputs)
            self._end_node(node, ok=next_round != _UNKNOWN_ROUND)
        self._end_node(rounds, ok=True)

    def _run_machine_round(
        self, parent: Object, step: Object, fields: dict[str, str], inputs: dict[str, str]
    ) -> Process[str]:
        """Run a machine's hooks and pods. Return the following round, or `_UNKNOWN_ROUND` if one of them fails.

        `fields` describes this round, with its number and the calls of its before hooks. `inputs` go to every pod.
        """
        node = self._add_node(parent, MACHINE_TEMPLATE, kind="Steps", template=MACHINE_TEMPLATE, step_index=0, **fields)
        outputs = yield from self._run_stages(node, step, fields, inputs)
        self._end_node(node, ok=bool(outputs))
        return outputs[ROUND] if outputs else _UNKNOWN_ROUND

    def _run_stages(
        self, node: Object, step: Object, fields: dict[str, str], inputs: dict[str, str]
    ) -> Process[dict[str, str] | None]:
        """Run each stage's hooks and then its pod. Return the last pod's outputs, or None after a failure."""
        previous_outputs = fields  # each pod outputs the calls of the hooks that follow it
        for stage, phases in _HOOKS_BEFORE.items():
            have_hooks_passed = yield from self._run_phases(node, phases, previous_outputs)
            if not have_hooks_passed:
                return None
            if ROUND in previous_outputs:
                continue  # an earlier pod has already named the following round

            outputs = yield from self._run_round_pod(
                node,
                step,
                template=STAGE_TEMPLATE,
                step_index=0,
                round=fields[NUMBER_INPUT],
                stage=stage.value,
                **inputs,
            )
            if not outputs:
                return None
            previous_outputs = outputs
        return previous_outputs

    def _run_phases(self, node: Object, phases: Iterable[Phase], calls: Mapping[str, str]) -> Process[bool]:
        """Run the hooks of each phase that has a call, and return whether the round goes on."""
        for phase in phases:
            if call := calls.get(phase.template):
                have_hooks_passed = yield from self._run_hooks(node, phase, call)
                if not have_hooks_passed:
                    return False
        return True

    def _run_round_pod(
        self, parent: Object, step: Object, template: str, step_index: int, **inputs: str
    ) -> Process[dict[str, str] | None]:
        """Run a pod that follows a round. Return its outputs, or None if it fails."""
        step_name = inputs.get("stage", template)
        node = self._add_node(parent, step_name, kind="Pod", template=template, step_index=step_index)
        run_identity = self.parameters.model_dump(include=_RUN_IDENTITY_FIELDS)
        # The pod waits until hooks are due or the next round begins, and outputs which it is.
        parameters = RoundParameters.model_validate({**run_identity, **inputs})

        yield self.latency / 2  # half of Argo's overhead comes before the pod, and half after it
        began = self.cluster.engine.elapsed_seconds
        # `run_round` cannot yield. `_OnePoll` interrupts it with `StillWaiting`, and it is called again later.
        while True:
            poll = _OnePoll(self.cluster, step)  # serves as both the cluster and the clock
            journal = OutputJournal()
            try:
                result = run_round(cast("ManagementCluster", poll), cast("Clock", poll), journal, parameters)
                break
            except StillWaiting:
                yield from self._sleep_until_rounds_change(step, began)

        yield poll.slept + self.latency / 2
        self._end_node(
            node, ok=result.exit == 0, outputs=node_parameters(journal.output_parameters), message=result.sentence
        )
        return None if result.exit else journal.output_parameters

    def _sleep_until_rounds_change(self, step: Object, began: float) -> Process[None]:
        """Sleep through the polls that would show a pod nothing new, because parsing the whole Lease is slow."""
        before = self._stored_rounds()
        while step["phase"] == "Running" and self._stored_rounds() == before:
            yield self._poll_period(began)

    def _poll_period(self, began: float) -> float:
        """Return the seconds until the next poll: a tenth of the wait so far, within the limits."""
        waited = self.cluster.engine.elapsed_seconds - began
        return min(max(waited / 10, _MIN_POLL_SECONDS), _MAX_POLL_SECONDS)

    def _stored_rounds(self) -> object:
        """Return the run and its rounds as the Lease stores them, only to detect a change."""
        lease = self.cluster.find("Lease", lease_name(self.parameters.cluster_name))
        progress = json.loads(lease.annotations.get(PROGRESS_KEY, "{}")) if lease else {}
        run_state = progress.get("memory", {})  # the stored name of the run state
        return progress.get("run"), run_state.get("rounds")

    def _run_hooks(self, parent: Object, phase: Phase, call: str) -> Process[bool]:
        """Run the hooks of one phase, and return whether the round goes on."""
        group = self._add_node(parent, phase.template, kind="Steps", template=phase.template, call=call)
        inputs_by_hook = decode_hook_inputs(call)
        results = {}
        for step_index, name in enumerate(self._order_hooks(phase, list(inputs_by_hook))):
            retry_node = self._add_node(
                group, name, kind="Retry", template=phase.template_of(name), step_index=step_index
            )
            result = yield from self._run_hook(group, step_index, phase, name, inputs_by_hook[name])
            self._end_node(retry_node, ok=result is not None)
            # A failure skips the remaining hooks, except after the rollout.
            if result is None and phase is not Phase.AFTER_ROLLOUT:
                self._end_node(group, ok=False)
                return False
            results[name] = ""
            if result and phase is Phase.BEFORE_MACHINE:  # only these hooks pass on a result
                results[name] = result
        self._end_node(group, ok=True, outputs=node_parameters(results))
        return True

    def _add_node(
        self, parent: Object, step_name: str, kind: str, template: str, step_index: int = 0, **inputs: str
    ) -> Object:
        """Add a running node to the Workflow.

        `step_index` is the index of its step group in the parent. Further keywords become its input parameters.
        """
        node_id = str(len(self.nodes))
        self.nodes[node_id] = {
            "id": node_id,
            "name": f"{parent['name']}[{step_index}].{step_name}",
            "boundaryID": parent["id"],
            "type": kind,
            "templateName": template,
            "phase": "Running",
            "startedAt": f"{self.cluster.now():%Y-%m-%dT%H:%M:%SZ}",
            "inputs": node_parameters(inputs),
        }
        self.publish()
        return self.nodes[node_id]

    def _end_node(self, node: Object, ok: bool, **fields: object) -> None:
        """Mark the node as Succeeded or Failed, and set further fields such as its outputs."""
        node.update(phase="Succeeded" if ok else "Failed", **fields)
        self.publish()


class StillWaiting(BaseException):
    """Ends a round's pod where it would sleep."""


@dataclass
class _OnePoll:
    """The cluster and the clock that a round's pod sees during one poll.

    The pod's code runs inside an event of the simulator, where it cannot sleep. While the supervising step runs, `wait`
    therefore aborts the code, which is started again for the next poll.
    """

    cluster: Simulation
    step: Object  # the Workflow node of the supervising step
    slept: float = 0.0

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        stored_object = self.cluster.find(kind.name, name)
        if not isinstance(stored_object, StoredObject):
            raise NotFound(name)
        metadata = {"annotations": stored_object.annotations, "resourceVersion": str(stored_object.resource_version)}
        return stored_object.body | {"metadata": metadata}

    def now(self) -> datetime:
        return self.cluster.now() + timedelta(seconds=self.slept)

    def wait(self, seconds: float) -> None:
        if self.step["phase"] == "Running":
            raise StillWaiting
        # The step has ended, so the Lease stays as it is. Advance only this pod's clock, until the pod notices that.
        self.slept += seconds
        assert self.slept < _MAX_POD_OVERRUN_SECONDS, "the pod outlives its step"
