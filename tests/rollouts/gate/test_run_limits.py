"""A rollout that one run cannot finish is announced before its first machine."""

import json
from datetime import timedelta

import pytest

from guards.core.advice.reports.forecast import deadline_warnings, workflow_size_warnings
from guards.core.gate.conditions.replacement_times import estimate_total_time
from guards.core.rounds import bytes_per_machine
from guards.shared.storage import encode_storage
from tests.meta.bench.stand_ins.argo_nodes import ROOK, LongRun, packed
from tests.support.gate.polls import OLD, make_poll
from tests.support.hooks.argo import Hooked
from tests.support.rollouts.lab import Lab

HOUR = timedelta(hours=1)
STEPS = {"beforeMachine": [ROOK.name], "afterMachine": [ROOK.name, "smoke-test"]}
README = {"hooks": json.dumps({"": STEPS}), "storage": encode_storage([ROOK])}


@pytest.mark.parametrize(
    ("budget", "hooks", "hours"),
    [
        (1, {}, 3),
        (2, {}, 2),
        (9, {}, 2),
        (9, {"": STEPS}, 3),
        (9, {"workers/w": STEPS}, 3),
        (9, {"control-plane": STEPS}, 2),
        (9, {"": {"afterRollout": ["mail"]}}, 2),
    ],
)
def test_only_worker_pools_without_machine_hooks_overlap(budget, hooks, hours):
    poll = make_poll(x=OLD, maxConcurrentUnavailable=budget, hooks=json.dumps(hooks))
    assert estimate_total_time(poll, dict.fromkeys(poll.pools, HOUR)) == hours * HOUR


@pytest.mark.parametrize(("minutes", "warns"), [(20, False), (21, True)])
def test_measured_times_replace_the_assumed_one(minutes, warns):
    poll = make_poll(w=OLD, run_state={"replacement_durations": {"MachineDeployment w": (timedelta(minutes=minutes),)}})
    assert any(deadline_warnings(poll, 2 * HOUR, HOUR)) is warns


@pytest.mark.parametrize(("settings", "done", "warns"), [(README, 100, False), (README, 120, True), ({}, 5000, False)])
def test_full_workflow_matters_only_with_hooks(settings, done, warns):
    assert any(workflow_size_warnings(make_poll(w=OLD, **settings), done)) is warns


@pytest.mark.thorough
def test_estimated_size_matches_the_compressed_nodes():
    size = len(packed(LongRun(*STEPS.values()).of(100)))
    assert 100 * bytes_per_machine(make_poll(**README).parameters, "workers/w") == pytest.approx(size, rel=0.1)


def forecasts_before_the_first_permit(lab, **parameters):
    def sent():
        return [message for message in lab.messages if message.event == "forecast"]

    forecasts = []
    lab.before_first_grant(lambda: forecasts.extend(sent()))
    run = lab.run(until=lambda: lab.removed, **parameters)
    assert not lab.urgent
    assert sent() == forecasts
    assert len(run.logged("run-limit").splitlines()) == len(forecasts)
    return forecasts


@pytest.mark.thorough
def test_run_announces_its_deadline_once():
    (forecast,) = forecasts_before_the_first_permit(Lab("cp"), deadline="1h")
    assert "set argo.deadline to 3h" in forecast.text


@pytest.mark.thorough
def test_run_announces_the_deadline_that_argo_enforces():
    lab = Lab("cp")
    lab.workflow_spec = {"activeDeadlineSeconds": 3600}
    assert forecasts_before_the_first_permit(lab)


@pytest.mark.thorough
def test_run_that_fits_announces_nothing():
    assert not forecasts_before_the_first_permit(Lab("cp"), deadline="2h")


@pytest.mark.thorough
def test_run_announces_a_full_workflow(monkeypatch):
    monkeypatch.setattr("guards.core.advice.reports.forecast.MAX_ROUNDS_BYTES", 7000)
    (forecast,) = forecasts_before_the_first_permit(Hooked("cp"))
    assert "about 2 of the 3 machines" in forecast.text


@pytest.mark.thorough
def test_receiver_that_rejects_the_forecast_still_gets_pages():
    lab = Lab("w")
    receive = lab.receiver.send
    lab.receiver.send = lambda message: "HTTP 400" if message.event == "forecast" else receive(message)
    lab.check(lambda: False)
    lab.break_node("w-1")
    lab.run(400, until=lambda: lab.urgent, deadline="1h")
    assert [message.event for message in lab.urgent] == ["waiting"]


@pytest.mark.thorough
def test_deadline_beyond_any_duration_holds_no_machine():
    lab = Lab("cp")
    lab.workflow_spec = {"activeDeadlineSeconds": 9_999_999_999}
    lab.run(100, until=lambda: lab.grants)
    assert lab.grants
