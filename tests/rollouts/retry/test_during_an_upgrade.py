"""The advice for a successor that does not work, while Cluster API holds workers back for the control plane."""

import pytest

from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.advice import commands_in
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.retry.stalled import GUARDS, everything_printed, retries, reverted

pytestmark = pytest.mark.thorough

CREATES = "skip-preflight-checks=ControlPlaneIsStable"


def test_worker_is_retried_without_reverting_the_control_planes_version():
    world = reverted()
    world.cluster.change_pool_spec("cp", version="v1.35.1")
    world.cluster.advance(30)
    (retry,) = retries(world)
    assert CREATES in retry.text
    assert "revert the control plane" not in retry.text
    assert world.take(commands_in(retry.text)[-1]).exit == 0
    assert world.removed == ["a-1", "a-3"]
    world.run("--acknowledge").succeeded()
    assert world.removed == ["a-1", "a-3", "cp-1", "cp-2", "cp-3"]


@pytest.mark.parametrize(("version", "joins"), [("v1.35.1", True), ("v1.36.0", False)])
def test_cycle_offers_an_override_beside_a_doubtful_successor_only_if_no_worker_may_join(version, joins):
    world = Outage({"a": 1, "c": 0}, copies=3, storage_pools=("cp",))
    for pool in ("cp", "c"):
        world.cluster.change_pool_spec(pool, version=version)
    world.git.commit("cp", bad=("cp", NO_STORAGE))
    world.on("ready", world.cluster.scale, "c", 1, delay=10)
    world.run(seconds=300)
    page = [each.text for each in world.history.notices if "[cycle]" in each.text][-1]
    assert (CREATES in page) == joins
    assert ("gate open" in page) == (not joins)
    assert ("the storage of cp-4" in page) == (not joins)


@GUARDS
def test_cycle_through_a_shared_budget_offers_no_override_beside_a_doubtful_successor(guard):
    world = Outage({"a": 1, "c": 0}, copies=3, storage_pools=("cp",), shared_budget=True, **guard)
    for pool in ("cp", "c"):
        world.cluster.change_pool_spec(pool, version="v1.35.1")
    world.git.commit("cp", bad=("cp", NO_STORAGE))
    world.on("ready", world.cluster.scale, "c", 1, delay=10)
    world.run(seconds=300)
    printed = everything_printed(world, world.run("--acknowledge", seconds=900))
    assert CREATES in printed
    assert "gate open" not in printed
