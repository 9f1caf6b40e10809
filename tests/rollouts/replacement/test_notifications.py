"""A run that is blocked until an operator acts sends a notification, raises the alert and releases its place in
the fleet queue.
"""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, DAY, HOUR, LONG_SOAK, Lab

RARE_POLLS = {"pollInterval": "10m", "scope": "workers", "workersTimeout": "3h"}


def failing_check(**options) -> Lab:
    lab = Lab("w", **{"workers": {"w": 1}} | options)
    lab.check(lambda: False)
    lab.check_interval = 20
    return lab


def queued(lab: Lab, **parameters: str):
    """Create a run that holds one of the `maxConcurrentClusters` places in the fleet queue."""
    run = lab.start(**RARE_POLLS | parameters)
    run.nodes["0"] = {"name": f"{run.name}[1].queue", "templateName": "queue", "type": "Steps", "phase": "Running"}
    run.nodes["0"] |= {"startedAt": f"{lab.now():%FT%TZ}", "children": ["1"]}
    return run


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_check_that_never_passes_notifies_within_an_hour_and_again_daily(monkeypatch):
    monkeypatch.setattr("tests.support.rollouts.harness.DEADLOCK", NEVER)
    lab = failing_check()
    lab.at(5 * HOUR, lab.kill_pod)
    lab.at(20 * HOUR, lab.kill_pod)
    lab.check_interval = 600
    run = lab.run(DAY + 2 * HOUR, **RARE_POLLS | {"pollInterval": "30m"})
    times = [message.at for message in lab.messages if "[check]" in message.text]
    assert run.exit is None
    assert lab.grants == []
    assert lab.alerting is True
    assert times[0] <= HOUR
    assert times[-1] >= DAY - HOUR
    assert len(times) <= 4


@pytest.mark.deep
def test_notification_about_a_check_that_fails_for_an_hour_includes_the_gate_open_command():
    lab = failing_check()
    lab.run(HOUR + 60, **RARE_POLLS)
    assert any("[check]" in message.text and "gate open" in message.text for message in lab.messages)
    assert lab.alerting


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize("last", [False, True], ids=["before the next machine", "after the last machine"])
def test_run_blocked_by_a_failing_health_check_sends_a_notification_and_raises_an_alert(last):
    lab = Lab("w", workers={"w": 1 if last else 2})
    lab.check_fails_after_a_removal()
    lab.run(200, scope="workers")
    lab.check_interval, lab.messages = 20, []
    lab.rerun(HOUR, **RARE_POLLS)
    assert any("[check]" in message.text for message in lab.messages)
    assert lab.alerting is True


@pytest.mark.parametrize("ending", ["check passes", "run stopped"])
def test_alert_is_cleared_when_the_failing_check_passes_or_the_run_is_stopped(ending):
    lab, seen = Lab("w", workers={"w": 1}), []
    lab.check(lambda: lab.seconds >= 200)
    lab.at(150, lambda: seen.append(lab.alerting))
    lab.run(600 if ending == "check passes" else 160, until=lambda: lab.removed)
    if ending == "run stopped":
        lab.stop_run()
    assert seen == [True]
    assert lab.alerting is False


def test_pod_restart_does_not_reset_how_long_the_run_has_needed_an_operator():
    lab, seen = failing_check(), []
    lab.at(300, lab.kill_pod)
    for second in (200, 500):
        lab.at(second, lambda: seen.append(lab.attention_since))
    lab.run(510, scope="workers")
    assert seen[0] == seen[1] is not None


@pytest.mark.thorough
@pytest.mark.parametrize("wait", [LONG_SOAK, {"windows": CLOSED_WINDOW}], ids=["soak", "window"])
def test_waiting_for_a_soak_or_window_sends_no_urgent_notification_and_raises_no_alert(wait):
    lab = Lab("w", workers={"w": 2})
    run = lab.run(2 * HOUR, **RARE_POLLS | wait)
    assert run.exit is None
    assert lab.urgent == []
    assert lab.alerting is False


def test_run_awaiting_approval_sends_a_notification_and_keeps_an_alert_firing_until_it_is_approved():
    lab = Lab("w", workers={"w": 1})
    run = lab.run(**APPROVAL)
    assert any("[approval]" in message.text for message in lab.messages)
    assert lab.alerting is True
    run.resume().succeeded()
    assert not lab.alerting


def powered_off_worker() -> Lab:
    """Return a simulated cluster whose run has waited an hour for the delete-machine annotation on a powered-off
    worker.
    """
    lab = Lab("w")
    faults.cut_power(lab, "w-3")
    lab.advance(60)
    assert lab.run(HOUR, **RARE_POLLS).exit is None
    return lab


def test_run_waiting_for_the_delete_machine_annotation_sends_a_notification_within_an_hour():
    assert any("delete-machine" in message.text for message in powered_off_worker().messages)


def test_alert_fires_when_a_run_waits_an_hour_for_an_operator_to_set_the_delete_machine_annotation():
    assert powered_off_worker().alerting


@pytest.mark.thorough
def test_run_blocked_by_a_failing_check_releases_the_max_concurrent_clusters_semaphore():
    lab = failing_check()
    lab.check(lambda: lab.seconds >= 1.5 * HOUR)
    suspended_at = []
    run = queued(lab)
    lab.schedule_when(lambda: run.suspensions, lambda: suspended_at.append(lab.seconds))
    run.execute(DAY).succeeded()
    assert suspended_at[0] <= HOUR + 60
    assert lab.grants[0].at >= 1.5 * HOUR


@pytest.mark.thorough
def test_alert_for_a_blocked_run_keeps_firing_after_the_run_releases_its_argo_semaphore():
    lab = Lab("w", workers={"w": 2})
    lab.check_fails_after_a_removal()
    lab.check_interval = 20
    run = queued(lab)
    lab.schedule_when(lambda: run.suspensions, lab.lose_pod)
    run.execute(2 * HOUR)
    assert run.suspensions
    assert lab.alerting is True
    assert lab.only_record["successor"] == "w-3"


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize("down", ["successor", "bystander"])
def test_run_keeps_the_max_concurrent_clusters_semaphore_while_one_of_its_machines_is_down(down):
    lab = Lab("w", workers={"w": 2})
    lab.check_fails_after_a_removal()
    lab.check_interval = 20
    if down == "successor":
        lab.plan("w-3", ready=NEVER)
    else:
        lab.on_ready("w-3", faults.not_ready, lab, "w-2", delay=30)
    run = queued(lab).execute(2 * HOUR)
    ended = 3 if down == "bystander" else None  # it may hold a last copy, so it needs its name
    assert (run.exit, run.suspensions, lab.permitted) == (ended, [], ["w-1"])


@pytest.mark.thorough
def test_run_waits_for_a_failing_check_without_suspending_if_max_concurrent_clusters_is_unset():
    lab = failing_check()
    assert lab.run(2 * HOUR, **RARE_POLLS).suspensions == []
