"""After a long hold `beforeMachine` runs again, and a hold that a before hook causes names the hook."""

import pytest

from guards.kube.lease.annotations import parse_lease_state
from guards.shared.naming import lease_name
from guards.simulator import faults
from tests.support.hooks.argo import AFTER, BEFORE, START, Hooked
from tests.support.rollouts.lab import CLOSED_WINDOW, HOUR, IN_PLACE
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
SLOW = {"pollInterval": "5m", "controlPlaneTimeout": "60m", "workersTimeout": "60m"}


def one_worker(**options) -> Hooked:
    lab = Hooked("w", workers={"w": 1}, **options)
    lab.check_interval, lab.seconds_of[BEFORE] = 20, 30
    lab.result_of = lambda call: f"call {len(lab.called(BEFORE))}"
    return lab


def suspend(lab: Hooked, seconds: float) -> None:
    lab.set_suspend(True)
    lab.after(seconds, lab.set_suspend, False)


def fails_after_the_hook(lab: Hooked, seconds: float, *, times: int = 1, delay: float = 0, **fields) -> None:
    """Add a check that fails for `seconds`, from `delay` after the start of each of the first `times` hooks."""
    lab.check(
        lambda: not any(0 <= lab.seconds - c.started - delay < seconds for c in lab.called(BEFORE)[:times]), **fields
    )


def stored_waits(lab: Hooked) -> str:
    lease = lab.find("Lease", lease_name("homelab"))
    state = parse_lease_state(lease.body | {"metadata": {"annotations": lease.annotations}})
    return "; ".join(each.text for each in state.run_state.waiting.waits)


@pytest.mark.parametrize(
    ("hold", "seconds", "calls"),
    [
        pytest.param("suspend", 780, 2, id="suspend-13 minutes"),
        pytest.param("check", 780, 2, id="check-13 minutes"),
        pytest.param("check and a new pod", 780, 2, id="check and a new pod-13 minutes"),
        pytest.param("other machine", 780, 2, id="other machine-13 minutes"),
        pytest.param("check", 480, 1, id="check-8 minutes"),
        pytest.param("suspend", 480, 1, id="suspend-8 minutes", marks=pytest.mark.deep),
        pytest.param("check and a new pod", 480, 1, id="check and a new pod-8 minutes", marks=pytest.mark.deep),
        pytest.param("other machine", 480, 1, id="other machine-8 minutes", marks=pytest.mark.deep),
    ],
)
def test_before_machine_hook_runs_again_only_after_a_hold_of_more_than_ten_minutes(hold, seconds, calls):
    lab = one_worker()
    if hold == "suspend":
        lab.during(BEFORE, suspend, lab, seconds)
    elif hold == "other machine":
        lab.during(BEFORE, faults.not_ready, lab, "cp-2")
        lab.during(BEFORE, lab.after, seconds, extra_faults.recover, lab, "cp-2")
    else:
        fails_after_the_hook(lab, seconds)
    if hold == "check and a new pod":
        lab.during(BEFORE, lab.after, 400, lab.kill_pod)
    lab.run(**SLOW).succeeded()
    assert (len(lab.called(START)), len(lab.called(BEFORE))) == (1, calls)
    assert lab.grants[0].at > lab.called(BEFORE)[-1].ended
    assert lab.called(AFTER)[0].values["prepared"] == f"call {calls}"


def test_suspension_counts_although_argo_reports_the_end_of_the_hook_only_after_resume():
    lab = one_worker()
    lab.seconds_of[BEFORE] = 910
    lab.during(BEFORE, suspend, lab, 900)
    lab.following(BEFORE, lab.seconds_of.clear)
    lab.run(**SLOW).succeeded()
    assert len(lab.called(BEFORE)) == 2


def test_time_without_a_pod_counts_as_a_hold():
    lab = one_worker()
    lab.during(BEFORE, lab.after, 10, lab.kill_pod)
    usual = lab.start

    def start(**parameters):
        run = usual(**parameters)
        fail_pod = run.fail_pod
        run.fail_pod = lambda: (fail_pod(), lab.advance(1200))
        return run

    lab.start = start
    lab.run(**SLOW).succeeded()
    assert [call.started > 1200 for call in lab.called(BEFORE)] == [False, True]
    assert lab.grants[0].at > lab.called(BEFORE)[1].ended


def test_hook_runs_again_before_an_in_place_update_too():
    lab = Hooked(provider="talos-community")
    lab.control_plane.in_place = True
    lab.commit("cp")
    lab.advance(3)
    lab.during(BEFORE, suspend, lab, 900)
    lab.run(until=lambda: lab.called(AFTER), **IN_PLACE, **SLOW)
    assert lab.order[1:] == [(BEFORE, "cp-1"), (BEFORE, "cp-1"), (AFTER, "cp-1")]


@pytest.mark.parametrize("delay", ["slow hook", "back-off", "stableFor"])
def test_hook_does_not_run_again_after_a_delay_that_is_no_hold(delay):
    lab = one_worker()
    if delay == "slow hook":
        lab.seconds_of[BEFORE] = 1200
    elif delay == "stableFor":
        fails_after_the_hook(lab, 60, stable_seconds=900)
    else:  # the permit follows a hold of nine minutes, and stays unused for as long again
        lab.stall("w")
        lab.advance(150)  # so that the controller retries just before the hold ends
        lab.during(BEFORE, suspend, lab, 540)
    lab.run(2 * HOUR, until=lambda: lab.removed, **SLOW)
    (call,) = lab.called(BEFORE)
    assert lab.removed_at("w-1") > call.started + 800


@pytest.mark.poll_lag(0)
def test_stable_for_counts_as_a_hold_if_something_else_restarted_it():
    lab = one_worker()
    lab.stall("w")
    lab.advance(330)  # so that the controller retries just before the permit
    fails_after_the_hook(lab, 100, delay=300, stable_seconds=900)
    lab.run(2 * HOUR, until=lambda: lab.removed, **SLOW)
    assert (len(lab.called(BEFORE)), lab.removed) == (2, ["w-1"])


@pytest.mark.poll_lag(0)
def test_hook_does_not_run_again_until_a_revoked_permit_has_become_unusable():
    lab = one_worker()
    lab.stall("w")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    revoked = lab.seconds
    lab.rerun(until=lambda: len(lab.called(BEFORE)) == 2, scope="workers")
    assert lab.called(BEFORE)[1].started >= revoked + 39


def test_hook_does_not_run_again_during_a_slow_departure():
    lab = one_worker()
    lab.plan("w-1", drain=1200)
    lab.run(**SLOW).succeeded()
    assert len(lab.called(BEFORE)) == 1


def test_person_is_asked_after_two_repeats_and_the_printed_override_keeps_the_last_result():
    lab = one_worker()
    fails_after_the_hook(lab, 700, times=9)
    lab.schedule_when(lambda: lab.urgent, lambda: lab.after(600, lab.override, "w-1"))
    lab.run(2 * HOUR, pollInterval="1m").succeeded()
    page = lab.urgent[0]
    assert len(lab.called(BEFORE)) == 3
    assert lab.grants == []
    assert page.at < lab.called(BEFORE)[2].started + 900
    assert "beforeMachine (prepare) ran 3 times" in page.text
    assert "gate open --cluster homelab --cluster-namespace default --machine w-1 --reason REASON" in page.text
    assert lab.called(AFTER)[0].values["prepared"] == "call 3"


@pytest.mark.parametrize(("phase", "name"), [(START, "snapshot"), (BEFORE, "prepare")])
@pytest.mark.parametrize("delay", [0, pytest.param(100, marks=pytest.mark.deep)], ids=["at once", "after the permit"])
def test_notifications_and_the_lease_name_a_hook_that_makes_a_check_fail(phase, name, delay):
    lab = one_worker(hooks={"": {phase: [name]}})
    lab.stall("w")
    lab.check(lambda: not any(lab.seconds > call.started + delay for call in lab.called(phase)), name="ceph")
    lab.after(1000, lab.kill_pod)
    lab.run(2 * HOUR, until=lambda: lab.urgent, **SLOW)
    texts = [each.text for each in lab.messages if "ceph does not pass" in each.text]
    assert (lab.removed, len(texts)) == ([], 2)
    assert all(f"began with the hooks {phase} ({name})" in text for text in (*texts, stored_waits(lab)))


@pytest.mark.deep
@pytest.mark.parametrize("recovers", [False, True])
def test_next_run_names_the_hook_only_if_the_check_has_failed_ever_since(recovers):
    lab = one_worker()
    lab.check(lambda: not lab.called(BEFORE) or (recovers and 250 < lab.seconds < 500))
    lab.run(200, **SLOW)
    lab.advance(100)
    lab.rerun(400, windows=CLOSED_WINDOW, pollInterval="1m")
    assert "does not pass" in stored_waits(lab)
    assert ("began with the hooks" in stored_waits(lab)) is not recovers


@pytest.mark.deep
@pytest.mark.parametrize("when", ["later", "after the departure"])
def test_hook_is_not_named_if_the_check_fails_for_another_reason(when):
    lab = one_worker()
    if when == "later":
        lab.stall("w")
        fails_after_the_hook(lab, HOUR, delay=300)
    else:
        lab.check_fails_after_a_removal()
    lab.run(600, **SLOW)
    assert "does not pass" in stored_waits(lab)
    assert "hook" not in stored_waits(lab).partition("; ")[0]


@pytest.mark.poll_lag(0)
def test_hook_that_is_too_slow_for_any_window_pages_at_once_and_stops_after_two_repeats():
    lab = one_worker()
    lab.seconds_of[BEFORE] = 900
    windows = "; ".join(f"0{hour}:00 15m" for hour in range(5))
    lab.run(
        5 * HOUR, until=lambda: any("ran 3 times" in m.text for m in lab.urgent), windows=windows, pollInterval="5m"
    )
    first = lab.urgent[0]
    assert first.at // HOUR == 0
    assert "[window]" in first.text
    assert "beforeMachine (prepare)" in first.text
    assert len(lab.called(BEFORE)) == 3
    assert "beforeMachine (prepare) ran 3 times" in lab.urgent[-1].text


@pytest.mark.deep
@pytest.mark.parametrize(("second", "pages"), [("01:00 20m", 0), ("01:00 8m", 1)])
def test_hook_that_would_fit_a_window_pages_only_when_it_misses_a_second_one(second, pages):
    lab = one_worker()
    lab.seconds_of[BEFORE] = 300
    lab.run(3 * HOUR, windows=f"00:00 8m; {second}; 02:00 20m", pollInterval="5m").succeeded()
    assert [each.at // HOUR for each in lab.urgent] == [1] * pages
