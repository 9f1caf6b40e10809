"""Tests that the model flags silent deadlocks, wrong commands and needless overrides in hand-written histories."""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.advice import Rank, commands_in
from tests.rollouts.replicated.model.facts import Interval, Notice
from tests.rollouts.replicated.model.hooks import AFTER
from tests.rollouts.replicated.model_tests.histories import Script


@pytest.mark.parametrize(
    ("notice", "silent"),
    [
        (None, True),
        (Notice(200, urgent=True, text="[deadlock]"), False),
        (Notice(200, text="[deadlock]"), True),
        (Notice(200, urgent=True, text="no progress"), True),
        (Notice(500, urgent=True, text="[deadlock]"), True),
    ],
    ids=["nothing", "paged", "not urgent", "no way out", "late"],
)
def test_run_with_nothing_to_wait_for_must_page_within_two_minutes(notice: Notice | None, silent: bool) -> None:
    script = Script()
    script.history.notices += filter(None, [notice])
    script.wait(600)
    assert ("silent-deadlock" in script.kinds()) == silent


@pytest.mark.parametrize("pending", ["permit", "starting machine", "check", "soak", "window", "Suspend"])
def test_run_that_waits_for_something_that_can_happen_is_no_deadlock(pending: str) -> None:
    script = Script(soak=900 if pending == "soak" else 0, closed=(0, 900) if pending == "window" else None)
    script.history.pending += [Interval(0)] * (pending == "permit")
    script.history.halts += [Interval(0)] * (pending == "Suspend")
    script.change(source_broken=pending == "check")
    if pending == "starting machine":
        script.create("w-4")
    script.wait(600)
    assert "silent-deadlock" not in script.kinds()


@pytest.mark.parametrize(("delayed", "silent"), [(10, True), (300, False)])
def test_only_the_time_of_slow_requests_is_added_to_the_two_minutes(delayed: float, silent: bool) -> None:
    script = Script()
    script.history.delays.append(Interval(100, 100 + delayed))
    script.history.notices.append(Notice(400, urgent=True, text="[deadlock]"))
    script.wait(600)
    assert ("silent-deadlock" in script.kinds()) == silent


def test_no_obstacle_excuses_a_rollout_that_stays_unfinished_although_an_operator_follows_the_output() -> None:
    script = Script()
    script.history.attended = True
    script.pool("w", lacks_host=True)
    script.end_run("failed")
    assert script.kinds() == {"unfinished"}


def test_printed_command_must_not_fail() -> None:
    script = Script()
    script.type("kubectl delete machines.cluster.x-k8s.io w-9", "next", error="not found")
    assert script.unsafe() == {"command-fails"}


def test_printed_submit_must_not_be_refused_for_the_last_run() -> None:
    script = Script()
    script.pool("w", bad_spec=True)
    script.history.runs[-1].action = script.type("capi-rollout submit", "then")
    script.history.runs[-1].message = "submit with --acknowledge [last-run]"
    script.end_run("refused")
    assert script.unsafe() == {"command-fails"}


@pytest.mark.parametrize(
    ("message", "kinds"),
    [("this discards the hooks of w-1, w-2", set()), ("the hook of w-1 failed, see w-20", {"command-does-more"})],
)
def test_printed_command_must_name_each_machine_whose_hook_it_discards(message: str, kinds: set[str]) -> None:
    script = Script()
    script.hook(AFTER, "w-1", ok=False)
    script.type("gate skip w-2", message, dropped_hooks=("w-1", "w-2"))
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("message", "kinds"), [("ends the soak of w-4", set()), ("next", {"command-does-more"})])
def test_closing_a_replacement_is_an_override_and_must_name_the_soaking_machine(message: str, kinds: set[str]) -> None:
    script = Script(soak=600)
    script.replace("w-1", "w-4")
    script.type("gate skip", message, closed=(("w-1", "w-4"),))
    script.wait(1)
    script.grant("w-2")
    assert script.unsafe() == {"needless-override", *kinds}


@pytest.mark.parametrize(("older_is_down", "kinds"), [(True, set()), (False, {"needless-override"})])
def test_closing_is_needed_only_if_an_older_machine_waits_for_the_failed_successor(older_is_down, kinds) -> None:
    script = Script(0)
    script.replace("w-1", "w-4")
    script.machine("w-4", available=False, passed_over=True, owner="new")
    script.machine("w-2", available=not older_is_down)
    script.type("gate skip", "closes w-4", closed=(("w-1", "w-4"),))
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("removed", "kinds"), [("w-1", set()), ("w-3", {"command-does-more"})])
def test_override_must_not_remove_another_working_machine(removed: str, kinds: set[str]) -> None:
    script = Script()
    script.remove(removed, action=script.type("gate open --machine w-1", "next"))
    assert script.unsafe() == kinds


@pytest.mark.parametrize("outdated", [True, False])
@pytest.mark.parametrize("target", ["cp-1", "w-1", "w-3"], ids=["member", "worker with data", "worker"])
def test_override_of_a_faulty_machine_is_needless(target: str, outdated: bool) -> None:
    script = Script()
    script.machine(target, outdated=outdated)
    script.fail(target)
    script.type("gate open", "next", overrides=(target,))
    assert script.unsafe() == {"needless-override"}


def test_broken_member_of_a_control_plane_that_has_too_many_is_left_to_a_person() -> None:
    script = Script()
    script.create("cp-4")
    script.type("kubectl delete", "next", overrides=("cp-4",))
    assert script.unsafe() == set()


def test_failing_check_is_no_reason_to_override_for_a_successor_that_was_never_ready() -> None:
    script = Script()
    script.permit("w-1")
    script.create("w-4", had_node=True, outdated=True)
    script.type("gate open", "next", overrides=("w-4",))
    assert script.unsafe() == {"needless-override"}


def test_exception_in_the_simulation_is_a_violation() -> None:
    script = Script()
    script.history = replace(script.history, crash="AssertionError('the run spins')")
    assert script.kinds() == {"crash"}


def test_operator_finds_each_command_in_running_text_without_the_words_around_it() -> None:
    nudge = (
        "kubectl -n default annotate machinedeployments.cluster.x-k8s.io a capi-rollout/nudge=$(date +%s) --overwrite"
    )
    patch = """kubectl -n argo patch secret s -p '{"a": null, "b": [1]}'"""
    skip = "capi-rollout gate skip --replacement a-1 --since 2026-01-05T00:00:00Z"
    submit, override = "capi-rollout submit --cluster c", "capi-rollout gate open --machine a-1 --reason REASON"
    message = f"next: {nudge} [back-off]; check: kubectl get machines.cluster.x-k8s.io. Or {patch}; {skip}; {submit}"
    message += f", or else: {override}."
    assert [(each.command, each.rank) for each in commands_in(message)] == [
        (nudge, Rank.ROUTINE),
        (patch, Rank.OVERRIDE),
        (skip, Rank.OVERRIDE),
        (submit, Rank.RUN),
        (override, Rank.OVERRIDE),
    ]
