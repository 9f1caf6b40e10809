"""`--replace` does all that a retry or a repair by name does, and chooses between a permit and a go-ahead by itself."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import etcd_faults, faults
from tests.rollouts.repair.outage import CLOSED_WINDOW, Outage, printed_by
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.retry.stalled import GUARDED_SUCCESSORS, GUARDS, correct, reverted, stalled
from tests.support.hooks.argo import AFTER
from tests.support.messages import says
from tests.support.probes.served import TALOS, Probing
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import Lab
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def replace(world, name, *, word=True, seconds=1800):
    return world.run(f"--replace {name}", "--data-exists-elsewhere" * word, seconds=seconds)


def go_aheads(world):
    revisions = world.cluster.admission.permit_revisions
    return {each["name"] for revision in revisions for each in (revision.status or {}).get("goAheads") or ()}


def is_up_to_date(world, name):
    machine = world.cluster.machine(name)
    return machine.template == machine.pool.template


# A successor that does not work


@GUARDED_SUCCESSORS
def test_outdated_successor_goes_by_a_permit_and_the_next_gets_the_reverted_spec(pool, successor, guard):
    world = reverted(pool, **guard)
    assert replace(world, successor).exit == 0
    assert (world.removed, go_aheads(world), world.cluster.records) == ([f"{pool}-1", successor], set(), [])
    if guard:
        assert {each.machine for each in world.cluster.called(AFTER) if each.ok} == set(world.removed)


@GUARDED_SUCCESSORS
def test_successor_that_fails_a_hook_or_a_check_stays_without_the_word(pool, successor, guard):
    world = reverted(pool, **guard)
    assert replace(world, successor, word=False, seconds=400).exit != 0
    assert world.permitted == [f"{pool}-1"]


@GUARDED_SUCCESSORS
def test_successor_that_is_up_to_date_goes_by_a_go_ahead_and_the_next_must_pass(pool, successor, guard):
    world = stalled(pool, **guard)
    assert replace(world, successor, seconds=900).exit != 0
    assert (world.removed, go_aheads(world)) == ([f"{pool}-1", successor], {successor})
    assert len(world.cluster.records) == 1


def test_corrected_spec_reaches_a_member_that_the_provider_would_not_take_next():
    world = stalled("cp")
    correct(world, "cp")
    assert replace(world, "cp-4").exit == 0
    assert (world.removed, go_aheads(world)) == (["cp-1", "cp-4"], {"cp-4"})


def test_corrected_spec_reaches_a_worker_that_is_taken_down_and_the_rollout_stays_stopped():
    world = stalled()
    correct(world, "a")
    world.fail("a-3")
    assert replace(world, "a-3").exit == 0
    assert (world.removed, go_aheads(world), is_up_to_date(world, "a-4")) == (["a-1", "a-3"], set(), True)


def test_successor_that_never_booted_needs_no_word():
    world = Outage({"a": 2})
    world.git.commit("a", bad=("a", "no-node"))
    world.run(seconds=900)
    correct(world, "a")
    assert replace(world, "a-3", word=False).exit == 0
    assert (world.removed, is_up_to_date(world, "a-4")) == (["a-1", "a-3"], True)


@pytest.mark.parametrize(("marked", "by_permit"), [((), False), (("a-4",), True), (("a-3", "a-4"), False)])
def test_worker_gets_a_permit_only_if_its_machine_set_can_pick_no_other(marked, by_permit):
    world = Outage({"a": 2}, deletion_order="Newest")
    world.cluster.check(lambda: len(world.removed) != 2)
    world.git.commit("a")
    world.run(seconds=600)
    correct(world, "a")
    world.mark(*marked)
    assert replace(world, "a-4").exit == 0
    assert (world.removed[2:], not go_aheads(world), is_up_to_date(world, "a-5")) == (["a-4"], by_permit, by_permit)


def test_permit_is_withdrawn_if_another_machine_is_marked_and_no_go_ahead_follows():
    world = Outage({"a": 3}, strict=True)
    world.nudges = False
    world.mark("a-3")
    world.cluster.change_pool_spec("a", replicas=2)
    world.cluster.advance(1810)
    world.on("grant", world.mark, "a-1")
    run = replace(world, "a-3", word=False)
    assert (run.exit, world.removed, go_aheads(world), world.cluster.unrevoked) == (3, [], set(), [])


@pytest.mark.parametrize("other", ["b-1", "cp-2"])
def test_successor_that_is_up_needs_every_other_machine_whatever_the_budget(other):
    world = reverted(workers={"a": 2, "b": 1}, budget=2)
    world.fail(other, seconds=30)
    replace(world, "a-3", seconds=400)
    assert world.permitted == ["a-1"]


def test_member_stays_while_the_etcd_of_another_is_down():
    world = reverted("cp")
    world.fail("cp-2", fault=etcd_faults.stop_etcd, seconds=60)
    replace(world, "cp-4", seconds=400)
    assert world.permitted == ["cp-1"]


def test_successor_goes_before_an_outdated_control_plane_and_outside_the_windows():
    world = reverted()
    correct(world, "cp")
    world.install(windows=CLOSED_WINDOW)
    assert replace(world, "a-3").exit == 0
    assert world.removed == ["a-1", "a-3"]


def test_successor_stays_while_an_upgrade_keeps_cluster_api_from_creating_workers():
    world = reverted()
    world.cluster.change_pool_spec("cp", version=NEW)
    replace(world, "a-3").refused("replace")
    assert world.permitted == ["a-1"]


def test_second_bad_successor_keeps_all_pending_hooks():
    world = stalled("cp", hooks=True)
    world.git.commit("cp", bad=("cp", NO_STORAGE))
    world.mark("cp-4")
    replace(world, "cp-4").refused("hook")
    correct(world, "cp")
    assert replace(world, "cp-5").exit == 0
    assert {each.machine for each in world.cluster.called(AFTER) if each.ok} == {"cp-1", "cp-4", "cp-5"}


@GUARDS
def test_member_that_was_updated_in_place_is_updated_again_and_not_deleted_afterwards(guard):
    world, name = reverted("cp", provider="talos-community", in_place=True, **guard), "cp-1"
    run = replace(world, name)
    assert (run.exit, says(run.sentence, name, "updated in place")) == (0, True)
    assert [(each.machines, each.in_place) for each in world.history.departures] == [((name,), True)] * 2


def test_two_successors_go_in_two_runs_although_the_check_needs_both():
    world = Outage({"a": 1, "b": 1}, budget=2)
    world.cluster.check(lambda: len(world.removed) not in (2, 3))
    world.git.commit("a", "b")
    world.run(seconds=300)
    correct(world, "a", "b")
    replace(world, "a-2", seconds=600)
    assert replace(world, "b-2").exit == 0
    assert world.removed[2:] == ["a-2", "b-2"]


# Several machines are down


@pytest.mark.parametrize("fault", [faults.not_ready, extra_faults.pressure])
def test_each_of_two_workers_that_are_down_goes_with_the_word_and_neither_without(fault):
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-2", "a-3", fault=fault)
    assert (replace(world, "a-2", word=False).exit, world.permitted) == (3, [])
    for name in ("a-2", "a-3"):
        assert replace(world, name).exit == 0
    assert world.removed == ["a-2", "a-3"]


def test_outdated_worker_that_is_down_gets_the_new_spec_only_if_it_is_marked():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-2", "a-3", fault=faults.cut_power)
    world.mark("a-3")
    for name in ("a-3", "a-2"):
        assert replace(world, name).exit == 0
    assert (world.removed, go_aheads(world)) == (["a-3", "a-2"], {"a-2"})
    assert [is_up_to_date(world, name) for name in ("a-4", "a-5")] == [True, False]


@pytest.mark.parametrize("flaw", ["no-node", "never-ready"])
def test_worker_of_a_pool_that_never_booted_gets_the_corrected_spec_beside_the_others(flaw):
    world = Outage({"a": 1, "b": 0})
    world.add_unbootable("b", 2, flaw)
    world.mark("b-2")
    assert (replace(world, "b-2").exit, world.removed, is_up_to_date(world, "b-3")) == (0, ["b-2"], True)


def test_member_that_never_booted_gets_a_go_ahead_because_its_provider_would_not_remove_it():
    world = Outage({"a": 1})
    world.git.commit("cp", bad=("cp", "no-node"))
    world.run(seconds=900)
    world.git.revert("cp")
    world.cluster.advance(30)
    assert (replace(world, "cp-4").exit, world.removed, go_aheads(world)) == (0, ["cp-1", "cp-4"], {"cp-4"})


@pytest.mark.parametrize("fault", [faults.not_ready, extra_faults.pressure])
def test_failing_hook_of_another_replacement_waits_for_the_worker_that_is_down(fault):
    world = reverted("cp", hooks=True)
    world.fail("a-1", fault=fault)
    replace(world, "a-1").refused("hook")
    assert (world.removed, world.cluster.is_ready("a-3")) == (["cp-1", "a-1"], True)
    assert replace(world, "cp-4").exit == 0


def test_member_and_worker_that_are_down_together_go_in_two_runs():
    world = Outage({"a": 2})
    world.git.commit("cp", "a")
    world.fail("a-1", "cp-1")
    for name in ("cp-1", "a-1"):
        assert replace(world, name).exit == 0
    assert world.removed == ["cp-1", "a-1"]


# A pending scale-down


def test_lost_hosts_are_scaled_away_one_by_one_after_the_printed_annotation():
    world, lost = Outage({"a": 5}, strict=True), ["a-4", "a-3"]
    world.lose_hosts(*lost)
    for replicas, name in zip((4, 3), lost, strict=True):
        world.cluster.change_pool_spec("a", replicas=replicas)
        [annotate] = {each.command for each in printed_by(replace(world, name)) if each.marked == (name,)}
        assert name not in world.permitted
        assert world.terminal.run(annotate).exit == 0
        run = replace(world, name)
        assert run.exit == 0
        assert says(run.sentence, name, "no successor") is True
    assert (world.removed, go_aheads(world)) == (lost, set())


def test_lost_host_is_scaled_away_during_an_upgrade_in_which_no_worker_is_created():
    world = Outage({"a": 3}, strict=True)
    for pool in ("cp", "a"):
        world.cluster.change_pool_spec(pool, version=NEW)
    world.lose_hosts("a-2")
    world.mark("a-2")
    world.cluster.change_pool_spec("a", replicas=2)
    assert (replace(world, "a-2").exit, world.removed, go_aheads(world)) == (0, ["a-2"], set())


def test_broken_member_is_scaled_away():
    world = Outage({"a": 1}, control_planes=4)
    world.fail("cp-4")
    world.mark("cp-4")
    world.cluster.change_pool_spec("cp", replicas=3)
    assert (replace(world, "cp-4").exit, world.removed, go_aheads(world)) == (0, ["cp-4"], set())


def test_scale_down_of_a_control_plane_takes_only_the_named_member():
    world = Outage({"a": 1}, control_planes=5)
    world.cluster.change_pool_spec("cp", replicas=3)
    assert (replace(world, "cp-3", word=False).exit, world.permitted) == (3, [])
    world.mark("cp-3")
    assert replace(world, "cp-3", word=False).exit == 0
    assert world.removed == ["cp-3"]


def test_scale_down_that_takes_two_workers_in_one_write_is_refused():
    world = Outage({"a": 4}, strict=True)
    world.mark("a-3")
    world.cluster.change_pool_spec("a", replicas=2)
    assert (replace(world, "a-3").exit, world.permitted) == (3, [])


def test_healthy_outdated_worker_keeps_its_spec_although_the_rollout_would_take_it_next():
    world = Outage({"a": 2})
    world.git.commit("a")
    world.mark("a-2")
    assert replace(world, "a-2", word=False).exit == 0
    assert (world.removed, go_aheads(world), is_up_to_date(world, "a-3")) == (["a-2"], {"a-2"}, False)


# Who has submitted the run


def with_outdated_worker_down(kind=Lab):
    lab = kind(workers={"w": 1})
    lab.commit("w")
    faults.not_ready(lab, "w-1")
    lab.advance(200)
    return lab


@pytest.mark.parametrize("is_attended", [False, True])
def test_outdated_worker_that_is_down_goes_by_a_permit_if_nobody_can_delete_it(is_attended):
    lab = with_outdated_worker_down()
    run = replace_machine(lab, "w-1") if is_attended else lab.run(replaceMachine="w-1")
    successor = lab.machine("w-2")
    assert (run.exit, lab.removed, successor.template == successor.pool.template) == (0, ["w-1"], not is_attended)


def test_run_whose_command_was_interrupted_does_not_turn_to_a_permit():
    lab = with_outdated_worker_down()
    attend(lab, "w-1").interrupt()
    lab.run(replaceMachine="w-1").refused("go-ahead")
    assert lab.grants == []


def test_run_without_a_command_prints_the_annotation_with_which_it_needs_none():
    lab = Lab("w")
    faults.cut_power(lab, "w-2")
    lab.advance(200)
    refused = lab.run(replaceMachine="w-2")
    assert (lab.grants, f"w-2 {DELETE_MACHINE}=" in refused.sentence) == ([], True)
    faults.annotate_machine(lab, "w-2", DELETE_MACHINE)
    assert (lab.run(replaceMachine="w-2").exit, lab.removed) == (0, ["w-2"])


@pytest.mark.parametrize(("missing", "removed"), [("w-1", ["w-1"]), ("w-2", [])])
def test_preconditions_of_a_permit_concern_the_new_template(missing, removed):
    lab = with_outdated_worker_down(Probing)
    lab.delete_template(missing, TALOS)
    run = lab.run(600, replaceMachine="w-1")
    assert (lab.removed, bool(run.logged("missing-template"))) == (removed, not removed)


def test_commit_before_the_permit_is_used_ends_the_run():
    lab = with_outdated_worker_down()
    lab.on_grant(lab.commit, "w")
    lab.stall("w")
    lab.run(replaceMachine="w-1", repairMachines="w-1").refused("replace")
    assert lab.removed == []
