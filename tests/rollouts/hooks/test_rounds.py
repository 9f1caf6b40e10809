"""The rounds that Argo shows. The expectations come from docs/how-it-works.md."""

from dataclasses import replace

import pytest

from guards.simulator import LAB
from tests.support.hooks.argo import Hooked
from tests.support.rollouts.lab import SOAK, SOAKING

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("budget", [pytest.param("1", marks=pytest.mark.deep), "2"])
@pytest.mark.parametrize("latency", [pytest.param(1, marks=pytest.mark.deep), 12])
def test_workflow_shows_a_step_for_every_replaced_machine_once_and_in_order(latency, budget):
    lab = Hooked("cp", "w", hooks={})
    lab.latency = latency
    run = lab.run(maxConcurrentUnavailable=budget)
    run.succeeded()
    assert [(each.machine, each.phase) for each in run.rounds] == [(name, "Succeeded") for name in lab.removed]


def test_slow_pods_that_only_display_progress_in_the_argo_ui_do_not_delay_permits():
    lab = Hooked("w", hooks={})
    lab.latency = 100
    lab.run().succeeded()
    assert lab.grants[-1].at - lab.grants[0].at < 100


def test_one_pod_shows_a_machine_until_its_soak_time_and_checks_have_passed():
    lab = Hooked("w", workers={"w": 1}, hooks={}, timings=replace(LAB, ready=(40, 40)))
    lab.check(lambda: lab.seconds > 100 and (not lab.removed or lab.seconds > 600))
    run = lab.run(**SOAKING)
    run.succeeded()
    (only,) = run.rounds
    assert only.stages == ["replace"]
    assert only.ended > max(600, lab.available_at("w-2") + SOAK)


def test_replacement_that_spans_two_runs_is_shown_as_failed_in_the_first_and_succeeded_in_the_second():
    lab = Hooked("w", workers={"w": 1}, hooks={})
    lab.plan("w-2", ready=500)
    assert [(each.machine, each.phase) for each in lab.run(**SOAKING).rounds] == [("w-1", "Failed")]
    lab.advance(250)
    assert [(each.machine, each.phase) for each in lab.rerun(**SOAKING).rounds] == [("w-1", "Succeeded")]
