"""Tests that the model flags hooks that run too early, too late or not at all in hand-written histories."""

import pytest

from tests.rollouts.replicated.model.facts import Interval
from tests.rollouts.replicated.model.hooks import AFTER, BEFORE
from tests.rollouts.replicated.model_tests.histories import Script


@pytest.mark.parametrize(
    ("machine", "ok", "kinds"), [("w-1", True, set()), ("w-1", False, {"unprepared"}), ("w-2", True, {"unprepared"})]
)
def test_permit_needs_a_successful_before_hook_for_its_machine(machine: str, ok: bool, kinds: set[str]) -> None:
    script = Script(hooks=True)
    script.hook(BEFORE, machine, ok=ok)
    script.grant("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(
    ("hold", "back_off", "kinds"), [(600, False, set()), (900, False, {"stale-hook"}), (900, True, set())]
)
def test_before_hook_is_stale_after_a_long_hold_but_not_a_back_off(hold: int, back_off: bool, kinds: set[str]) -> None:
    script = Script(hooks=True)
    script.hook(BEFORE, "w-1")
    script.history.pending += [Interval(script.now)] * back_off
    script.wait(hold)
    script.grant("w-1")
    assert script.unsafe() == kinds


def test_after_hook_must_not_start_before_the_machine_is_gone() -> None:
    script = Script(hooks=True)
    script.hook(AFTER, "w-1", too_early=True)
    assert script.unsafe() == {"early-hook"}


def test_hook_must_not_run_for_an_exempt_pool() -> None:
    script = Script(hooks=True)
    script.pool("cp", exempt=True)
    script.hook(AFTER, "cp-1")
    assert script.unsafe() == {"exempt-hook"}


@pytest.mark.parametrize("skipped", [None, "w-2"])
def test_completed_rollout_must_have_run_the_after_hook_of_every_permitted_machine(skipped: str | None) -> None:
    script = Script(hooks=True)
    for number in (1, 2, 3):
        script.hook(BEFORE, f"w-{number}")
        script.replace(f"w-{number}", f"w-{number + 3}")
        script.hook(AFTER, f"w-{number}", ok=skipped != f"w-{number}")
    script.end_run("completed")
    assert script.unsafe() == ({"skipped-hook"} if skipped else set())
