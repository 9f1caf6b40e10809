"""Several hosts are lost while their pool is outdated, so Cluster API combines scale-downs with the rollout."""

import pytest

from guards.simulator import faults
from guards.simulator.controllers import machine_sets
from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.advice import commands_in


@pytest.fixture
def world() -> Outage:
    world = Outage({"a": 3}, strict=True, deletion_order="Oldest", soak=60)
    world.git.commit("a")
    return world


def manual_deletes(world: Outage) -> list[str]:
    return [each.command for each in world.explained() if " delete " in each.command]


def test_a_scale_down_that_would_take_two_machines_at_once_is_undone_by_the_printed_steps(world: Outage) -> None:
    world.lose_hosts("a-1", "a-2", "a-3")
    world.mark("a-1")
    world.cluster.scale("a", 2)
    run = world.repair("a-1", "a-2")
    assert (run.exit, world.permitted) == (3, [])
    assert "would remove a-1, a-2 in one write" in run.sentence
    assert manual_deletes(world) == []
    world.take(next(each for each in world.explained() if each.gives_the_word))
    assert (world.cluster.pool("a").replicas, world.permitted, world.removed) == (3, ["a-1"], ["a-1"])


@pytest.mark.poll_lag(10)
def test_a_successor_that_dies_with_the_older_machines_does_not_hold_their_replacement(
    world: Outage,
) -> None:
    world.on("ready", lambda: world.lose_hosts("a-2", "a-3", "a-4", seconds=0), delay=5)
    assert world.run().exit == 3
    world.cluster.advance(700)
    world.git.commit("a")
    assert (world.repair("a-2", "a-3", "a-4").exit, world.removed) == (3, ["a-1"])
    assert manual_deletes(world) == []
    assert {each.loss for each in world.remedies() if "--replace " in each.text} == {"data"}
    world.take(next(each for each in world.explained() if each.gives_the_word))
    assert world.removed == ["a-1", "a-2"]


def test_closing_a_replacement_does_not_spare_the_operator_from_naming_the_machine_that_missed_its_wipe() -> None:
    world = Outage({"a": 2}, strict=True, deletion_order="Oldest", soak=60)
    world.git.commit("a", bad=("a", "never-ready"))
    world.on("removal", lambda: world.fail("a-2", seconds=0), delay=20)
    assert world.run().exit == 3
    world.git.commit("a")
    world.cluster.advance(700)
    (alone,) = (each for each in world.remedies() if "close the replacement" in each.text)
    assert {each.loss for each in world.remedies() if each.names == ("a-2",)} == {"data"}
    assert world.terminal.run(f"{alone.text.partition(': ')[2]} --yes").exit == 0
    assert world.run("--acknowledge").exit == 3
    assert "a-2" not in world.removed


def test_an_ordinary_run_grants_no_permit_behind_a_write_that_it_rejects_for_good(world: Outage) -> None:
    world.lose_hosts("a-1", "a-2", "a-3")
    world.repair("a-1", "a-2", "a-3")
    world.git.commit("a")
    world.cluster.scale("a", 2)
    world.run("--max-concurrent-unavailable 3", "--acknowledge")
    assert world.permitted == ["a-1"]


def test_a_mark_that_was_left_on_a_recovered_worker_is_removed_by_the_printed_steps(world: Outage) -> None:
    world.mark("a-1")
    world.fail("a-3", fault=faults.cut_power)
    commands = [each.command for each in commands_in(world.run().sentence) if "delete-machine" in each.command]
    assert [each.split(" machines.cluster.x-k8s.io ")[1] for each in dict.fromkeys(commands)] == [
        "a-1 cluster.x-k8s.io/delete-machine-",
        "a-3 cluster.x-k8s.io/delete-machine=true",
    ]


def test_a_repair_run_waits_while_a_lowered_machine_set_has_not_deleted_its_machine_yet(
    world: Outage, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete = machine_sets.delete_machine
    monkeypatch.setattr(
        machine_sets, "delete_machine", lambda state, m: state.engine.after(5, lambda: delete(state, m))
    )
    world.fail("a-1", "a-2", fault=faults.cut_power)
    world.mark("a-1")
    run = world.repair("a-1")
    assert world.removed == ["a-1"]
    assert world.cluster.machine("a-4").is_reported_available() is True
    assert "a-2 may hold the last copy" in run.sentence
    assert "if a-2 does not recover, make it go first" not in run.log
