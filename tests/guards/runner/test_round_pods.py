"""Tests of the pods that show one machine's replacement as Workflow steps, and of the step that starts the
`afterRollout` hooks.
"""

import base64
import json
from datetime import timedelta
from unittest.mock import Mock

import pytest

from guards import steps
from guards.core.lease_state import LeaseState
from guards.core.rounds import Round
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.errors import Forbidden, NotFound, Unreachable
from guards.kube.lease.annotations import encode_lease_state
from guards.runner.rounds import MAX_LEASE_SILENCE, run_round
from guards.shared.argo.stages import Stage
from guards.subcommand_parameters import RoundParameters
from tests.support.core.builders import NOON, make_run_state, parameters
from tests.support.hooks.nodes import node
from tests.support.hooks.polls import AFTER, BEFORE, END, hooks
from tests.support.rollouts.watched import inputs
from workflows.rehearse.pods import OutputJournal


def lease(*rounds: Round, run: str = "uid", ended: bool = False) -> dict:
    run_state = make_run_state(started_at=NOON, rounds=rounds, have_rounds_ended=ended)
    found = encode_lease_state(LeaseState(run_state=run_state, saved_by_run_uid=run, saved_by_step="workers"))
    return {"metadata": {"resourceVersion": "1", "annotations": {k: v for k, v in found.items() if v is not None}}}


def numbered(number: int, stage: Stage = Stage.REPLACE, **fields) -> Round:
    return Round(number, f"w-{number}", "workers/w", stage, **fields)


class Pod:
    """One execution of a per-machine Workflow pod against scripted Leases.

    Each read returns the next Lease; the last one repeats.
    """

    def __init__(self, *leases: dict | Exception, step: str = "Running", stage: Stage | None = None, **more) -> None:
        self.leases, self.step, self.seconds, journal = list(leases), step, 0.0, OutputJournal()
        own = {"workflow_name": "run", "workflow_namespace": "argo", "workflow_uid": "uid", "stage": stage} | more
        given = RoundParameters(cluster_name="c", cluster_namespace="n", scope="workers", round=2, sequence="id", **own)
        self.result, self.outputs = run_round(self, self, journal, given), journal.output_parameters

    def supervisor(self) -> dict:
        return {"a": node("workers", self.step, "Retry")}

    def get(self, kind, namespace, name):
        if kind.name == "Workflow":
            rounds = {"b": node("rounds", inputs=inputs(id="id")), "c": node("machine", inputs=inputs(number="1"))}
            return {"status": {"nodes": self.supervisor() | rounds}}
        found = self.leases.pop(0) if len(self.leases) > 1 else self.leases[0]
        if isinstance(found, Exception):
            raise found
        return found

    def now(self):
        return NOON + timedelta(seconds=self.seconds)

    def wait(self, seconds):
        self.seconds += seconds
        assert self.seconds < 600, "the pod never ends"


class PodOfAFullWorkflow(Pod):
    """Argo fails the Workflow after a minute, and leaves its nodes running."""

    def get(self, kind, namespace, name):
        found = super().get(kind, namespace, name)
        if kind.name == "Workflow" and self.seconds >= 60:
            return {"metadata": {"uid": "uid"}, "status": found["status"] | {"phase": "Error"}}
        return found


@pytest.mark.parametrize("stage", [None, Stage.REPLACE])
def test_pod_ends_once_argo_has_failed_its_workflow(stage):
    pod = PodOfAFullWorkflow(lease(numbered(2) if stage else numbered(1)), stage=stage)
    assert pod.result.exit == Exit.REFUSED
    assert 60 <= pod.seconds < 70


def test_pod_that_shows_replacements_in_the_argo_ui_skips_abandoned_ones_and_those_of_other_runs():
    new = numbered(3, Stage.PREPARE, optional_stages=(Stage.SOAK, Stage.CHECK), hook_calls={BEFORE: "e30="})
    untouched = numbered(2, Stage.PREPARE, abandoned_reason="w-3 goes first")
    earlier = NotFound("lease"), Unreachable("down"), lease(numbered(9), run="other"), lease(numbered(1))
    assert Pod(*earlier, lease(numbered(1), untouched, new)).outputs == {
        "machine": "w-3", "number": "3", "pool": "workers/w", "stages": "soak check",
        "round": "3;w-3;workers/w;soak check;;e30=", "before-machine": "e30=",
    }  # fmt: skip


@pytest.mark.parametrize(("step", "code"), [("Succeeded", Exit.DONE), ("Failed", Exit.REFUSED)])
@pytest.mark.parametrize("announced", [True, False])
def test_pod_waiting_for_the_next_machine_replacement_exits_when_the_supervising_step_ends(step, code, announced):
    pod = Pod(lease(ended=announced), step=step)
    assert pod.result.exit == code
    assert pod.outputs == {"round": "none"}
    assert pod.seconds == 0


class BesideALostPod(Pod):
    """The supervising pod ends after ten seconds, and Argo leaves its Retry node Running."""

    def __init__(self, phase: str, code: str, *leases: dict) -> None:
        self.attempt = node("workers", phase, "Pod", id="pod", outputs={"exitCode": code}, taskResultSynced=False)
        self.task_results = {"pod": {"progress": "3/10"}}
        super().__init__(*leases, stage=Stage.REPLACE)

    def get(self, kind, namespace, name):
        return self.task_results[name] if kind.name == "WorkflowTaskResult" else super().get(kind, namespace, name)

    def update(self, kind, namespace, body):
        self.task_results["pod"] = body

    def supervisor(self) -> dict:
        attempt = self.attempt if self.seconds >= 10 else node("workers", "Running", "Pod")
        return {"a": node("workers", "Running", "Retry", children=["pod"]), "pod": attempt}


@pytest.mark.parametrize("code", ["1", "3", "64"])
def test_round_ends_soon_after_an_attempt_that_argo_will_not_retry(code):
    written_by_others = [lease(numbered(2)) for _ in range(40)]
    for version, written in enumerate(written_by_others):
        written["metadata"]["resourceVersion"] = str(version)
    pod = BesideALostPod("Failed", code, *written_by_others)
    assert pod.result.exit is Exit.REFUSED
    assert MAX_LEASE_SILENCE.seconds <= pod.seconds <= 60


@pytest.mark.parametrize(("phase", "code"), [("Failed", "255"), ("Failed", "0"), ("Failed", ""), ("Error", "1")])
def test_round_wakes_argo_and_waits_for_the_retry_of_a_lost_pod(phase, code):
    pod = BesideALostPod(phase, code, *[lease(numbered(2))] * 40, lease(numbered(2, Stage.DONE), numbered(3)))
    assert pod.result.exit is Exit.DONE
    assert pod.seconds > MAX_LEASE_SILENCE.seconds
    assert pod.task_results == {"pod": {"progress": "1/1"}}


def test_no_before_hook_starts_after_the_supervising_step_has_died():
    announced = lease(numbered(2, Stage.PREPARE, hook_calls={BEFORE: "e30="}))
    assert Pod(announced, step="Failed").outputs == {"round": "none"}


def test_argo_ui_shows_a_machine_even_if_the_supervising_step_ended_just_after_adding_it_to_the_lease():
    assert Pod(NotFound("lease"), lease(numbered(2, Stage.DONE)), step="Succeeded").outputs["machine"] == "w-2"


def test_pod_outputs_the_inputs_for_the_after_machine_hooks_once_the_machine_is_replaced():
    pod = Pod(lease(numbered(2)), lease(numbered(2, Stage.FINISH, hook_calls={AFTER: "e30="})), stage=Stage.REPLACE)
    assert (pod.result.exit, pod.outputs, pod.seconds) == (Exit.DONE, {"after-machine": "e30="}, 1)


@pytest.mark.parametrize(
    ("seen", "why"),
    [
        (lease(numbered(2, abandoned_reason="w-3 goes first")), "w-3 goes first"),
        (lease(numbered(2)), "the step workers has ended"),
        (lease(numbered(5)), "the step has started again"),
    ],
)
def test_argo_step_that_displays_a_replacement_fails_with_a_reason_if_the_replacement_is_abandoned(seen, why):
    result = Pod(seen, step="Failed", stage=Stage.REPLACE).result
    assert (result.exit, result.sentence) == (Exit.REFUSED, f"not complete: {why}")


def test_next_pod_passes_on_a_round_as_one_parameter():
    new = numbered(2, Stage.PREPARE, optional_stages=(Stage.SOAK, Stage.CHECK), hook_calls={BEFORE: "e30="})
    assert Pod(lease(new)).outputs["round"] == "2;w-2;workers/w;soak check;;e30="


@pytest.mark.parametrize("stage", [Stage.REPLACE, Stage.AVAILABLE])
def test_last_pod_of_a_round_waits_through_its_other_stages_and_passes_on_the_following_round(stage):
    waiting = [lease(numbered(2, each)) for each in (Stage.AVAILABLE, Stage.SOAK, Stage.CHECK, Stage.DONE)]
    pod = Pod(*waiting, lease(numbered(2, Stage.DONE), numbered(3)), stage=stage)
    assert (pod.result.exit, pod.outputs) == (Exit.DONE, {"round": "3;w-3;workers/w;;;"})


def test_only_the_first_pod_of_a_round_ends_for_the_after_machine_hooks():
    leases = lease(numbered(2, Stage.FINISH, hook_calls={AFTER: "e30="})), lease(numbered(2, Stage.DONE), numbered(3))
    assert Pod(*leases, stage=Stage.REPLACE).outputs == {"after-machine": "e30="}
    assert list(Pod(*leases, stage=Stage.AVAILABLE).outputs) == ["round"]


@pytest.mark.parametrize("step", ["Succeeded", "Failed"])
def test_complete_round_succeeds_and_ends_the_loop_however_the_supervising_step_ends(step):
    pod = Pod(lease(numbered(2, Stage.DONE), ended=True), step=step, stage=Stage.REPLACE)
    assert (pod.result.exit, pod.outputs) == (Exit.DONE, {"round": "none"})


def test_progress_display_pod_exits_with_the_forbidden_code_if_rbac_denies_reading_the_lease():
    assert Pod(Forbidden("leases")).result.exit is Exit.FORBIDDEN


@pytest.mark.parametrize(
    ("result", "spec", "pool", "outcome"),
    [
        (Result(Exit.DONE, ""), {}, "workers/w", "succeeded"),
        (Result(Exit.TIMED_OUT, ""), {}, "workers/w", "failed"),
        (Result(Exit.INTERRUPTED, ""), {"shutdown": "Stop"}, "workers/w", "stopped"),
        (Result(Exit.DONE, "", Decision.SUPERSEDED), {}, "workers/w", "superseded"),
        (Result(Exit.DONE, ""), {}, "control-plane", None),
    ],
)
def test_exit_handler_calls_the_after_rollout_hooks_of_a_pool_only_if_its_rollout_has_started(
    monkeypatch, result, spec, pool, outcome
):
    monkeypatch.setattr(steps.conclude, "wait_for_run_result", Mock(return_value=result))
    monkeypatch.setattr(steps.conclude, "revoke_all", revoke := Mock(return_value=""))
    workflow = {"spec": spec, "status": {"nodes": {"a": node("machine", inputs=inputs(pool=pool))}}}
    cluster, journal = Mock(get=Mock(return_value=workflow), now=lambda: NOON), OutputJournal()
    given = parameters(enforce=True, **hooks("workers/w", **{END: ["tidy"]}))
    assert steps.run_step("conclude", steps.Environment(cluster, cluster, journal), given).exit is Exit.DONE
    calls = json.loads(base64.b64decode(journal.output_parameters["call"]) or "{}")
    assert {name: values["outcome"] for name, values in calls.items()} == ({"tidy": outcome} if outcome else {})
    assert revoke.call_count == 1
