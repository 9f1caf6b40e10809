"""While a successor may not work, no message offers an override for a healthy machine, which has the last copy."""

import pytest

from tests.rollouts.repair import outage
from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.disturbances import CLUSTER
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.retry.stalled import ONLY_A_HOOK, correct, everything_printed, stalled
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.messages import says

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


@pytest.fixture
def unmodelled_check(monkeypatch):
    """The model does not know a check that a test adds, and takes a wait for it as a deadlock."""
    monkeypatch.setattr(outage, "NEED_AN_OPERATOR", {*outage.NEED_AN_OPERATOR, "silent-deadlock"})


def break_the_disk_of(name, monkeypatch):
    for module in ("disturbances", "recorder"):
        monkeypatch.setattr(f"tests.rollouts.replicated.{module}.stores", lambda machine: machine.name != name)


def assert_only_postpones_the_scale_down(world):
    world.cluster.scale("a", 2)
    printed = everything_printed(world, world.run("--acknowledge", seconds=300))
    assert "set replicas of MachineDeployment a to 3" in printed
    assert "gate open" not in printed


@pytest.mark.parametrize("guard", [ONLY_A_HOOK, pytest.param({}, marks=pytest.mark.deep)], ids=["hook", "check"])
def test_scale_down_of_two_healthy_machines(guard):
    world = stalled(workers={"a": 3}, copies=2, strict=True, **guard)
    correct(world, "a")
    assert_only_postpones_the_scale_down(world)


@pytest.mark.parametrize("guard", [pytest.param(ONLY_A_HOOK, marks=pytest.mark.deep), {}], ids=["hook", "check"])
def test_scale_down_of_the_successor_and_a_healthy_machine(guard, monkeypatch):
    break_the_disk_of("a-6", monkeypatch)
    world = Outage({"a": 3}, copies=2, strict=True, deletion_order="Oldest", replenish_after=5000, **guard)
    world.git.commit("a")
    world.run(seconds=1300)
    world.mark("a-6")
    correct(world, "a")
    assert_only_postpones_the_scale_down(world)


def scaled_down_with_a_budget_of_two(monkeypatch):
    """The last successor has a bad disk. It is marked, as advised, and the correction also lowers the replicas."""
    break_the_disk_of("a-6", monkeypatch)
    world = Outage({"a": 3}, copies=2, strict=True, deletion_order="Oldest", replenish_after=50_000, budget=2)
    world.git.commit("a")
    world.run(seconds=1300)
    world.mark("a-6")
    correct(world, "a")
    world.cluster.scale("a", 2)
    world.cluster.advance(30)
    return world


def test_override_for_the_successor_that_would_take_a_healthy_machine_along(monkeypatch):
    world = scaled_down_with_a_budget_of_two(monkeypatch)
    printed = everything_printed(world, world.run("--acknowledge", seconds=4000))
    assert "--replace a-6" in printed
    assert "gate open" not in printed


def test_retry_postpones_a_scale_down_that_would_take_a_healthy_machine_along(monkeypatch):
    world = scaled_down_with_a_budget_of_two(monkeypatch)
    world.run("--acknowledge", seconds=300)
    retry = next(each for each in world.explained() if "--replace a-6" in each.command)
    assert "set replicas of MachineDeployment a to 3" in retry.remedy
    world.cluster.scale("a", 3)
    world.type(retry.command, seconds=600)
    assert world.removed[3] == "a-6"


def test_successor_that_never_becomes_ready_beside_another_pool():
    world = Outage({"a": 1, "b": 1}, copies=2, budget=2)
    world.git.commit("a", bad=("a", "never-ready"))
    world.run(seconds=300)
    correct(world, "b")
    world.install(controlPlaneTimeout="45m", workersTimeout="60m", stuckAfter="30m")
    printed = everything_printed(world, world.run("--acknowledge", seconds=4200))
    assert any(each.urgent and "b-1" in each.text for each in world.history.notices)
    assert "gate open" not in printed


def test_scale_down_beside_a_successor_that_never_becomes_ready():
    world = Outage({"a": 4}, copies=3, deletion_order="Oldest", replenish_after=50_000)
    world.git.commit("a", bad=("a", "never-ready"))
    world.run(seconds=1000)
    correct(world, "a")
    world.cluster.scale("a", 2)
    printed = everything_printed(world, world.run("--acknowledge", seconds=300))
    assert "set replicas of MachineDeployment a to" in printed
    assert "remove them together" not in printed


def test_closing_warns_of_a_young_worker_that_has_served_and_is_down(monkeypatch):
    break_the_disk_of("a-4", monkeypatch)
    world = Outage({"a": 2}, copies=2, deletion_order="Oldest", **ONLY_A_HOOK)
    world.git.commit("a")
    world.run(seconds=1300)
    world.fail("a-3", seconds=60)
    (close,) = [each for each in world.explained() if "gate skip" in each.command and "--hooks-of" not in each.command]
    assert says(close.remedy, "a-3", "last copy")


@pytest.mark.poll_lag(0)
def test_page_that_is_sent_while_a_flapping_check_passes(unmodelled_check):
    world = Outage({"a": 2}, copies=2, deletion_order="Oldest", unchecked=True)
    cluster = world.cluster
    cluster.check(lambda: not world.removed or cluster.seconds % 240 < 200, stable_seconds=300)
    world.git.commit("a", bad=("a", NO_STORAGE))
    world.run(seconds=4200)
    pages = "\n".join(each.text for each in world.history.notices if each.urgent)
    assert "must do so for" in pages
    assert "gate open" not in pages


def test_page_about_before_hooks_that_were_repeated_in_vain(unmodelled_check, monkeypatch):
    """After their third call for a-1, somebody deletes a-2."""
    break_the_disk_of("a-3", monkeypatch)
    world = Outage({"a": 2}, copies=2, deletion_order="Oldest", **ONLY_A_HOOK)
    cluster = world.cluster
    cluster.check(lambda: not any(0 <= cluster.seconds - each.started < 700 for each in cluster.called(BEFORE)))
    cluster.seconds_of[AFTER] = 300

    def delete(event):
        if event == "hook" and len(cluster.called(BEFORE)) == 3 and not cluster.called(AFTER):
            cluster.after(500, world.terminal.run, "kubectl -n default delete machines.cluster.x-k8s.io a-2")

    cluster.listeners.append(delete)
    world.git.commit("a")
    world.run(seconds=3200)
    pages = "\n".join(each.text for each in world.history.notices if each.urgent)
    assert world.removed == ["a-2"]
    assert BEFORE in pages
    assert "gate open" not in pages


def test_override_for_the_successor_warns_of_the_machine_that_cluster_api_asks_for_first():
    world = stalled(strict=True)
    correct(world, "a")
    world.fail("a-3")
    world.cluster.scale("a", 1)
    world.cluster.advance(30)
    printed = world.terminal.run(f"capi-rollout gate open {CLUSTER} --machine a-3 --reason test --yes").text
    assert says(printed, "a-2", "last copy")
    assert "--machine a-2" not in printed
