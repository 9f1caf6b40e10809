"""Changes after the submission of a `--replace` run that has no record of what was shown, as from the Argo UI."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.lab import HOUR, Lab
from tests.support.rollouts.replacing import attend, replace_machine

pytestmark = pytest.mark.thorough


def upgrade(lab: Lab) -> None:
    lab.change_pool_spec("cp", version="v1.36.0")


@pytest.mark.parametrize("pending", [(), ("cp",)])
def test_commit_before_the_go_ahead_ends_the_run_if_the_successor_would_get_it(pending: tuple[str, ...]) -> None:
    lab = Lab(*pending)
    lab.check(lambda: lab.seconds > 300)
    lab.at(100, lambda: upgrade(lab))
    replace_machine(lab, "cp-2", HOUR).refused("replace")
    assert lab.grants == []
    assert replace_machine(lab, "cp-2", HOUR).exit == 0


def test_commit_while_the_run_is_queued_ends_it() -> None:
    lab = Lab()
    attend(lab, "cp-2")
    run = lab.start(replaceMachine="cp-2")
    run.publish("Pending")
    lab.advance(60)
    upgrade(lab)
    lab.advance(60)
    run.execute(HOUR).refused("replace")
    assert lab.grants == []


@pytest.mark.parametrize("event", [faults.cut_power, faults.delete])
def test_loss_of_a_machine_of_another_scope_ends_the_run_for_a_healthy_one(event) -> None:
    lab = Lab()
    lab.check(lambda: lab.seconds > 300)
    lab.at(100, lambda: event(lab, "w-1"))
    replace_machine(lab, "cp-2", HOUR).refused("replace")
    assert lab.grants == []


def test_machine_that_is_newer_than_the_run_stays() -> None:
    lab = Lab()
    attend(lab, "w-2")
    run = lab.start(replaceMachine="w-2")
    run.publish("Pending")
    lab.advance(60)
    lab.machine("w-2").created_at = lab.wall_clock()
    run.execute(HOUR).refused("replace")
    assert lab.grants == []


@pytest.mark.parametrize(("name", "pool"), [("w-2", "w"), ("w-2", "cp"), ("cp-2", "w")])
def test_commit_that_the_successor_does_not_get_ends_nothing(name: str, pool: str) -> None:
    lab = Lab()
    lab.check(lambda: lab.seconds > 300)
    lab.at(100, lambda: lab.commit(pool))
    run = replace_machine(lab, name, HOUR)
    assert (run.exit, lab.removed, f"{name} has been replaced" in run.sentence) == (0, [name], True)


def test_result_says_that_a_scale_down_has_left_the_machine_without_a_successor() -> None:
    lab = Lab()
    lab.on_removal("w-2", lab.scale, "w", 2)
    run = replace_machine(lab, "w-2", HOUR)
    assert (run.exit, lab.removed, "has no successor" in run.sentence) == (0, ["w-2"], True)
