"""A wait that may never end by itself pages after 55 minutes, and then daily (docs/design/decisions.md)."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.notifications.active_run import attention_messages
from guards.core.observations import Progress, WorkflowState
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import (
    compute_cause_since,
    compute_held_since,
    estimate_stable_at,
    held_duration,
    overdue_waits,
    restarted_waits,
    time_to_next_reminder,
)
from guards.core.verdict import Verdict, Wait
from guards.parameters import Scope
from guards.shared.values import Ready
from tests.support.core.builders import NOON, after, old, starting, with_state
from tests.support.gate.builders import CP_2, CP_3, ago, make_poll, soaking
from tests.support.hooks.polls import in_round

SOAK, APPROVAL = Wait("soak", ""), Wait("approval", "")
FAILING, STABILIZING = Wait("check", "", key="ceph"), Wait("check", "", key=ROUTINE_WAIT_KEY)
URGENT = Wait("cycle", "", urgent=True)
EARLIER = ago(600)


def held(minutes: float | None, *waits: Wait) -> Poll:
    return make_poll(run_state={"held_since": None if minutes is None else ago(60 * minutes), "waits": waits})


@pytest.mark.parametrize(
    ("waits", "moving", "started", "continued"),
    [
        ([SOAK, FAILING], True, NOON, EARLIER),
        ([APPROVAL], False, NOON, EARLIER),
        ([Wait("suspended", "")], False, NOON, EARLIER),
        ([URGENT], False, NOON, EARLIER),
        ([SOAK, STABILIZING], False, None, EARLIER),
        ([], False, None, EARLIER),
        ([STABILIZING], True, None, None),
        ([SOAK], False, None, None),
    ],
)
def test_timer_for_paging_an_operator_starts_when_a_run_waits_for_approval_or_a_failing_check(
    waits: list[Wait], moving: bool, started: datetime | None, continued: datetime | None
) -> None:
    assert [compute_held_since(held(minutes), iter(waits), moving=moving) for minutes in (None, 10)] == [
        started,
        continued,
    ]


def test_soak_that_keeps_restarting_counts_as_a_wait_that_may_need_an_operator() -> None:
    assert compute_held_since(soaking(), [SOAK], moving=True) == NOON


def stabilizing(seconds: float) -> Wait:
    return Wait("check", "", until=after(seconds), key=ROUTINE_WAIT_KEY)


@pytest.mark.parametrize(
    ("waits", "moving", "started", "continued"),
    [
        ([Wait("soak", "", until=after(90)), stabilizing(10), stabilizing(20), STABILIZING], False, after(20), EARLIER),
        ([], False, None, EARLIER),
        ([stabilizing(10)], True, None, None),
        ([stabilizing(10), FAILING], False, None, None),
        ([SOAK], False, None, None),
    ],
)
def test_estimated_end_of_the_wait_for_stable_health_checks_is_reused_by_later_polls(
    waits: list[Wait], moving: bool, started: datetime | None, continued: datetime | None
) -> None:
    found = [
        estimate_stable_at(make_poll(run_state={"checks_stable_at": at}), waits, moving=moving)
        for at in (None, EARLIER)
    ]
    assert found == [started, continued]


@pytest.mark.parametrize(
    ("wait", "due", "since"),
    [
        (stabilizing(6), NOON, NOON),
        (stabilizing(5), NOON, None),
        (stabilizing(6), None, None),
        (STABILIZING, NOON, None),
        (Wait("window", "", until=after(6)), NOON, None),
    ],
)
def test_timer_for_paging_an_operator_starts_when_a_health_check_restarts_its_stable_for_period(
    wait: Wait, due: datetime | None, since: datetime | None
) -> None:
    assert compute_held_since(make_poll(run_state={"checks_stable_at": due}), [wait], moving=False) == since


def test_soak_is_reported_as_restarted_only_if_the_machine_replacement_is_taking_too_long() -> None:
    assert (restarted_waits(soaking(), [SOAK]), restarted_waits(make_poll(), [SOAK])) == ([SOAK], [])


@pytest.mark.parametrize(
    ("rule", "approved", "since"), [("approval", "a b", None), ("approval", "a", EARLIER), ("check", "a b", EARLIER)]
)
def test_approval_resets_the_wait_time_after_which_operators_are_alerted(
    rule: str, approved: str, since: datetime | None
) -> None:
    workflow = WorkflowState(granted_approval_ids=frozenset(approved.split()))
    poll = make_poll(run_state={"held_since": EARLIER, "waits": (Wait(rule, "", key="a b"),), "workflow": workflow})
    assert compute_held_since(poll, [STABILIZING], moving=False) == since


def test_machine_that_needs_a_manual_delete_starts_the_timer_for_alerting_an_operator() -> None:
    never_joined = starting(
        "cp-1", ago(900), outdated_reasons=old("cp-1").outdated_reasons, available_status=Ready.FALSE
    )
    assert compute_held_since(make_poll(never_joined, CP_2, CP_3), [], moving=True) == NOON


@pytest.mark.parametrize(("minutes", "expected"), [(None, 0), (-1, 0), (10, 10)])
def test_time_that_a_run_has_been_blocked_is_never_negative(minutes: int | None, expected: int) -> None:
    assert held_duration(held(minutes)) == timedelta(minutes=expected)


@pytest.mark.parametrize(
    ("minutes", "waits", "expected"),
    [
        (54, [FAILING], []),
        (55, [SOAK, FAILING, APPROVAL], [FAILING]),
        (55, [SOAK, STABILIZING], [SOAK]),
        (None, [FAILING, URGENT], [URGENT]),
        (55, [FAILING, URGENT], [URGENT]),
    ],
)
def test_blocked_run_alerts_the_operator_after_55_minutes_but_immediately_for_an_urgent_cause(
    minutes: int | None, waits: list[Wait], expected: list[Wait]
) -> None:
    assert overdue_waits(held(minutes, *waits)) == expected


UNREAD = Wait("check", "", key="linstor", is_failed_read=True)


def pages(held_minutes: int, cause_minutes: int, *waits: Wait, **parameters: object) -> set[str]:
    """Return the IDs of the pages of a run whose first wait has lasted for `cause_minutes`."""
    poll = held(held_minutes, *waits)
    causes = dict.fromkeys(compute_cause_since(poll), poll.run_state.waiting.held_since)
    causes[next(iter(causes))] = ago(60 * cause_minutes)
    progress = {Scope.WORKERS: Progress(NOON, "")}
    poll = replace(poll, parameters=poll.parameters.model_copy(update=parameters))
    poll = with_state(poll, cause_since=causes, last_progress_by_scope=progress)
    return {message.id for message in attention_messages(poll, Verdict(None, ""), Scope.WORKERS)}


@pytest.mark.parametrize("stuck_minutes", [30, 120])
def test_failed_read_pages_once_it_has_lasted_for_stuck_after(stuck_minutes: int) -> None:
    stuck_after = timedelta(minutes=stuck_minutes)
    assert not pages(600, stuck_minutes - 1, UNREAD, SOAK, stuck_after=stuck_after)
    assert len(pages(stuck_minutes, stuck_minutes, UNREAD, SOAK, stuck_after=stuck_after)) == 1


@pytest.mark.parametrize("first", [APPROVAL, URGENT])
def test_cause_that_arises_after_the_first_page_gets_its_own_once_it_has_lasted(first: Wait) -> None:
    reminder = pages(600, 600, FAILING, first)
    assert len(reminder) == 1
    assert pages(600, 54, FAILING, first) == reminder
    assert len(pages(600, 55, FAILING, replace(FAILING, key="another removal"), first) - reminder) == 1


def test_cause_keeps_its_time_only_while_it_lasts() -> None:
    (cause,) = compute_cause_since(held(10, FAILING, SOAK))
    polls = (with_state(held(10, wait), cause_since={cause: EARLIER}) for wait in (FAILING, STABILIZING))
    assert [compute_cause_since(poll) for poll in polls] == [{cause: EARLIER}, {}]


@pytest.mark.parametrize(("minutes", "left"), [(None, None), (10, 45), (55, 1385), (1440, 1440), (1500, 1380)])
def test_operator_is_reminded_of_a_blocked_rollout_after_55_minutes_and_then_daily(
    minutes: int | None, left: int | None
) -> None:
    assert time_to_next_reminder(held(minutes)) == (timedelta(minutes=left) if left else timedelta.max)


def test_time_spent_waiting_for_hooks_counts_toward_the_needs_attention_alert() -> None:
    assert compute_held_since(make_poll(run_state=in_round("w-1")), [], moving=True) == NOON
