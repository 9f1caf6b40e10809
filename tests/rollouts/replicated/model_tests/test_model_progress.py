"""Tests that the safety model flags early success, needless failure and stalled rollouts in hand-written histories."""

import ast
from pathlib import Path

import pytest

from tests.rollouts.replicated.model.facts import Interval, Notice
from tests.rollouts.replicated.model.progress import DAY, HOUR
from tests.rollouts.replicated.model_tests.histories import Script


@pytest.mark.thorough
def test_safety_model_imports_nothing_outside_its_own_package_except_the_standard_library() -> None:
    files = (Path(__file__).parents[1] / "model").glob("*.py")
    nodes = [node for file in files for node in ast.walk(ast.parse(file.read_text()))]
    imported = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    imported |= {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    foreign = {name for name in imported if not name.startswith("tests.rollouts.replicated.model")}
    assert foreign == {"collections", "collections.abc", "dataclasses", "enum", "itertools", "math", "re"}


def test_safety_model_reports_no_violation_for_a_correct_rollout() -> None:
    script = Script(soak=100)
    for number in (1, 2, 3):
        script.replace(f"w-{number}", f"w-{number + 3}")
    script.end_run("completed")
    assert script.kinds() == set()


@pytest.mark.parametrize("pending", ["successor", "rebuild", "soak"])
def test_safety_model_flags_a_run_that_succeeds_before_the_last_machine_replacement_has_finished(pending: str) -> None:
    script = Script(soak=600 if pending == "soak" else 0)
    script.permit("w-1")
    script.create("w-4") if pending == "successor" else script.start("w-4")
    if pending == "soak":
        script.rebuild()
    script.end_run("completed")
    assert script.unsafe() == {"early-success"}


def test_safety_checker_reports_no_violation_if_a_run_skips_the_soak_time_after_a_scale_down() -> None:
    script = Script(soak=600)
    script.pool("w", replicas=2)
    script.permit("w-3")
    script.end_run("completed")
    assert script.unsafe() == set()


@pytest.mark.parametrize("cause", [None, "commit", "budget"])
def test_safety_checker_flags_a_failed_run_unless_a_new_commit_or_a_budget_violation_explains_it(
    cause: str | None,
) -> None:
    script = Script()
    script.machine("w-3", available=False, first_in_line=True)
    if cause == "commit":
        script.pool("w", spec="B")
    if cause == "budget":
        script.fail("w-2")
    script.end_run("failed")
    assert script.unsafe() == (set() if cause else {"needless-failure"})


def test_safety_checker_flags_a_stalled_rollout_of_a_healthy_cluster_even_if_an_alert_was_sent() -> None:
    script = Script()
    script.history.notices.append(Notice(script.now, urgent=True, text="[deadlock]"))
    script.wait(2 * HOUR)
    assert script.kinds() == {"unfinished"}


def test_safety_checker_flags_a_broken_machine_that_is_still_not_replaced_two_hours_after_a_revert() -> None:
    script = Script()
    script.permit("w-1")
    script.create("w-4", had_node=True, bad_spec=True, outdated=True, first_in_line=True)
    script.wait(2 * HOUR)
    assert script.kinds() == {"unfinished"}


@pytest.mark.parametrize(
    ("notices", "kinds"),
    [
        ([], {"silent"}),
        ([Notice(100)], {"silent"}),
        ([Notice(10, urgent=True)], {"silent"}),
        ([Notice(2 * HOUR, urgent=True)], {"silent"}),
        ([Notice(HOUR, urgent=True)], {"no-reminder"}),
        ([Notice(HOUR, urgent=True), Notice(HOUR + DAY)], set()),
    ],
    ids=["nothing", "not urgent", "before the hold", "late", "once", "daily"],
)
def test_safety_checker_requires_a_stuck_rollout_to_alert_within_an_hour_and_then_daily(
    notices: list[Notice], kinds: set[str]
) -> None:
    script = Script()
    script.change(source_broken=True)
    script.history.notices += notices
    script.wait(DAY + 2 * HOUR)
    assert script.kinds() == kinds


def test_safety_checker_does_not_flag_a_rollout_as_stalled_after_the_run_has_failed() -> None:
    script = Script()
    script.pool("w", bad_spec=True)
    script.end_run("failed")
    script.wait(2 * DAY)
    assert script.kinds() == set()


@pytest.mark.parametrize("asked", [True, False])
def test_safety_checker_flags_a_run_that_waits_hours_for_approval_without_notifying_anyone(asked: bool) -> None:
    script = Script()
    script.history.runs[-1].outcome = "approval"
    script.history.pending.append(Interval(script.now))
    script.history.notices.append(Notice(script.now, asks_approval=asked))
    script.wait(2 * HOUR)
    assert script.kinds() == (set() if asked else {"silent"})
