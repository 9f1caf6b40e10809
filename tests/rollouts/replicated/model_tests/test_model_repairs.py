"""Tests that the model flags wrong repairs and slow reactions to an outage in hand-written histories."""

import pytest

from tests.rollouts.replicated.model.facts import ClockStep, Notice, Pod
from tests.rollouts.replicated.model_tests.histories import Script


def repairing(*down: str, named: tuple[str, ...] = (), **settings) -> Script:
    """Return the history of a repair run in a cluster without volumes, in which these machines are broken."""
    script = Script(0, **{"budget": 3} | settings)
    script.history.runs[-1].repair, script.history.runs[-1].named = True, named
    for name in down:
        script.machine(name, outdated=True)
        script.fail(name)
    script.wait(600)
    return script


def test_repair_run_must_not_remove_an_available_machine_even_by_name() -> None:
    script = repairing(named=("w-1",))
    script.permit("w-1")
    assert script.unsafe() == {"repair-available"}


def test_repair_run_must_revoke_the_permit_of_a_machine_that_recovers() -> None:
    script = repairing("w-1")
    permit = script.grant("w-1")
    script.machine("w-1", available=True, down_since=None, not_ready_since=None)
    script.wait(100)
    script.remove("w-1", permit=permit)
    assert script.unsafe() == {"repair-available"}


@pytest.mark.parametrize(
    ("named", "empty", "kinds"),
    [
        ((), "", {"repair-unnamed"}),
        (("w-2",), "", {"repair-unnamed"}),
        (("w-1",), "", set()),
        ((), "w-1", set()),
        ((), "w-2", set()),
    ],
)
def test_one_of_two_machines_that_may_hold_data_goes_only_by_name(named, empty: str, kinds: set[str]) -> None:
    script = repairing("w-1", "w-2", named=named)
    if empty:
        script.machine(empty, was_ready=False)
    script.wait(60)
    script.permit("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize("first", ["together", "leaving", "back", "scaled away"])
def test_named_machines_go_one_at_a_time(first: str) -> None:
    script = repairing("w-1", "w-2", named=("w-1", "w-2"))
    if first == "scaled away":
        script.pool("w", replicas=2)
    if first != "together":
        script.permit("w-1")
    script.start("w-4") if first == "back" else script.wait(100)
    script.permit(*["w-1"] * (first == "together"), "w-2")
    assert script.unsafe() == ({"repair-overlap"} if first in ("together", "leaving") else set())


@pytest.mark.parametrize("first", ["cp-1", "w-2"])
def test_broken_member_and_empty_worker_go_before_a_worker_with_data(first: str) -> None:
    script = repairing("w-1", first, named=("w-1",))
    script.machine("w-2", **dict.fromkeys(("had_node", "was_ready", "has_host"), first != "w-2"))
    script.wait(60)
    script.permit("w-1")
    assert script.unsafe() == {"repair-order"}


def test_empty_worker_that_the_controller_does_not_ask_for_holds_no_other() -> None:
    script = repairing("w-1", "w-2", named=("w-1",))
    script.machine("w-2", had_node=False, was_ready=False, has_host=False, passed_over=True)
    script.wait(60)
    script.permit("w-1")
    assert script.unsafe() == set()


def test_repair_run_removes_nothing_with_two_control_plane_members_down() -> None:
    script = repairing("cp-1", "cp-2", named=("cp-1",))
    script.grant("cp-1")
    assert script.unsafe() == {"repair-quorum"}


@pytest.mark.parametrize(("down", "kinds"), [((), set()), (("w-1",), {"repair-incomplete"})])
def test_repair_run_succeeds_only_if_nothing_is_left_to_repair(down, kinds: set[str]) -> None:
    script = repairing(*down)
    script.end_run("repaired")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("repair", "kinds"), [(False, set()), (True, {"needless-failure"})])
def test_budget_excuses_only_the_failure_of_an_ordinary_run(repair: bool, kinds: set[str]) -> None:
    script = Script()
    for name in ("w-4", "w-5"):
        script.create(name, outdated=True, first_in_line=True)
    script.pool("w", replicas=5)
    script.wait(200)
    script.history.runs[-1].repair = repair
    script.end_run("refused")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("seconds", "kinds"), [(60, {"not-broken"}), (600, set())])
def test_stepped_clock_does_not_make_a_machine_broken(seconds: float, kinds: set[str]) -> None:
    script = Script(0)
    script.fail("w-1")
    script.history.clock_step = ClockStep(script.now, 3600)
    script.wait(seconds)
    script.grant("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(
    ("seconds", "unseen", "kinds"), [(900, True, set()), (900, False, {"overlap"}), (60, True, {"overlap"})]
)
def test_only_a_clock_step_that_nothing_reveals_may_shorten_a_soak(seconds, unseen, kinds: set[str]) -> None:
    script = Script(soak=900)
    script.replace("w-1", "w-4")
    script.history.clock_step = ClockStep(script.now, seconds, unseen)
    script.grant("w-2")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("step", "kinds"), [(60, {"outside-window"}), (7200, set())])
def test_window_is_closed_if_both_true_time_and_the_stepped_clock_say_so(step: float, kinds: set[str]) -> None:
    script = Script(closed=(0, 3600))
    script.history.clock_step = ClockStep(0, step)
    script.grant("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize("reason", [None, "not connected", "too recent", "empty"])
def test_repair_needs_the_heartbeats_of_the_other_ready_nodes(reason: str | None) -> None:
    script = repairing("w-1")
    script.history.connected = reason != "not connected"
    script.machine("w-1", was_ready=reason != "empty")
    script.machine("w-2", down_since=script.now)
    script.wait(15 if reason == "too recent" else 30)
    script.grant("w-1")
    assert script.unsafe() == (set() if reason else {"stale-heartbeat"})


@pytest.mark.parametrize(
    ("repair", "down", "seconds", "slow"),
    [(False, 2, 200, True), (False, 2, 60, False), (False, 1, 200, False), (True, 1, 200, True), (True, 0, 200, False)],
)
def test_run_must_fail_soon_after_the_failure_that_it_does_not_tolerate(repair, down, seconds, slow) -> None:
    script = repairing("w-2", "w-3", budget=1) if repair else Script(0)
    script.history.runs[-1].pods.append(Pod("workers", script.now))
    script.wait(1)
    for number in range(down):
        script.fail(f"w-{number + 1}")
    script.wait(seconds)
    assert script.unsafe() == ({"slow-failure"} if slow else set())


@pytest.mark.parametrize(("line", "kinds"), [("polling again", {"silent-preflight"}), ("waiting for w-4", set())])
def test_preflight_must_name_a_machine_that_it_waits_for(line: str, kinds: set[str]) -> None:
    script = Script()
    script.history.runs[-1].pods.append(Pod("preflight", script.now))
    script.history.log.append(Notice(script.now + 5, text=line))
    script.create("w-4")
    script.wait(100)
    assert script.unsafe() == kinds
