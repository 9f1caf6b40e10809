"""When a notification is sent, and how urgent it is. The NewsJudge checks every pass of these stories too."""

from functools import partial

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.news_judge import STUCK_AFTER, JudgedInstallation
from tests.support.rollouts.lab import APPROVAL, DAY, HOUR, LONG_SOAK

pytestmark = pytest.mark.thorough


@pytest.fixture
def judged(install):
    return partial(install, kind=JudgedInstallation)


def sent_within(site, seconds):
    count = len(site.messages)
    site.live(seconds)
    return site.messages[count:]


def urgencies(messages):
    return [message.urgent for message in messages]


def ended(judged, ending):
    """Return a site whose run has ended with one machine replaced, and whose backstop continues nothing."""
    site = judged("lost-events")
    site.push("cp", "w")
    getattr(site.until_removed(), ending)()
    site.live(3 * PASS)
    return site


def waiting_by(judged, choice):
    site = judged(has_trigger=choice != "turn")
    if choice != "turn":
        getattr(site, choice)()
    site.push("cp", "w")
    site.live(3 * PASS)
    return site


@pytest.mark.parametrize(
    "ending",
    [
        pytest.param("stop", marks=pytest.mark.deep),
        "terminate",
        pytest.param("delete", marks=pytest.mark.deep),
        pytest.param("crash", marks=pytest.mark.deep),
        pytest.param("overflow", marks=pytest.mark.deep),
    ],
)
def test_a_successor_that_never_boots_is_announced_however_the_run_ended(judged, ending):
    site = judged("lost-events")
    site.plan("cp-4", boot=NEVER)
    site.push("cp", "w")
    site.until_removed()
    site.live(20)
    getattr(site.active, ending)()
    site.live(PASS)
    (page,) = sent_within(site, 3 * PASS)
    assert page.urgent
    assert "cp-4" in page.text.partition(";")[0]
    assert not sent_within(site, 3 * HOUR)


@pytest.mark.parametrize(
    "ending",
    [
        "stop",
        pytest.param("terminate", marks=pytest.mark.deep),
        pytest.param("delete", marks=pytest.mark.deep),
        "crash",
        pytest.param("overflow", marks=pytest.mark.deep),
    ],
)
def test_a_failure_a_second_one_and_the_recovery_are_each_announced_at_the_next_pass(judged, ending):
    site = ended(judged, ending)
    for name in ("w-1", "cp-2"):
        site.fail(name)
        (page,) = sent_within(site, PASS)
        assert (page.urgent, name in page.text) == (True, True)
    site.recover("w-1")
    assert not sent_within(site, 2 * PASS)
    site.recover("cp-2")
    (recovery,) = sent_within(site, PASS)
    assert "all machines are available again" in recovery.text
    assert recovery.urgent is (ending != "stop" and ending != "terminate" and ending != "delete")
    assert not sent_within(site, 3 * HOUR)


def test_a_machine_that_flaps_causes_three_messages_a_day_and_the_last_is_the_worse(judged):
    site = ended(judged, "stop")
    messages = []
    for _ in range(12):
        site.fail("w-1")
        messages += sent_within(site, PASS)
        site.recover("w-1")
        messages += sent_within(site, PASS)
    assert urgencies(messages) == [True, False, True]
    site.idle(DAY, stride=HOUR)
    assert "all machines are available again" in site.messages[-1].text


@pytest.mark.deep
def test_what_the_failed_run_has_reported_is_no_news(judged):
    site = judged()
    site.push("cp", boots=False)
    site.live(3 * HOUR)
    assert site.messages[-1].event == "failed"
    assert not site.notices


@pytest.mark.deep
def test_a_new_commit_does_not_delay_news(judged):
    site = ended(judged, "stop")
    site.live(PASS / 2)
    site.push("w")
    site.fail("cp-2")
    assert urgencies(sent_within(site, PASS / 2 + 120)) == [True]


def test_a_machine_that_fails_beside_a_stalled_run_is_a_second_cause(judged):
    site = judged()
    site.push("cp", "w")
    site.until_removed().hang()
    assert urgencies(sent_within(site, HOUR)) == [True]
    site.fail("w-1")
    assert urgencies(sent_within(site, HOUR)) == [True]


@pytest.mark.parametrize(
    "choice", ["hold", pytest.param("brake", marks=pytest.mark.deep), pytest.param("turn", marks=pytest.mark.deep)]
)
def test_a_chosen_wait_pages_nobody_and_is_recalled_weekly(judged, choice):
    site = waiting_by(judged, choice)
    site.idle(8 * DAY)
    assert not site.urgent
    assert 1 <= len(site.notices) <= 2
    assert site.messages[-1].at > 7 * DAY


@pytest.mark.parametrize(
    "choice", [pytest.param("hold", marks=pytest.mark.deep), pytest.param("brake", marks=pytest.mark.deep), "turn"]
)
def test_a_chosen_wait_pages_at_the_next_pass_after_a_machine_fails(judged, choice):
    site = waiting_by(judged, choice)
    site.fail("cp-2")
    assert urgencies(sent_within(site, PASS)) == [True]


@pytest.mark.parametrize(
    "choice", [pytest.param("hold", marks=pytest.mark.deep), "brake", pytest.param("turn", marks=pytest.mark.deep)]
)
def test_a_cluster_that_cannot_be_read_pages_after_stuck_after(judged, choice):
    site = waiting_by(judged, choice)
    site.idle(2 * DAY)
    site.lose_sight()
    assert not sent_within(site, STUCK_AFTER)
    assert urgencies(sent_within(site, 2 * HOUR)) == [True]


def test_the_advice_for_a_cluster_that_awaits_its_turn_starts_no_run(judged):
    site = waiting_by(judged, "turn")
    assert site.advised("capi-rollout explain")
    assert not site.advised("submit")


def test_a_cluster_without_a_trigger_pages_if_its_turn_has_come_and_failed(judged):
    site = waiting_by(judged, "turn")
    site.submit()
    site.until_removed().overflow()
    assert True in urgencies(sent_within(site, HOUR))
    assert site.advised("capi-rollout submit")


def test_a_release_after_which_no_run_starts_is_announced(judged):
    site = waiting_by(judged, "brake")
    site.release()
    assert urgencies(sent_within(site, PASS)) == [True]
    assert "capi-rollout submit" in " ".join(site.messages[-1].commands)


def test_a_brake_that_leaves_a_machine_missing_pages(judged):
    site = judged()
    site.push("cp", "w")
    site.until_removed()
    site.brake()
    site.live(HOUR)
    assert len(site.machines(site.control_plane)) == 2
    assert urgencies(site.messages)[-1]
    site.idle(1.1 * DAY, stride=HOUR)
    assert urgencies(site.notices) == [True]


def awaiting_approval(judged):
    site = judged(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.approval)
    return site


def test_a_brake_between_two_machines_pages_only_once_a_machine_fails(judged):
    site = judged(controlPlaneTimeout="4h", **LONG_SOAK)
    site.push("cp", "w")
    site.live(PASS)
    site.brake()
    site.live(HOUR + PASS)
    assert site.active
    assert any("[paused]" in message.text for message in site.messages)
    assert not site.urgent
    site.fail("w-2")
    assert True in urgencies(sent_within(site, PASS))


@pytest.mark.parametrize("name", ["w-1", pytest.param("cp-4", marks=pytest.mark.deep)])
def test_a_stuck_deletion_is_announced_after_the_reminder_of_a_waiting_run(judged, name):
    site = awaiting_approval(judged)
    assert urgencies(sent_within(site, HOUR + PASS)).count(True) == 1
    faults.make_deletion_hang(site, name)
    faults.delete(site, name)
    (page,) = sent_within(site, HOUR)
    assert page.urgent
    assert "has been deleting" in page.text
    assert not sent_within(site, 2 * HOUR)


@pytest.mark.deep
def test_a_replacement_that_ends_by_itself_is_no_second_cause(judged):
    site = awaiting_approval(judged)
    site.live(HOUR + PASS)
    faults.delete(site, "w-1")
    assert True not in urgencies(sent_within(site, 2 * HOUR))


@pytest.mark.parametrize("choice", ["hold", pytest.param("brake", marks=pytest.mark.deep)])
def test_a_cluster_that_waits_for_its_turn_is_not_told_to_submit_after_a_hold_or_a_brake(judged, choice):
    site = judged(has_trigger=False)
    getattr(site, choice)()
    site.push("cp", "w")
    site.live(3 * PASS)
    assert site.advised("capi-rollout explain")
    assert not site.advised("submit")
