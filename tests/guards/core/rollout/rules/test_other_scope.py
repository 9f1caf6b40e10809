"""Tests that a run limited to the control plane or the workers also reports budget violations of the other, because it
holds the cluster's mutex.
"""

from dataclasses import replace

import pytest

from guards.core.notifications.active_run import attention_messages
from guards.core.poll import Poll
from guards.exits import Exit
from tests.support.core.builders import CP, WORKERS, after, deleting, down, machine, old, parameters, snapshot
from tests.support.core.looks import last, rules
from tests.support.core.outages import Step

ROLLING_CP = (deleting("cp-1"), old("cp-2"), old("cp-3"))
TWO_WORKERS = (deleting("w-1"), down("w-2"), old("w-3"))


@pytest.mark.parametrize("enforce", ["false", "true"])
@pytest.mark.parametrize(
    ("names", "rule"), [(("cp-1", "cp-2"), "G2"), ((), "G5")], ids=["two are down", "two are gone"]
)
def test_control_plane_budget_violation_fails_a_workers_run(names: tuple[str, ...], rule: str, enforce: str) -> None:
    polls = [
        snapshot(*map(down, names), machine("cp-3"), old("w-1"), old("w-2"), old("w-3"), at=after(s))
        for s in (10, 30, 50)
    ]
    verdict = last([snapshot(), *polls], parameters(scope="workers", enforce=enforce), WORKERS)
    assert verdict.exit == Exit.REFUSED
    assert rule in rules(verdict)
    assert verdict.message.startswith("control-plane: ")


def test_control_plane_run_finishes_its_rollout_before_failing_because_too_many_workers_are_down() -> None:
    seen = snapshot(*ROLLING_CP, *TWO_WORKERS)
    step = Step(parameters(scope="control-plane"), CP).see(seen)
    assert step.last.exit is None
    assert step.run_state is not None
    (message,) = attention_messages(Poll(seen, step.run_state, step.parameters), step.last, CP)
    assert message.urgent is True
    assert "[G2]" in message.text
    assert message.commands
    assert not any("taloscontrolplane" in command for command in message.commands)
    step.restart(100).see(*(snapshot(at=after(second)) for second in (100, 120, 140)))
    assert (step.last.exit, rules(step.last)) == (Exit.REFUSED, {"G2"})


@pytest.mark.parametrize(("enforce", "outdated"), [("true", ("version",)), ("false", ())], ids=["held", "idle"])
def test_control_plane_only_run_ignores_down_workers_whose_pool_is_not_rolling_out(
    enforce: str, outdated: tuple[str, ...]
) -> None:
    workers = [replace(each, outdated_reasons=outdated) for each in (down("w-1"), down("w-2"), machine("w-3"))]
    polls = [snapshot(*workers, at=after(second)) for second in (0, 20, 40)]
    assert last(polls, parameters(scope="control-plane", enforce=enforce), CP).exit is Exit.DONE
