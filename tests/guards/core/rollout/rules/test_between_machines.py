"""When a run that is to stop after the current machine ends."""

from dataclasses import replace

import pytest

from guards.core.freed import FreedHost, HostStage
from guards.core.observations import QueuedRun
from guards.core.replacements import Departure
from guards.core.rollout.rules.between_machines import (
    MADE_WAY_KEY,
    completed_stop_finding,
    has_failed_to_start,
    is_left_to_next_run,
    may_make_way,
    only_waits,
    queued_cure_finding,
    queued_retry_finding,
)
from guards.core.run_state import Preparation
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.shared.messages.remedies import CONTINUE_ROLLOUT_TEXT
from tests.support.core.builders import NOON, WORKERS, after, with_state
from tests.support.gate.faults import during, owing, prepared, replaced_by
from tests.support.gate.polls import OLD, cases, make_poll, permit, record, with_machine
from tests.support.hooks.polls import BEFORE, hooks, in_round
from tests.support.messages import says

GOES_ON = {
    "open replacement": {"w": "old old hostless", "records": [record("w")]},
    "usable permit": {"w": OLD, "permits": [permit("w-old", 2, revoked=5)]},
    "running hooks": {"w": OLD, "run_state": in_round("w-1", hook_calls={BEFORE: ("prepare",)})},
    "that was the last machine": {},
}


@pytest.mark.parametrize("facts", **cases(GOES_ON))
def test_run_does_not_stop_in_a_replacement_or_after_the_last(facts) -> None:
    assert completed_stop_finding(make_poll(**facts)) is None


def test_stop_names_the_held_pools_the_called_hooks_and_the_next_run() -> None:
    poll = make_poll(w=OLD, run_state={"preparations": {"w-1": Preparation(1, "drain", NOON, NOON)}})
    stop = completed_stop_finding(poll)
    assert stop.rule == "stopped"
    assert says(stop.gist, "rollout of w stays held")
    assert says(stop.text, stop.gist, "drain", "w-1")
    assert [(remedy.text, remedy.run) for remedy in stop.remedies] == [(CONTINUE_ROLLOUT_TEXT, commands.submit(poll))]


def queued(*retried_names, **workflow):
    return {"workflow": {"queued_runs": (QueuedRun("next", retried_names, NOON),), **workflow}}


W_1 = {"records": [replaced_by("w-1")]}
"""An outdated successor whose workloads are not compared yet."""
DELETING = replaced_by("x-1", removed_machine_name="x-1", gone_at=None, successor_name="", available_at=None)
BUSY = {"records": [replaced_by("w-1"), DELETING], "x": "old+deleting old old"}
PERMITTED = {"cp": OLD, "permits": [permit("cp-1", revoked=5)]}


def with_running_hooks(poll):
    state = in_round("w-1", hook_calls={BEFORE: ("prepare",)})
    workflow = replace(poll.run_state.workflow, rounds_status=state["workflow"].rounds_status)
    return with_state(poll, rounds=state["rounds"], workflow=workflow)


def assert_makes_way(poll, finding, rule):
    assert (finding.rule, finding.key, "next" in finding.text) == (rule, MADE_WAY_KEY, True)
    assert [remedy.command for remedy in finding.remedies] == [commands.cli(poll, "watch")]


@pytest.mark.parametrize(
    ("facts", "is_left"),
    **cases({
        "an outdated successor": (W_1, True),
        "an up-to-date one": (W_1 | {"w": "new old old"}, False),
        "another machine is still leaving": (BUSY, False),
    }),
)  # fmt: skip
def test_stop_leaves_the_wait_for_an_outdated_successor_to_the_next_run(facts, is_left):
    poll = during(**facts)
    assert is_left_to_next_run(poll) is is_left
    stop = completed_stop_finding(poll)
    assert (stop and [remedy.text for remedy in stop.remedies]) == ([CONTINUE_ROLLOUT_TEXT] if is_left else None)


def test_stop_leaves_any_wait_to_a_queued_run_and_names_what_is_left():
    run_state = prepared("w-2") | {"broken_workloads": {"w-1": Wait("workload", "web is down")}}
    poll = during(w="new old old", run_state=run_state, **W_1, **queued())
    stop = completed_stop_finding(poll)
    assert_makes_way(poll, stop, "stopped")
    assert says(stop.gist, "w-1 to next")
    assert says(stop.text, stop.gist, "w-2", "web is down")


def test_stop_between_two_machines_makes_no_way_even_if_a_run_is_queued():
    assert completed_stop_finding(during(**queued())).key != MADE_WAY_KEY


def test_run_makes_way_for_the_retry_of_its_successor_although_that_has_hooks_pending():
    runs = (QueuedRun("unrelated"), QueuedRun("next", ("w-1",)))
    hooked = replaced_by("w-1", departures_awaiting_hooks=(Departure("w-0"),))
    poll = during(records=[hooked], workflow={"queued_runs": runs}, **hooks("workers/w"))
    assert_makes_way(poll, queued_retry_finding(poll), "new-run")


@pytest.mark.parametrize(
    "poll",
    **cases({
        "another machine is named": during(**W_1, **queued("w-2")),
        "the successor is up to date": during(w="new old old", **W_1, **queued("w-1")),
        "another machine is still leaving": during(**BUSY, **queued("w-1")),
        "a permit may be used": during(**W_1, **PERMITTED, **queued("w-1")),
        "hooks are running": with_running_hooks(during(**W_1, **queued("w-1"))),
    }),
)  # fmt: skip
def test_run_makes_no_way_for_a_retry(poll):
    assert queued_retry_finding(poll) is None


RELEASED = owing(released="w-1 w-2 w-3")
QUEUED_CURE = queued(is_automatic=True)


def test_held_run_makes_way_for_a_persons_run_that_may_replace_machines_again():
    poll = during(RELEASED, **QUEUED_CURE)
    assert_makes_way(poll, queued_cure_finding(poll), "new-run")


@pytest.mark.parametrize(
    "poll",
    **cases({
        "none is queued": during(RELEASED, workflow={"is_automatic": True}),
        "it was queued before the commit": during(replace(RELEASED, released_at=after(61)), **QUEUED_CURE),
        "no machine is released": during(owing(), **QUEUED_CURE),
        "another machine is still leaving": during(RELEASED, **BUSY, **QUEUED_CURE),
        "a permit may be used": during(RELEASED, **PERMITTED, **QUEUED_CURE),
        "hooks are running": with_running_hooks(during(RELEASED, **QUEUED_CURE)),
    }),
)  # fmt: skip
def test_held_run_makes_no_way(poll):
    assert queued_cure_finding(poll) is None


@pytest.mark.parametrize(
    ("poll", "is_worth_it"),
    **cases({
        "an ordinary wait": (during(w="new old old", **W_1), False),
        "the run is stopping": (during(w="new old old", workflow={"is_stopping": True}, **W_1), True),
        "it has no replacement open": (during(workflow={"is_stopping": True}), False),
        "an outdated successor": (during(**W_1), True),
        "a fault": (during(RELEASED, workflow={"is_automatic": True}), True),
    }),
)  # fmt: skip
def test_queue_is_read_only_if_a_queued_run_could_end_this_one(poll, is_worth_it):
    assert may_make_way(poll) is is_worth_it


@pytest.mark.parametrize(
    ("successor", "was_ready", "age", "has_failed"),
    [("w-1", False, 1800, True), ("w-1", False, 1799, False), ("w-1", True, 1800, False), ("", False, 1800, False)],
)
def test_pending_hooks_keep_the_run_unless_the_successor_has_failed_to_start(successor, was_ready, age, has_failed):
    poll = with_machine(make_poll(w="new+nodeless old old"), "w-1", created_at=after(-age))
    hooked = record("w", successor, successor_was_ready=was_ready, departures_awaiting_hooks=(Departure("w-0"),))
    assert has_failed_to_start(poll, hooked) is has_failed
    assert only_waits(poll, hooked) is has_failed


@pytest.mark.parametrize(
    ("host", "replacement", "successor", "reboots", "is_needed"),
    **cases({
        "the successor waits for the host": ({}, {}, "hostless", False, True),
        "there is no successor yet": ({}, {"successor_name": ""}, "new", False, True),
        "none is to come": ({}, {"successor_name": "", "is_scale_down": True}, "new", False, False),
        "it has a host": ({}, {}, "nodeless", False, False),
        "the run reboots the host anyway": ({}, {}, "nodeless", True, True),
        "but cannot identify it": ({"installation_id": ""}, {}, "nodeless", True, False),
        "the host is being wiped": ({"stage": HostStage.WIPING}, {}, "hostless", True, False),
        "it is another machine's": ({"machine_name": "w-9"}, {}, "hostless", True, False),
    }),
)  # fmt: skip
def test_run_stays_while_a_freed_host_may_need_a_reboot(host, replacement, successor, reboots, is_needed):
    names = {"server_name": "server", "machine_name": "w-0", "node_name": "node", "installation_id": "id"}
    state = {"scope": WORKERS, "addresses": (), "stage": HostStage.RELEASED, "stage_since": NOON}
    freed = FreedHost(**names | state | host)
    poll = make_poll(w=f"{successor} old old", run_state={"freed_hosts": {"server": freed}}, reboot_freed=reboots)
    assert only_waits(poll, replace(record("w", "w-1"), **replacement)) is not is_needed
