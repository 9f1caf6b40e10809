"""Tests of hooks when a pod is killed, the run is stopped, or the Workflow cannot run per-machine steps."""

import pytest

from tests.support.hooks.argo import AFTER, BEFORE, END, START, Hooked
from tests.support.rollouts.lab import CLOSED_WINDOW

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    ("when", "phase", "pool"),
    [
        ("following", START, "w"),
        ("during", BEFORE, "cp"),
        ("following", AFTER, "w"),
        *(pytest.param("during", phase, "cp", marks=pytest.mark.deep) for phase in (START, AFTER)),
        *(pytest.param("during", phase, "w", marks=pytest.mark.deep) for phase in (START, BEFORE, AFTER)),
        *(pytest.param("following", phase, "cp", marks=pytest.mark.deep) for phase in (START, BEFORE, AFTER)),
        pytest.param("following", BEFORE, "w", marks=pytest.mark.deep),
    ],
)
def test_killing_the_supervising_pod_neither_skips_nor_repeats_a_hook(pool, phase, when):
    lab = Hooked(pool)
    lab.seconds_of[phase] = 30
    getattr(lab, when)(phase, lab.kill_pod)
    run = lab.run()
    run.succeeded()
    assert lab.order == [(START, ""), *((each, name) for name in lab.removed for each in (BEFORE, AFTER)), (END, "")]
    assert [(each.machine, each.phase) for each in run.rounds] == [(name, "Succeeded") for name in lab.removed]


def test_before_machine_hook_result_survives_a_pod_kill_right_after_the_permit_is_granted():
    lab = Hooked("w", workers={"w": 1})
    lab.on_grant(lab.kill_pod)
    lab.run().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == ["disk of w-1"]


@pytest.mark.parametrize("phase", [START, BEFORE, AFTER])
def test_run_that_is_stopped_during_a_hook_still_calls_the_after_rollout_hook(phase):
    lab = Hooked("w", workers={"w": 2})
    lab.seconds_of[phase] = 60
    lab.during(phase, lab.after, 10, lab.lose_pod)
    lab.run()
    lab.stop_run()
    assert (lab.order[-1], lab.calls[-1].values["outcome"], lab.unrevoked) == ((END, ""), "stopped", [])
    assert len(lab.removed) == int(phase == AFTER)
    lab.rerun().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER) if call.ok] == ["disk of w-1", "disk of w-2"]


def test_run_stopped_before_it_starts_on_its_first_machine_runs_no_hook():
    lab = Hooked("w")
    lab.run(100, windows=CLOSED_WINDOW)
    lab.stop_run()
    assert lab.calls == []


def test_after_rollout_hook_runs_after_a_timeout():
    lab = Hooked("w")
    lab.plan("w-4", ready=float("inf"))
    run = lab.run()
    assert (run.exit, lab.order[-2:]) == (4, [(BEFORE, "w-1"), (END, "")])
    assert (lab.calls[-1].values["outcome"], [each.phase for each in run.rounds]) == ("failed", ["Failed"])


def test_run_with_hooks_is_refused_if_its_workflow_lacks_the_steps_that_would_call_them():
    lab = Hooked("w")
    lab.has_rounds = False
    run = lab.run()
    assert (run.exit, lab.grants, lab.calls) == (3, [], [])


def test_run_without_hooks_succeeds_even_if_the_argo_steps_that_display_its_progress_do_not_run():
    lab = Hooked("w", hooks={})
    lab.has_rounds = False
    lab.run().succeeded()


def test_run_fails_and_asks_for_a_new_run_when_its_workflow_object_has_no_room_for_more_hook_steps():
    lab = Hooked("w")
    lab.full_after = 2
    lab.run().refused("new-run")
    assert [call.machine for call in lab.called(BEFORE)] == lab.removed == ["w-1", "w-2"]
    lab.run().succeeded()


def test_rollout_without_hooks_succeeds_even_if_the_workflow_reaches_argos_size_limit():
    lab = Hooked("w", hooks={})
    lab.full_after = 1
    run = lab.run()
    run.succeeded()
    assert len(run.rounds) == 1
