from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.notifications.backstop.notices import (
    UnfinishedRun,
    stalled_run_notice,
    waiting_work_notice,
)
from guards.core.notifications.backstop.stop_notices import stop_topic
from guards.core.request_record import ENDED_TOPIC, HELD_TOPIC, RECOVERED_TOPIC, Ending, RequestRecord
from guards.core.requests.reminders import BackstopNotice, is_notice_due, without_old_topics
from guards.core.rollout.advance import build_poll
from tests.support.core.builders import NOON, after
from tests.support.core.requests import last_run, polled, recorded, seen
from tests.support.gate import polls
from tests.support.golden_cases import assert_golden


def waiting_finding(notice):
    return next(finding for finding in notice.findings if finding.rule in ("stopped", "no-run"))


@pytest.mark.parametrize(("is_deliberate", "period"), [(False, 86400), (True, 7 * 86400)])
def test_a_reminder_is_daily_or_weekly(is_deliberate, period):
    notice, record = (
        BackstopNotice(HELD_TOPIC, (), is_deliberate),
        RequestRecord(notified_at_by_topic={HELD_TOPIC: NOON}),
    )
    assert is_notice_due(notice, RequestRecord(), NOON)
    assert [is_notice_due(notice, record, after(seconds)) for seconds in (period - 1, period, -period)] == [
        False,
        True,
        True,
    ]


@pytest.mark.parametrize(("run", "exit", "limit"), [("active", None, 900), ("active", 0, 2400), ("other", None, 2400)])
def test_how_long_a_run_may_be_silent(run, exit, limit):
    def notice(age, *, is_queued=False):
        active = UnfinishedRun("active", "active", False, is_queued, after(-9000))
        pending = UnfinishedRun("pending", "pending", True, False, after(-9999))
        return stalled_run_notice(polled(), [pending, active], LeaseState(last_run=last_run(exit, run=run, age=age)))

    assert notice(limit).topic == "stalled active"
    assert not notice(limit - 1)
    assert not notice(limit, is_queued=True)


def test_commits_that_keep_coming_delay_the_notice_for_less_than_an_hour():
    poll = polled(seen(age=5))
    assert not waiting_work_notice(poll, RequestRecord(), LeaseState())
    assert waiting_work_notice(poll, RequestRecord(waiting_since=after(-2400)), LeaseState())


@pytest.mark.parametrize(
    ("state", "ending", "exit", "topic", "pages", "offers_a_run"),
    [
        (seen(), Ending.SUCCEEDED, 0, HELD_TOPIC, True, True),
        (seen(), Ending.STOPPED, 75, stop_topic(seen()), False, True),
        (seen(broken="w-1"), Ending.STOPPED, 75, stop_topic(seen()), True, None),
        (seen(template="b"), Ending.FULL, None, HELD_TOPIC, True, True),
        (seen(template="b"), Ending.CHANGED, 0, ENDED_TOPIC, True, True),
        (seen(), Ending.FAILED, 4, RECOVERED_TOPIC, True, True),
        (seen(broken="w-1"), Ending.FAILED, 4, ENDED_TOPIC, True, False),
        (seen(rollout_annotations={"capi-rollout/hold": ""}), Ending.FAILED, 4, ENDED_TOPIC, False, False),
        (seen(rollout_annotations={"capi-rollout/hold": ""}), Ending.HOLD, 0, ENDED_TOPIC, False, False),
        (seen(), Ending.HOLD, 0, RECOVERED_TOPIC, True, True),
    ],
)
def test_the_notice_of_waiting_work(state, ending, exit, topic, pages, offers_a_run):
    record = replace(recorded(ending), waiting_since=NOON)
    notice = waiting_work_notice(polled(state), record, LeaseState(last_run=last_run(exit)))
    commands = " ".join(waiting_finding(notice).commands)
    assert (notice.topic, not notice.is_deliberate) == (topic, pages)
    assert offers_a_run in (None, "submit" in commands)
    assert "--after-machine" not in commands


def test_a_topic_is_forgotten_after_a_week():
    record = RequestRecord(notified_at_by_topic={HELD_TOPIC: NOON, ENDED_TOPIC: after(1)})
    assert list(without_old_topics(record, after(7 * 86400)).notified_at_by_topic) == [ENDED_TOPIC]


def test_the_advice_for_a_stalled_run():
    run = UnfinishedRun("active", "active", False, False, after(-9000))
    assert_golden("requests", "stalled run", stalled_run_notice(polled(), [run], LeaseState()))


SOAKING = {"w": "old old just-ready", "records": [polls.record("w", "w-3")]}
LEFT_OVER = {
    "stopped in a soak": (Ending.STOPPED, SOAKING | {"canary": polls.SOAK}),
    "stopped without a soak": (Ending.STOPPED, SOAKING),
    "stopped while a machine starts": (
        Ending.STOPPED,
        {"w": "old old", "records": [polls.record("w")], "cp": "new new rebooting"},
    ),
    "no run": (None, {"w": polls.OLD}),
}


@pytest.mark.parametrize("case", LEFT_OVER)
def test_the_advice_for_waiting_work(case):
    ending, facts = LEFT_OVER[case]
    poll = polls.make_poll(**facts)
    notice = waiting_work_notice(
        build_poll(poll.run_state, poll.snapshot, poll.parameters), recorded(ending), LeaseState()
    )
    assert_golden("requests", case, notice.findings)


@pytest.mark.parametrize(("minutes", "is_stalled"), [(39, False), (40, True)])
def test_first_run_of_a_cluster_has_forty_minutes_to_begin(minutes, is_stalled):
    run = UnfinishedRun("active", "active", False, False, after(-60 * minutes))
    assert bool(stalled_run_notice(polled(), [run], LeaseState())) is is_stalled


def test_unused_permit_does_not_hide_an_unfinished_replacement():
    unused = replace(polls.record("cp", removed_machine_name="", removal_started_at=None, gone_at=None), name="cp-1")
    records = [unused, polls.record("w")]
    poll = polls.make_poll(
        cp=polls.OLD, w="old old", permits=[polls.permit("cp-1")], records=records, canary=polls.SOAK
    )
    poll = build_poll(poll.run_state, poll.snapshot, poll.parameters)
    notice = waiting_work_notice(poll, recorded(Ending.STOPPED), LeaseState())
    assert "w-0 waits for" in waiting_finding(notice).text
    assert "cp-1 waits for" not in waiting_finding(notice).text
