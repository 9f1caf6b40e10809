"""A repair waits until runs have seen the machine down for five minutes (docs/design/decisions.md)."""

from datetime import timedelta

import pytest

from guards.core.gate.conditions.downtime import downtime_waits, record_downtimes
from guards.core.gate.machines.removals import Loss
from guards.core.observations import Downtime
from guards.shared.values import Ready
from tests.support.core.builders import after
from tests.support.gate.builders import AHEAD, W_2, W_3, WORKER_POOL, ago, failed, make_poll, removal
from tests.support.gate.polls import cases

BROKEN = failed("w-1", 900)


def seen(seconds: int, since: int = 900) -> dict[str, Downtime]:
    return {"uid-w-1": Downtime(ago(since), timedelta(seconds=seconds))}


FAILURES = {
    "it has lasted": (BROKEN, seen(70)),
    "only the Machine's condition has changed": (failed("w-1", 900, ready_since=ago(5)), seen(70)),
    "the Node has failed anew": (failed("w-1", 5), seen(0, since=5)),
    "without a Node, the Machine's condition counts": (
        failed("w-1", 900, node_name="", node_ready_since=ago(5)),
        seen(70),
    ),
    "its state is unknown": (failed("w-1", 900, is_status_stale=True), seen(60)),
    "the Node is Ready again": (failed("w-1", 900, node_ready_status=Ready.TRUE), {}),
}


@pytest.mark.parametrize(("machine", "expected"), **cases(FAILURES))
def test_time_since_the_last_poll_counts_only_while_the_same_failure_is_seen(machine, expected):
    poll = make_poll(machine, W_2, W_3, run_state={"downtimes": seen(60), "last_polled_at": ago(10) - AHEAD})
    assert record_downtimes(poll).failures.downtimes == expected


@pytest.mark.parametrize(
    ("second", "about", "left"), [(W_2, "w-1 stays down", 240), (failed("w-2", 900), "w-1, w-2 stay down", 300)]
)
def test_repair_waits_until_every_broken_machine_has_been_seen_down_for_five_minutes(second, about, left):
    poll = make_poll(BROKEN, second, W_3, run_state={"downtimes": seen(60)})
    (wait,) = downtime_waits(poll, WORKER_POOL, removal(BROKEN, loss=Loss.BROKEN))
    assert (wait.rule, wait.awaited_description, wait.until) == ("downtime", about, after(left))


def test_removal_of_a_healthy_machine_does_not_rely_on_another_one_being_broken():
    poll = make_poll(BROKEN, W_2, W_3, run_state={"downtimes": seen(60)})
    assert list(downtime_waits(poll, WORKER_POOL, removal(W_2))) == []


def test_first_poll_of_a_pod_adds_no_downtime():
    poll = make_poll(BROKEN, W_2, W_3, run_state={"downtimes": seen(60), "last_polled_at": None})
    assert record_downtimes(poll).failures.downtimes == seen(60)


def test_machine_that_is_being_deleted_has_no_downtime():
    poll = make_poll(failed("w-1", 900, deleting_since=ago(5)), W_2, W_3, run_state={"downtimes": seen(60)})
    assert record_downtimes(poll).failures.downtimes == {}


def test_wait_says_how_long_the_machine_must_be_seen_down():
    poll = make_poll(BROKEN, W_2, W_3, run_state={"downtimes": seen(60)})
    (wait,) = downtime_waits(poll, WORKER_POOL, removal(BROKEN, loss=Loss.BROKEN))
    assert "for 5m" in wait.detail
