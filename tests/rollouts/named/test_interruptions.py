"""Without the command nothing goes and the run ends soon, and a late DELETE overlaps no other removal."""

import pytest

from guards.core.gate import holds
from guards.simulator import faults
from tests.support.hooks.argo import AFTER, BEFORE, Hooked
from tests.support.rollouts.lab import HOUR, Lab
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.simulator import permit_edits
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough
SOON = 5 * 60


def test_run_without_a_command_is_refused() -> None:
    lab = Lab("w")
    lab.run(replaceMachine="w-2").refused("go-ahead")
    assert lab.grants == []


@pytest.mark.parametrize("is_killed", [True, False])
def test_held_run_ends_soon_after_its_command(is_killed: bool) -> None:
    lab = Hooked("w")
    lab.check(lambda: lab.seconds > 2000)
    person = attend(lab, "w-2")
    lab.at(1000, (lambda: setattr(person, "is_present", False)) if is_killed else person.interrupt)
    lab.run(replaceMachine="w-2").refused("go-ahead")
    assert (lab.grants, lab.called(BEFORE), lab.seconds < 1000 + SOON) == ([], [], True)
    lab.run(2 * HOUR).succeeded()  # it needs no acknowledgement


def test_held_run_of_a_fleet_frees_its_slot_by_ending() -> None:
    lab = Hooked()
    lab.check(lambda: False)
    run = replace_machine(lab, "w-2", HOUR, queue=True)
    assert (run.exit, run.suspensions, lab.grants) == (4, [], [])


def test_unused_go_ahead_is_given_once_and_its_hooks_are_named() -> None:
    lab = Hooked()
    person = attend(lab, "w-2", deletes=False)
    run = lab.run(replaceMachine="w-2")
    run.refused("go-ahead")
    assert (len(lab.grants), lab.removed, lab.seconds - person.read_at < SOON) == (1, [], True)
    assert BEFORE in run.sentence
    assert "replacements" not in permit_edits.status(lab)


def test_go_ahead_that_a_check_has_revoked_is_given_again() -> None:
    lab = Lab()
    lab.check(lambda: not lab.grants or not 5 < lab.seconds - lab.grants[0].at < 200)
    person = attend(lab, "w-2", deletes=False)
    lab.on_grant(setattr, person, "deletes", True, delay=100)
    assert (lab.run(replaceMachine="w-2").exit, len(lab.grants), lab.removed) == (0, 2, ["w-2"])


def test_delete_that_is_stored_after_the_revocation_is_still_followed() -> None:
    lab = Hooked()
    person = attend(lab, "w-2", delay=44)
    lab.on_grant(person.interrupt, delay=3)
    assert lab.run(replaceMachine="w-2").exit == 0
    assert lab.grants[0].ended < lab.removed_at("w-2")
    assert [call.machine for call in lab.called(AFTER)] == ["w-2"]


@pytest.mark.parametrize("named", ["w-3", "cp-3"])
def test_next_rollout_waits_for_a_late_delete(named: str) -> None:
    lab = Lab(named.partition("-")[0])
    attend(lab, named, delay=44)
    lab.on_grant(lab.lose_pod, delay=3)
    lab.run(replaceMachine=named)
    lab.rerun().succeeded()
    assert (lab.removed[0], lab.judge.peak) == (named, 1)


def test_go_ahead_waits_for_the_permit_of_an_earlier_run() -> None:
    lab = Lab("cp")
    lab.stall("cp")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    lab.advance(2)
    assert replace_machine(lab, "w-2", HOUR, scope="workers").exit == 0
    assert lab.granted_at("w-2") >= lab.grants[0].ended + 74


def test_restarted_pod_knows_that_the_machine_has_gone() -> None:
    lab = Lab("w")
    lab.on_ready("w-4", lab.kill_pod, delay=20)
    assert (replace_machine(lab, "w-2", HOUR).exit, lab.removed) == (0, ["w-2"])


def test_second_failure_ends_the_run_and_the_same_command_finishes_the_replacement() -> None:
    lab = Hooked("w")
    lab.plan("w-4", provision=200)
    lab.on_removal("w-2", faults.not_ready, lab, "w-1")
    run = replace_machine(lab, "w-2", HOUR)
    assert (run.exit, lab.called(AFTER)) == (3, [])
    lab.advance(300)
    recover(lab, "w-1")
    lab.advance(30)
    assert (replace_machine(lab, "w-2", HOUR).exit, lab.removed) == (0, ["w-2"])
    assert [call.machine for call in lab.called(AFTER)] == ["w-2"]


@pytest.mark.parametrize(("name", "other", "invariant"), [
    ("w-2", "w-1", "budget"), ("w-2", "cp-1", "order"), ("cp-2", "cp-1", "quorum"),
])  # fmt: skip
def test_second_check_alone_withholds_the_go_ahead(monkeypatch, name: str, other: str, invariant: str) -> None:
    monkeypatch.setattr(holds, "FIRST", ())
    monkeypatch.setattr(holds, "BY_LOSS", dict.fromkeys(holds.BY_LOSS, ()))
    lab = Lab()
    faults.not_ready(lab, other)
    lab.advance(15)
    run = replace_machine(lab, name, HOUR)
    assert (run.exit, lab.grants, f"{invariant}:" in run.sentence) == (1, [], True)


def test_healthy_machine_waits_for_a_pool_that_rolls_without_permits() -> None:
    lab = Lab("cp")
    lab.stall("cp")
    permit_edits.override(lab, "TalosControlPlane/cp")
    replace_machine(lab, "w-2", 200, scope="workers")
    assert lab.grants == []


def test_namesake_of_the_named_machine_gets_no_go_ahead() -> None:
    lab = Lab()
    lab.check(lambda: lab.seconds > 200)

    def recreate() -> None:
        lab.machine("w-2").uid = "uid-of-a-namesake"
        lab.touch(lab.machine("w-2"))

    lab.at(100, recreate)
    assert (replace_machine(lab, "w-2", HOUR).exit, lab.grants) == (3, [])
