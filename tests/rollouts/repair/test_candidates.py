"""Which machines a repair run may remove at all."""

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import Outage, printed_by
from tests.support.messages import says
from tests.support.simulator import extra_faults


@pytest.mark.parametrize("named", [(), ("a-1", "cp-1")])
def test_available_machines_stay_even_if_they_are_outdated_and_named(named):
    world = Outage({"a": 3})
    world.git.commit("cp", "a")
    world.fail("a-3")
    run = world.repair(*named)
    assert set(world.removed) <= {"a-3"}
    assert named or (run.exit, world.removed) == (0, ["a-3"])


def test_available_control_plane_machines_are_not_updated_in_place():
    world = Outage({"a": 2}, provider="talos-community", in_place=True)
    world.git.commit("cp", "a")
    world.fail("a-2")
    assert (world.repair().exit, world.removed) == (0, ["a-2"])


def test_machine_that_no_controller_asks_to_remove_gets_no_permit_but_manual_steps():
    world = Outage({"a": 3})
    world.fail("a-2", "a-3")
    run = world.repair("a-2", "a-3")
    assert run.exit == 3
    assert world.permitted == []
    assert says(run.sentence, "a-2") is True


def test_no_permit_while_the_controller_could_pick_an_available_machine_until_the_printed_annotation():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-3", fault=faults.cut_power)
    [annotate, *_] = (each for each in printed_by(world.repair(seconds=900)) if each.marked)
    assert (annotate.marked, world.permitted) == (("a-3",), [])
    assert world.terminal.run(annotate.command).exit == 0
    assert (world.repair().exit, world.removed) == (0, ["a-3"])


def test_no_permit_while_the_controller_could_pick_a_broken_machine_that_is_not_named():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-2", "a-3")
    run = world.repair("a-3", seconds=900)
    assert any("--data-exists-elsewhere" in each.command for each in printed_by(run))
    assert world.permitted == []


def test_permit_is_revoked_if_the_machine_recovers_before_the_controller_uses_it():
    world = Outage({"a": 3})
    world.nudges = False
    world.git.commit("a")
    world.fail("a-2", seconds=1810)
    world.on("grant", extra_faults.recover, world.cluster, "a-2", delay=1)
    run = world.repair()
    assert (run.exit, world.permitted, world.removed, world.cluster.unrevoked) == (0, ["a-2"], [], [])


def test_broken_control_plane_member_goes_before_a_broken_worker():
    world = Outage({"a": 2})
    world.git.commit("cp", "a")
    world.fail("a-1", "cp-1")
    assert (world.repair("a-1", "cp-1").exit, world.removed) == (0, ["cp-1", "a-1"])


def test_broken_control_plane_member_stays_while_etcd_is_not_healthy_without_it():
    world = Outage({"a": 2})
    world.git.commit("cp")
    world.cluster.machine("cp-2").etcd_stopped = True
    world.fail("cp-1")
    assert world.repair("cp-1", seconds=900).exit != 0
    assert world.permitted == []


@pytest.mark.parametrize("members", [3, 5])
def test_repair_run_is_refused_with_two_control_plane_members_down(members):
    world = Outage({"a": 2}, control_planes=members)
    world.git.commit("cp", "a")
    world.fail("cp-1", "cp-2", "a-1")
    run = world.repair("cp-1", "cp-2", "a-1")
    assert run.exit == 3
    assert world.permitted == []
    assert says(run.sentence, "cp-1", "cp-2") is True


def test_member_that_its_provider_cannot_remove_gets_replace():
    world = Outage({"a": 2})
    world.git.commit("cp")
    world.fail("cp-1", fault=faults.cut_power)
    run = world.repair("cp-1", seconds=900)
    assert run.exit != 0
    assert world.removed == []
    assert not any(" delete " in each.command for each in printed_by(run))
    assert ("cp-1",) in [each.machines for each in printed_by(run)]
