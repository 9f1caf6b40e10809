"""When hooks must run again, and which holds are attributed to them."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.data_safety import preparation_waits
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.hooks import find_missing_hooks, needs_new_hook_round, with_suspected_hooks
from guards.core.replacements import Departure
from guards.core.rounds import Preparation, describe_suspected_hooks
from guards.core.verdict import Wait
from guards.shared.argo.stages import Stage
from tests.support.gate.builders import (
    W_2,
    W_3,
    WORKER_POOL,
    WORKERS_KEY,
    ago,
    make_poll,
    ready,
    removal,
    soaking,
    succeeded,
)
from tests.support.gate.polls import cases
from tests.support.hooks.polls import AFTER, BEFORE, hooks, in_round, ran

W_1, UPDATED = ready("w-1", 600), ready("w-1", 100, update_changed_at=ago(200))
HOOKS = "beforeMachine (prepare)"
FAILING_CHECK = Wait("check", "check ceph does not pass", "0", key="ceph MachineDeployment homelab-workers w-1")
EXHAUSTED = {"held_duration": timedelta(minutes=11), "repeat_count": 2, "needs_operator": True}


def prepared(machine=W_1, *, stage=Stage.PREPARE, blamed=(), **preparation):
    """Return a poll at which the `beforeMachine` hook of w-1 has succeeded."""
    run_state = in_round("w-1", ran(BEFORE, prepare=""), stage=stage)
    run_state["preparations"] = {"w-1": Preparation(7, HOOKS, ago(900), ago(0), **preparation)}
    run_state["suspected_hooks_by_wait"] = dict(blamed)
    return make_poll(machine, W_2, W_3, run_state=run_state, **hooks(**{BEFORE: ["prepare"]}))


REPEATS = {
    "held for ten minutes": ({"held_duration": timedelta(seconds=600)}, False),
    "held for longer": ({"held_duration": timedelta(seconds=601)}, True),
    "updated in place since": ({"machine": UPDATED}, True),
    "its round is past the replacement": ({"stage": Stage.FINISH}, True),
}


@pytest.mark.parametrize(("state", "again"), **cases(REPEATS))
def test_before_machine_hooks_run_again_once_their_result_is_stale_or_used(state, again):
    assert find_missing_hooks(prepared(**state), WORKERS_KEY, "w-1") == ({BEFORE: ("prepare",)} if again else {})


def test_run_pages_and_offers_an_override_after_two_repeats():
    (wait,) = preparation_waits(prepared(**EXHAUSTED), WORKER_POOL, removal(W_1))
    assert wait.rule == "hook"
    assert wait.key == "w-1"
    assert wait.urgent is True
    (override,) = wait.remedies
    assert "gate open" in override.command
    assert "--machine w-1" in override.command


def test_page_offers_no_override_while_another_successor_is_unproven():
    poll = soaking(run_state={"preparations": {"w-2": Preparation(7, HOOKS, ago(900), ago(0), **EXHAUSTED)}})
    (wait,) = preparation_waits(poll, WORKER_POOL, removal(W_2))
    assert wait.urgent is True
    assert wait.remedies == ()


@pytest.mark.parametrize("wait", [FAILING_CHECK, Wait("heartbeat", "a Node is silent", "0")])
def test_hold_names_the_hooks_only_if_it_begins_within_three_minutes_of_them(wait):
    assert with_suspected_hooks(prepared(ended_at=ago(180)), wait, [W_1]) == replace(
        wait, detail=f"{describe_suspected_hooks(HOOKS)}; 0"
    )
    assert with_suspected_hooks(prepared(ended_at=ago(181)), wait, [W_1]) == wait


def test_only_the_check_that_began_to_fail_with_the_hooks_keeps_naming_them():
    poll, other = prepared(ended_at=ago(600), blamed={"check ceph": HOOKS}), replace(FAILING_CHECK, key="etcd w-1")
    assert HOOKS in with_suspected_hooks(poll, FAILING_CHECK, [W_1]).detail
    assert with_suspected_hooks(poll, other, [W_1]) == other


@pytest.mark.parametrize(
    "rule", ["hook", "soak", "downtime", "recovery", "approval", "suspended", "paused", "hold", "override"]
)
def test_hooks_are_not_blamed_for_a_wait_that_they_cannot_cause(rule):
    assert with_suspected_hooks(prepared(ended_at=ago(10)), Wait(rule, "a reason"), [W_1]).detail == ""


def test_hooks_are_not_blamed_for_a_check_that_passes():
    assert (
        with_suspected_hooks(
            prepared(ended_at=ago(10)), Wait("check", "check ceph passes", key=ROUTINE_WAIT_KEY), [W_1]
        ).detail
        == ""
    )


PURGED = ran(AFTER, purge="")
CALLS = {
    "they have not been called": (UPDATED, in_round("w-1", stage=Stage.REPLACE), False),
    "they are running": (W_1, in_round("w-1", stage=Stage.FINISH), False),
    "they have succeeded": (W_1, in_round("w-1", PURGED, stage=Stage.FINISH), False),
    "they have failed": (UPDATED, in_round("w-1", ran(AFTER, "failed", purge=""), stage=Stage.FINISH), False),
    "an update came while they run": (UPDATED, in_round("w-1", stage=Stage.FINISH), True),
    "an update followed their success": (UPDATED, in_round("w-1", PURGED, stage=Stage.FINISH), True),
}


@pytest.mark.parametrize(("machine", "run_state", "again"), **cases(CALLS))
def test_after_machine_hooks_need_a_new_round_if_another_update_has_followed_their_call(machine, run_state, again):
    record = succeeded("w-1", "w-1", is_in_place=True, departures_awaiting_hooks=(Departure("w-1"),))
    poll = make_poll(machine, W_2, W_3, run_state=run_state, **hooks())
    (current,) = poll.run_state.hooks.rounds
    assert needs_new_hook_round(poll, record, current) is again
    assert not needs_new_hook_round(poll, replace(record, departures_awaiting_hooks=()), current)
