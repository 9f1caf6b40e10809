"""Only a soak time guards the data, so the model reports any permit for a machine that has the last copy."""

import pytest

from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.support.driver import Killed
from tests.support.simulator import extra_faults

pytestmark = pytest.mark.thorough


def stopped_in_the_soak_time(bad: tuple[str, str] | None = None) -> Outage:
    world = Outage({"a": 2}, copies=2, unchecked=True, stable_for=0, source_lag=0, soak=240, rebuild=200)
    world.git.commit("a", bad=bad)
    world.run(seconds=130)
    assert world.removed == ["a-1"]
    return world


def test_machine_that_came_back_just_before_the_run_must_stay_for_five_minutes() -> None:
    world = stopped_in_the_soak_time()
    world.fail("a-2", seconds=900)
    extra_faults.recover(world.cluster, "a-2")
    back = world.cluster.seconds
    assert world.run("--acknowledge").exit == 0
    assert world.removed_at("a-2") - back >= 300


def test_killed_pod_does_not_lose_the_only_evidence_of_a_last_copy() -> None:
    world = stopped_in_the_soak_time()
    world.fail("a-2", seconds=300)
    log, kills = world.cluster.on_log, [Killed]

    def kill_after_the_closing(line: str) -> None:
        log(line)
        if "closed: replacement" in line and kills:
            world.cluster.end_pod(kills.pop())

    world.cluster.on_log = kill_after_the_closing
    assert (world.run("--acknowledge").exit, kills, world.removed) == (3, [], ["a-1"])


def test_named_successor_keeps_its_record_open_after_the_soak_time() -> None:
    world = stopped_in_the_soak_time(("a", NO_STORAGE))
    world.git.commit("a")
    world.cluster.advance(600)
    run = world.run("-p repairMachines=a-3")
    assert run.exit == 3
    assert "[retry]" in run.sentence
    assert world.removed == ["a-1"]


@pytest.mark.parametrize("name", ["a-3", "a-33"], ids=["not outdated yet", "misspelt"])
def test_name_that_cannot_be_retried_refuses_the_run(name: str) -> None:
    world = stopped_in_the_soak_time(("a", NO_STORAGE))
    run = world.run(f"-p repairMachines={name}")
    assert run.exit == 3
    assert f"{name} cannot be retried" in run.sentence
    assert world.removed == ["a-1"]
