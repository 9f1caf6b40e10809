"""A hook fails on a successor without storage, while the workers of another pool have never booted."""

import pytest

from guards.simulator import faults
from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.model.facts import Offered
from tests.rollouts.retry.stalled import ONLY_A_HOOK, retries, reverted
from tests.support.hooks.argo import AFTER
from tests.support.messages import says

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

EMPTY = ["b-1", "b-2"]
REPAIR = "--repair --scope workers"
"""With both scopes, the empty workers would be gone before the step that calls a worker's hook begins."""


def beside_empty_workers(count: int = len(EMPTY), **options) -> Outage:
    """Let the hook of a-1 fail on a-3, and give the pool `b` this many outdated workers without a Node."""
    world = reverted(workers={"a": 2, "b": 0, "c": 1}, **ONLY_A_HOOK, **options)
    world.add_unbootable("b", count)
    world.cluster.advance(30)
    return world


def hook_failed_at(world: Outage, run: Workflow) -> float:
    """Assert that the hook has ended the run, and return when it failed."""
    run.refused("hook")
    assert says(run.sentence, AFTER, "purge", "a-1")
    return world.cluster.called(AFTER)[-1].ended


def assert_ends_at_once(world: Outage, flags: str) -> None:
    failed_at = hook_failed_at(world, world.run(flags, seconds=300))
    assert world.cluster.seconds - failed_at < 30
    assert world.permitted == ["a-1"]


def closing(world: Outage) -> Offered:
    (remedy,) = (each for each in world.remedies() if "close the replacement" in each.text and not each.names)
    return remedy


def test_failed_hook_ends_a_repair_run_after_the_empty_workers_and_the_retry_follows():
    world = beside_empty_workers()
    failed_at = hook_failed_at(world, world.run(REPAIR))
    assert world.removed == ["a-1", *EMPTY]
    assert failed_at < world.history.grants[-1].at
    world.cluster.advance(60)  # the retry needs the last empty worker's successor
    assert [each.names for each in retries(world)] == [("a-3",)]
    world.run("-p repairMachines=a-3").succeeded()


def test_failed_hook_holds_a_named_worker_with_data_until_it_succeeds():
    world = beside_empty_workers()
    world.git.commit("c")
    world.fail("c-1")
    world.run(REPAIR, "-p repairMachines=c-1").refused("hook")
    assert world.permitted == ["a-1", *EMPTY]
    world.cluster.hook_succeeds = lambda call: True
    world.run(REPAIR, "-p repairMachines=c-1")
    assert world.permitted == ["a-1", *EMPTY, "c-1"]


@pytest.mark.poll_lag(0)
def test_failed_hook_ends_a_repair_run_at_once_if_no_worker_is_empty():
    assert_ends_at_once(beside_empty_workers(0), REPAIR)


@pytest.mark.poll_lag(0)
def test_failed_hook_ends_a_repair_run_at_once_if_the_empty_workers_need_a_name():
    world = beside_empty_workers(connected=True)
    cluster = world.cluster
    cluster.renew_once("stray")
    assert_ends_at_once(world, REPAIR)


@pytest.mark.poll_lag(0)
def test_failed_hook_ends_a_repair_run_at_once_if_the_empty_workers_are_outside_its_scope():
    assert_ends_at_once(beside_empty_workers(), "--repair --scope control-plane")


def test_failed_hook_ends_a_repair_run_whose_new_worker_does_not_boot_either():
    world = beside_empty_workers()
    world.git.commit("b", bad=("b", "no-node"))
    hook_failed_at(world, world.run(REPAIR))
    assert len(world.removed) == 2


@pytest.mark.poll_lag(0)
def test_failed_hook_ends_a_repair_run_at_once_if_the_pool_of_the_empty_workers_is_paused():
    world = beside_empty_workers()
    faults.pause(world.cluster, "MachineDeployment", "b")
    assert_ends_at_once(world, REPAIR)


@pytest.mark.poll_lag(0)
def test_failed_hook_ends_an_ordinary_run_at_once():
    assert_ends_at_once(beside_empty_workers(budget=3), "--acknowledge --scope workers")


def test_closing_the_replacement_does_not_warn_of_workers_that_have_never_served():
    text = closing(beside_empty_workers()).text
    assert [each for each in (*EMPTY, "last copy") if each in text] == []


def test_closing_the_replacement_warns_of_a_down_worker_that_has_served():
    world = beside_empty_workers()
    world.git.commit("c")
    world.fail("c-1")
    remedy = closing(world)
    assert says(remedy.text, "c-1", "last copy"), remedy.text
    assert (remedy.loss, [name for name in EMPTY if name in remedy.text]) == ("data", [])
