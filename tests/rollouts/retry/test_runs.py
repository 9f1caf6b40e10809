"""What the name of a successor lets a run do, and which rules still hold it."""

import json

import pytest

from guards.simulator import etcd_faults, faults
from tests.rollouts.repair.outage import CLOSED_WINDOW, Outage
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.retry.stalled import GUARDED_SUCCESSORS, GUARDS, ONLY_A_HOOK, correct, reverted, stalled
from tests.support.driver import Killed
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.messages import says
from tests.support.rollouts.harness import NEW
from tests.support.simulator import extra_faults
from tests.support.storage.cloudnativepg import CLAIMS, World, on, serve

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def cleanups(world):
    """Return the machine, the successor and `prepared` of each `afterMachine` hook that has succeeded."""
    calls = (each for each in world.cluster.called(AFTER) if each.ok)
    return [(each.machine, each.values["successor"], each.values["prepared"]) for each in calls]


@GUARDED_SUCCESSORS
def test_named_successor_is_replaced_under_the_same_record(pool, successor, guard):
    world = reverted(pool, **guard)
    world.run(f"-p repairMachines={successor}").succeeded()
    assert world.permitted == world.removed == [f"{pool}-1", successor]
    revisions = world.cluster.admission.permit_revisions
    assert {key for each in revisions for key in (each.status or {}).get("replacements") or ()} == {f"{pool}-1"}


@GUARDED_SUCCESSORS
@pytest.mark.parametrize("flags", ["", "-p repairMachines=a-2", "--repair -p repairMachines={}"])
def test_successor_stays_unless_an_ordinary_run_names_it(pool, successor, guard, flags):
    world = reverted(pool, **guard)
    world.run(flags.format(successor), seconds=600)
    assert world.permitted == [f"{pool}-1"]


@GUARDED_SUCCESSORS
def test_name_lifts_nothing_for_a_successor_that_is_up_to_date(pool, successor, guard):
    world = stalled(pool, **guard)
    assert world.run(f"-p repairMachines={successor}", seconds=600).exit != 0
    assert world.permitted == [f"{pool}-1"]


@pytest.mark.parametrize(
    ("pool", "names", "guard"),
    [
        pytest.param("a", "a-2", ONLY_A_HOOK, id="a-a-2-hook"),
        pytest.param("a", "a-3", {}, id="a-a-3-check"),
        pytest.param("a", "a-2 a-3", ONLY_A_HOOK, id="a-a-2 a-3-hook"),
        pytest.param("cp", "cp-2 cp-4", {}, id="cp-cp-2 cp-4-check"),
        pytest.param("a", "a-2", {}, id="a-a-2-check", marks=pytest.mark.deep),
        pytest.param("a", "a-3", ONLY_A_HOOK, id="a-a-3-hook", marks=pytest.mark.deep),
        pytest.param("a", "a-2 a-3", {}, id="a-a-2 a-3-check", marks=pytest.mark.deep),
        pytest.param("cp", "cp-2 cp-4", ONLY_A_HOOK, id="cp-cp-2 cp-4-hook", marks=pytest.mark.deep),
    ],
)
def test_nothing_goes_while_the_controller_would_pick_a_healthy_machine(pool, names, guard):
    world = stalled(pool, **guard)
    correct(world, pool)
    world.run(*(f"-p repairMachines={name}" for name in names.split()), seconds=600)
    assert world.permitted == [f"{pool}-1"]


@pytest.mark.parametrize("marked", [(), ("a-3",), ("a-3", "a-4")], ids=["neither", "the other", "both"])
def test_successor_stays_while_the_controller_could_pick_another_of_its_machine_set(marked):
    world = Outage({"a": 2})
    world.cluster.check(lambda: len(world.removed) != 2)
    world.git.commit("a")
    world.run(seconds=600)
    correct(world, "a")
    world.mark(*marked)
    world.run("-p repairMachines=a-4", seconds=600)
    assert world.permitted == ["a-1", "a-2"]


@GUARDS
def test_deferred_hook_or_check_holds_the_next_machine_if_it_fails_again(guard):
    world = stalled("cp", **guard)
    world.git.commit("cp", bad=("cp", NO_STORAGE))
    world.mark("cp-4")
    assert world.run("-p repairMachines=cp-4", seconds=900).exit != 0
    assert world.permitted == ["cp-1", "cp-4"]


@pytest.mark.parametrize(
    ("fault", "budget", "other"),
    [
        (faults.not_ready, 2, "b-1"),
        (extra_faults.pressure, 2, "b-1"),
        (extra_faults.pressure, 1, "cp-2"),
        pytest.param(faults.not_ready, 1, "b-1", marks=pytest.mark.deep),
        pytest.param(faults.not_ready, 1, "cp-2", marks=pytest.mark.deep),
        pytest.param(faults.not_ready, 2, "cp-2", marks=pytest.mark.deep),
        pytest.param(extra_faults.pressure, 1, "b-1", marks=pytest.mark.deep),
        pytest.param(extra_faults.pressure, 2, "cp-2", marks=pytest.mark.deep),
    ],
)
def test_retry_needs_every_other_machine_whatever_the_budget(other, budget, fault):
    world = reverted(workers={"a": 2, "b": 1}, budget=budget)
    world.fail(other, fault=fault, seconds=30)
    world.run("-p repairMachines=a-3", seconds=400)
    assert world.permitted == ["a-1"]


@pytest.mark.parametrize("silent", [pytest.param("a-2", marks=pytest.mark.deep), "cp-2"])
def test_retry_waits_for_the_heartbeat_of_every_other_node(silent):
    world = reverted(connected=True)
    world.mute(silent, until=800)
    run = world.run("-p repairMachines=a-3")
    assert run.exit == 0
    assert says(run.logged("heartbeat"), silent) is True
    assert world.removed_at("a-3") > 800


def test_retry_waits_for_the_preconditions(monkeypatch):
    world, workload = reverted(), serve(World(["a-2", "a-3"]), monkeypatch)
    workload.claim("data", {"local": {}} | on("a-3"))
    world.install(preconditions="localVolumes")
    world.cluster.at(800, lambda: workload.remove(CLAIMS, "data"))
    run = world.run("-p repairMachines=a-3")
    assert run.exit == 0
    assert says(run.logged("local-volume"), "a-3") is True
    assert world.removed_at("a-3") > 800


def test_successor_stays_if_its_own_before_hook_fails():
    world = reverted(hooks=True)
    world.cluster.hook_succeeds = lambda call: call.phase != BEFORE
    world.run("-p repairMachines=a-3").refused("hook")
    assert (world.permitted, world.cluster.order[-1]) == (["a-1"], (BEFORE, "a-3"))


@GUARDS
def test_retry_waits_for_the_soak_time_and_its_successor_soaks_again(guard):
    world = reverted(soak=900, **guard)
    available = world.cluster.available_at("a-3")
    world.run("-p repairMachines=a-3").succeeded()
    assert world.removed_at("a-3") >= available + 900
    assert world.cluster.seconds >= world.cluster.available_at("a-4") + 900


def test_retry_waits_for_a_window():
    world = reverted()
    world.install(windows=CLOSED_WINDOW)
    run = world.run("-p repairMachines=a-3", seconds=600)
    assert world.permitted == ["a-1"]
    assert run.logged("window")


def test_retry_waits_for_an_approval():
    world = reverted()
    world.install(canary=json.dumps({"": {"beforeWorkers": True}}))
    world.cluster.at(800, lambda: world.terminal.run("capi-rollout approve --cluster homelab"))
    world.run("-p repairMachines=a-3").succeeded()
    assert world.removed_at("a-3") > 800


def test_control_plane_successor_stays_while_another_etcd_member_is_down():
    world = reverted("cp")
    world.fail("cp-2", fault=etcd_faults.stop_etcd, seconds=60)
    run = world.run("-p repairMachines=cp-4", seconds=600)
    assert world.permitted == ["cp-1"]
    assert "[quorum]" in run.log


def test_two_retries_go_one_after_the_other_with_a_budget_of_two():
    pools = {"a": 1, "b": 1}
    world = Outage(pools, budget=2)
    world.cluster.check(lambda: len(world.removed) not in (2, 3))
    world.git.commit(*pools)
    world.run(seconds=300)
    successors = [each["successor"] for each in world.cluster.records]
    assert len(successors) == 2
    for pool in pools:
        world.git.revert(pool)
    world.cluster.advance(30)
    world.run(*(f"-p repairMachines={name}" for name in successors)).succeeded()
    assert sorted(world.removed[2:]) == sorted(successors)
    assert all(sum(map(each.before.shortfall, pools)) == 0 for each in world.history.departures[-2:])


def test_retry_goes_before_the_control_plane():
    world = reverted(**ONLY_A_HOOK)  # the hook fails the first run, so nobody stops it
    correct(world, "cp")
    world.run("-p repairMachines=a-3").succeeded()
    assert world.removed == ["a-1", "a-3", "cp-1", "cp-2", "cp-3"]


def test_retry_after_a_stop_leaves_the_control_plane_to_the_next_submit():
    world = reverted()
    correct(world, "cp")
    world.run("-p repairMachines=a-3").refused("stopped")
    assert world.removed == ["a-1", "a-3"]
    world.run().succeeded()
    assert world.removed[2:] == ["cp-1", "cp-2", "cp-3"]


def test_successor_stays_while_a_pending_upgrade_keeps_cluster_api_from_creating_workers():
    world = reverted()
    world.cluster.change_pool_spec("cp", version=NEW)
    world.run("-p repairMachines=a-3", seconds=600).refused("retry")
    assert world.permitted == ["a-1"]


@pytest.mark.parametrize(("pool", "successor"), [("a", "a-3"), pytest.param("cp", "cp-4", marks=pytest.mark.deep)])
def test_hooks_of_both_machines_run_with_the_new_successor_and_what_was_first_recorded(pool, successor):
    world = reverted(pool, hooks=True)
    world.run(f"-p repairMachines={successor}").succeeded()
    newest = world.cluster.machines()[-1].name
    assert sorted(cleanups(world)) == [(name, newest, f"disk of {name}") for name in (f"{pool}-1", successor)]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    "event",
    ["hook", "removal", *(pytest.param(event, marks=pytest.mark.deep) for event in ("decision", "grant", "ready"))],
)
def test_retry_survives_a_killed_pod(event):
    world = reverted(hooks=True)
    world.on(event, world.cluster.end_pod, Killed)
    world.run("-p repairMachines=a-3").succeeded()
    assert (world.removed, len(world.history.pod_gaps)) == (["a-1", "a-3"], 1)
    assert {each[:2] for each in cleanups(world)} == {("a-1", "a-4"), ("a-3", "a-4")}


def test_name_ends_with_its_run():
    world = reverted()
    world.install(windows=CLOSED_WINDOW)
    world.run("-p repairMachines=a-3", seconds=60)
    world.install(windows="")
    world.run(seconds=600)
    assert world.permitted == ["a-1"]


def test_second_bad_successor_needs_its_own_name_and_keeps_all_pending_hooks():
    world = stalled("cp", hooks=True)
    world.git.commit("cp", bad=("cp", NO_STORAGE))
    world.mark("cp-4")
    world.run("-p repairMachines=cp-4").refused("hook")
    world.git.revert("cp")
    world.git.revert("cp")
    world.run("-p repairMachines=cp-4").refused("retry")
    assert world.permitted == ["cp-1", "cp-4"]
    world.run("-p repairMachines=cp-5").succeeded()
    assert world.removed == ["cp-1", "cp-4", "cp-5"]
    assert sorted(cleanups(world)) == [(name, "cp-6", f"disk of {name}") for name in world.removed]


@GUARDS
def test_machine_that_was_updated_in_place_is_updated_again_only_by_name(guard):
    world = reverted("cp", provider="talos-community", in_place=True, **guard)
    world.run(seconds=600)
    assert world.permitted == ["cp-1"]
    world.run("-p repairMachines=cp-1").succeeded()
    assert [(each.machines, each.in_place) for each in world.history.departures] == [(("cp-1",), True)] * 2


def test_successor_that_was_taken_down_still_waits_for_a_window():
    world = stalled()
    correct(world, "a")
    world.install(windows=CLOSED_WINDOW)
    world.fail("a-3")
    run = world.run("-p repairMachines=a-3", seconds=900)
    assert world.removed == ["a-1"]
    assert "[window]" in run.log
