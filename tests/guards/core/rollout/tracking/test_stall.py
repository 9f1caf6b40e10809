"""Tests that expected waiting sends no urgent notification, while a real stall does."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Machine
from guards.core.notifications.active_run import attention_messages
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState, record_action_as_progress
from guards.core.verdict import Verdict
from guards.parameters import Scope
from guards.shared.values import Ready
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
)
from workflows.live.progress import Delay, classify_delay

POOLS = pool(CP), pool(WORKERS, min_ready_duration=timedelta(minutes=40))
SETTLING = machine("w-1", ready_since=NOON, available_status=Ready.FALSE)


def at(minutes: int, *machines: Machine, **asked: str) -> Poll:
    """Return a poll of a run that began `minutes` ago and has seen no progress since. stuckAfter is 30 minutes."""
    first = build_poll(RunState(started_at=NOON), snapshot(*machines, pools=POOLS), parameters(**asked))
    return build_poll(first.run_state, snapshot(*machines, pools=POOLS, at=after(60 * minutes)), first.parameters)


def pages(poll: Poll, scope: Scope = WORKERS) -> bool:
    return any(message.urgent for message in attention_messages(poll, Verdict(None, ""), scope))


@pytest.mark.parametrize(("minutes", "stalled"), [(30, False), (41, False), (69, False), (71, True)])
def test_time_spent_waiting_for_min_ready_seconds_does_not_count_as_a_stalled_rollout(
    minutes: int, stalled: bool
) -> None:
    poll = at(minutes, SETTLING, old("w-2"), old("w-3"))
    assert pages(poll) is stalled
    assert (classify_delay(SETTLING, poll, None) is Delay.STALLED) is stalled


@pytest.mark.parametrize("stuck", [down("w-2"), deleting("w-2")], ids=["not-ready", "deleting"])
def test_stuck_machine_raises_an_alert_even_while_another_is_waiting_for_min_ready_seconds(stuck: Machine) -> None:
    assert pages(at(30, SETTLING, stuck, old("w-3")))


def test_brief_machine_failure_during_min_ready_seconds_sends_no_urgent_notification() -> None:
    assert not pages(at(35, SETTLING, down("w-2", ready_since=after(34 * 60)), old("w-3")))


def test_min_ready_seconds_does_not_delay_the_stall_alert_if_no_machine_has_been_replaced_yet() -> None:
    assert pages(at(30, old("w-1"), old("w-2"), old("w-3")))


def test_flapping_machine_does_not_postpone_the_stall_alert_indefinitely() -> None:
    assert pages(at(70, replace(SETTLING, ready_since=after(69 * 60)), old("w-2"), old("w-3")))


@pytest.mark.parametrize(("moved", "paged"), [(40, False), (10, True)])
def test_workers_are_not_stalled_while_the_control_plane_makes_progress(moved: int, paged: bool) -> None:
    poll = at(45, old("w-1"), old("w-2"), scope="workers")
    assert (
        pages(replace(poll, run_state=record_action_as_progress(poll.run_state, CP, after(60 * moved), "cp-1 Ready")))
        is paged
    )


@pytest.mark.parametrize(
    ("enforce", "budget", "paged"), [("true", "cluster", False), ("true", "scope", True), ("false", "cluster", True)]
)
def test_operator_is_not_paged_while_the_control_plane_waits_for_a_new_worker_under_a_shared_budget(
    enforce: str, budget: str, paged: bool
) -> None:
    machines = old("cp-1"), old("cp-2"), old("cp-3"), SETTLING, machine("w-2"), machine("w-3")
    assert pages(at(35, *machines, enforce=enforce, budgetScope=budget), CP) is paged
