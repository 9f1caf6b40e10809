"""A machine that may hold the last copy needs a name, however it came to hold it. No check guards these clusters."""

import json

import pytest

from guards.kube.errors import Unreachable
from guards.runner.session import LeaseSession
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.controllers import machine_status
from guards.simulator.records import Node
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.repair.outage import REPAIR_AFTER, Outage
from tests.support.rollouts.harness import pages
from tests.support.rollouts.lab import Lab
from tests.support.simulator import extra_faults

LEASE, RECORD, PROGRESS = "capi-rollout-homelab", "capi-rollout/last-copies", "capi-rollout/progress"


def recorded(cluster):
    return json.loads(cluster.find("Lease", LEASE).annotations[RECORD])


def one_is_down_and_one_only_seems_empty() -> Outage:
    world = Outage({"a": 2, "b": 0}, connected=True)
    cluster = world.cluster
    cluster.advance(100)
    world.add_unbootable("b", 1)
    cluster.renew_once("stray")
    world.git.commit("a")
    world.fail("a-1")
    return world


def one_of_two_is_replaced() -> Outage:
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-1", "a-2")
    world.mark("a-1")
    world.repair("a-1").refused("repair")
    assert world.removed == ["a-1"]
    return world


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    "flags", [["--acknowledge"], ["--repair"], ["--repair", "-p repairMachines=a-1"]], ids=" ".join
)
def test_no_later_run_removes_the_machine_that_was_not_named(flags):
    world = one_of_two_is_replaced()
    world.run(*flags).refused("repair")
    assert world.removed == ["a-1"]


def test_it_stays_if_a_later_run_cannot_reach_the_lease_as_it_begins(monkeypatch):
    world, begin = one_of_two_is_replaced(), LeaseSession.begin

    def begin_during_an_outage(session, first):
        faults.cut_management_api(world.cluster, 1)
        memory = begin(session, first)
        world.cluster.advance(2)
        return memory

    monkeypatch.setattr(LeaseSession, "begin", begin_during_an_outage)
    world.git.commit("cp")  # the control plane goes first, so preflight lets the run start
    world.run().refused("repair")
    assert "a-2" not in world.permitted


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("runs_since", [0, 1])
def test_it_stays_after_the_annotations_are_removed_that_messages_call_safe_to_remove(runs_since):
    world = one_of_two_is_replaced()
    for _ in range(runs_since):
        world.git.commit("cp")
        world.run().refused("repair")
    stored = world.cluster.find("Lease", LEASE)
    del stored.annotations[PROGRESS]
    stored.annotations.pop("capi-rollout/pace", None)
    world.cluster.touch(stored)
    world.run("--acknowledge").refused("repair")
    assert "a-2" not in world.permitted


def test_it_stays_if_its_pool_was_exempt_during_a_run():
    world = one_of_two_is_replaced()
    installed = world.cluster.installed
    world.install(exempt="workers/a")
    world.git.commit("cp")
    assert world.run("--acknowledge").exit == 0
    world.cluster.installed = installed
    world.run("--acknowledge").refused("repair")
    assert "a-2" not in world.permitted


def test_it_stays_after_a_restore_that_gives_it_a_new_uid():
    world = one_of_two_is_replaced()
    Lab.restore_with_new_uids(world.cluster)
    world.cluster.advance(900)
    world.run("--acknowledge").refused("repair")
    assert "a-2" not in world.permitted


@pytest.mark.poll_lag(10)
def test_it_stays_if_the_lease_lists_it_by_uid_and_only_in_the_progress():
    world = one_of_two_is_replaced()
    stored = world.cluster.find("Lease", LEASE)
    progress = json.loads(stored.annotations[PROGRESS])
    progress["memory"]["last_copies"] = [world.cluster.machine("a-2").uid]
    stored.annotations[PROGRESS] = json.dumps(progress)
    del stored.annotations[RECORD]
    world.cluster.touch(stored)
    world.git.commit("cp")
    world.run("--acknowledge").refused("repair")
    assert recorded(world.cluster) == ["a-2"]


@pytest.mark.poll_lag(10)
def test_it_stays_if_another_run_records_it_while_this_one_waits_for_the_lease():
    world = one_of_two_is_replaced()
    cluster = world.cluster
    recorded = dict(cluster.find("Lease", LEASE).annotations)

    def the_other_run_ends():
        cluster.find("Lease", LEASE).annotations.update(recorded)
        faults.edit_lease(cluster, LEASE, holderIdentity="")
        cluster.put_workflow("other", "other", "Failed")

    def the_other_run_begins():
        cluster.put_workflow("other", "other")
        for key in (RECORD, PROGRESS):
            del cluster.find("Lease", LEASE).annotations[key]
        faults.edit_lease(cluster, LEASE, holderIdentity="argo/other/other")
        cluster.after(40, the_other_run_ends)

    due = [the_other_run_begins]
    cluster.listeners.append(
        lambda event: event == "pod-started" and cluster.pod == "control-plane" and due and due.pop()()
    )
    world.git.commit("cp")
    world.run("--acknowledge").refused("repair")
    assert due == []
    assert "a-2" not in world.permitted


def flap(cluster, name, seconds):
    extra_faults.recover(cluster, name)
    cluster.after(seconds, lambda: cluster.machine(name) and faults.not_ready(cluster, name))


@pytest.mark.parametrize("seconds", [8, 240])
def test_it_stays_if_it_is_ready_only_briefly(seconds):
    world = one_of_two_is_replaced()
    world.git.commit("cp")
    world.on("removal", flap, world.cluster, "a-2", seconds, delay=10)
    world.run("--acknowledge")
    assert "a-2" not in world.permitted
    assert recorded(world.cluster) == ["a-2"]


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    ("begin", "end", "target"),
    [(faults.cut_workload_api, faults.restore_workload_api, ()), (faults.pause, faults.resume, ("Cluster", "homelab"))],
    ids=["unreachable", "paused"],
)
def test_it_stays_if_it_fails_again_while_cluster_api_cannot_see_it(begin, end, target):
    world = one_of_two_is_replaced()
    cluster = world.cluster
    flap(cluster, "a-2", 90)
    cluster.after(85, begin, cluster, *target)
    cluster.after(330, end, cluster, *target)
    cluster.advance(20)
    world.run("--acknowledge")
    assert "a-2" not in world.permitted
    assert recorded(cluster) == ["a-2"]


def test_it_stays_if_it_meets_a_required_condition_only_briefly(monkeypatch):
    status, plain = {"a-2": "False"}, machine_status.machine_conditions

    def with_storage(machine, *others):
        return plain(machine, *others) | {"StorageSettled": (status.get(machine.name, "True"), "Checked", "")}

    def report(value):
        status["a-2"] = value
        world.cluster.refresh_all()

    monkeypatch.setattr(machine_status, "machine_conditions", with_storage)
    world = Outage({"a": 3})
    world.install(requiredConditions="workers:StorageSettled")
    world.git.commit("a")
    world.fail("a-1")
    world.mark("a-1")
    world.repair("a-1")
    assert (world.removed, recorded(world.cluster)) == (["a-1"], ["a-2"])
    world.git.commit("cp")
    world.mark("a-2")
    world.on("removal", report, "True", delay=10)
    world.on("removal", report, "False", delay=30)
    world.run("--acknowledge")
    assert "a-2" not in world.permitted
    assert recorded(world.cluster) == ["a-2"]


def test_it_stays_if_it_dies_while_the_machine_controller_is_stalled():
    world = Outage({"a": 3}, connected=True)
    cluster = world.cluster
    world.git.commit("a")
    world.fail("a-1", "a-2")
    world.mark("a-1")
    world.repair("a-1")

    def stall():
        for each in cluster.machines():
            each.status_stale_until_second = cluster.seconds + 300
        cluster.after(301, cluster.refresh_all)

    extra_faults.recover(cluster, "a-2")
    cluster.after(60, stall)
    cluster.after(65, lambda: world.fail("a-2", fault=faults.cut_power, seconds=0))
    cluster.advance(20)
    world.run("--acknowledge")
    assert (world.permitted, recorded(cluster)) == (["a-1"], ["a-2"])


def test_operator_is_paged_if_the_five_minutes_keep_restarting():
    lab = WithAnOperator(workers={"a": 3})
    lab.commit("a")
    lab.break_node("a-2")
    lab.break_node("a-1")
    faults.annotate_machine(lab, "a-1", DELETE_MACHINE, "true")
    lab.run(repair="true", repairMachines="a-1")
    assert (lab.removed, recorded(lab)) == (["a-1"], ["a-2"])
    extra_faults.recover(lab, "a-2")
    for start in range(200, 2 * 3600, 300):
        lab.after(start, faults.cut_workload_api, lab)
        lab.after(start + 70, faults.restore_workload_api, lab)
    lab.advance(20)
    earlier = len(pages(lab))
    run = lab.run(3600, acknowledge="true")
    assert lab.removed == ["a-1"]
    assert any("the five minutes keep restarting" in each for each in pages(lab)[earlier:])
    assert "the five minutes keep restarting" in lab.explain(run)


def test_it_goes_by_name_once_its_flapping_host_is_switched_off():
    world = one_of_two_is_replaced()
    extra_faults.recover(world.cluster, "a-2")
    world.cluster.advance(100)
    world.fail("a-2", fault=faults.cut_power, seconds=700)
    run = world.take(next(each for each in world.explained() if "--replace a-2" in each.command))
    assert (run.exit, world.removed) == (0, ["a-1", "a-2"])


def test_explain_names_the_five_minutes_only_while_they_last():
    world = one_of_two_is_replaced()
    extra_faults.recover(world.cluster, "a-2")
    said = []
    world.cluster.after(120, lambda: said.append(world.terminal.run("capi-rollout explain --cluster homelab").text))
    world.cluster.advance(30)
    world.run("--acknowledge", seconds=120)
    assert "waiting for confirmation that a machine stays Ready" in said[0]
    assert "a-2 is back" in said[0]
    assert "soak" not in said[0]
    world.cluster.advance(3600)
    assert recorded(world.cluster) == ["a-2"]
    assert "a-2 is back" not in world.terminal.run("capi-rollout explain --cluster homelab").text


@pytest.mark.parametrize("seconds", [3, 240])
def test_it_is_not_scaled_away_while_it_is_briefly_ready(seconds):
    world = Outage({"a": 4}, strict=True)
    world.fail("a-1", "a-2")
    world.mark("a-1")
    world.cluster.change_pool_spec("a", replicas=3)
    world.repair("a-1")
    assert (world.removed, recorded(world.cluster)) == (["a-1"], ["a-2"])
    world.mark("a-2")
    world.cluster.change_pool_spec("a", replicas=2)
    world.git.commit("cp")
    world.on("removal", flap, world.cluster, "a-2", seconds, delay=10)
    world.run("--acknowledge")
    assert "a-2" not in world.permitted


@pytest.mark.poll_lag(10)
def test_it_stays_if_it_later_looks_empty():
    world = one_is_down_and_one_only_seems_empty()
    cluster = world.cluster
    world.repair("a-1")
    assert (world.removed, recorded(cluster)) == (["a-1"], ["b-1"])
    del cluster.leases["stray"]
    cluster.leases.pop("a-1", None)
    world.repair().refused("repair")
    assert "b-1" not in world.permitted
    assert (world.repair("b-1").exit, world.removed) == (0, ["a-1", "b-1"])


def test_it_stays_if_the_stray_node_turns_out_to_be_its_own_and_looks_as_if_it_was_never_ready():
    world = Outage({"a": 2, "b": 1}, connected=True, soak=60)
    cluster = world.cluster
    cluster.advance(100)
    world.git.commit("a", bad=("a", "no-node"))
    world.run(seconds=200)
    cluster.renew_once("a-3")
    world.git.revert("a")
    world.fail("b-1")
    world.repair(seconds=200)
    extra_faults.recover(cluster, "b-1")
    cluster.machine("a-3").node = Node(name="a-3", boot_id="x", status="Unknown", is_offline=True)
    machine_status.update_machine_status(cluster, cluster.machine("a-3"))
    cluster.advance(REPAIR_AFTER + 60)
    world.repair(seconds=300).refused("repair")
    assert world.permitted == ["a-1"]


def test_it_stays_although_preflight_refused_the_only_run_that_saw_both_down():
    world = Outage({"a": 3}, connected=True, copies=2, unchecked=True, rebuild=2)
    world.git.commit("a")
    world.fail("a-1", "a-2")
    assert world.run(seconds=300).sentence.startswith("refused:")
    faults.delete(world.cluster, "a-1")
    world.cluster.advance(900)
    world.run("--acknowledge", seconds=400)
    assert "a-2" not in world.permitted


@pytest.mark.poll_lag(10)
def test_remediation_does_not_delete_it():
    lab = Lab(workers={"a": 2, "b": 1}, remediator=True)
    lab.scale("b", 2)
    lab.advance(300)  # remediation touches only machines that are new
    lab.commit("a")
    extra_faults.break_down(lab, "b-2")
    lab.break_node("a-1")
    times = {"controlPlaneTimeout": "60m", "workersTimeout": "60m", "pollInterval": "60s"}
    lab.run(repair="true", repairMachines="a-1", **times)
    assert (lab.removed, recorded(lab)) == (["a-1"], ["b-2"])
    run = lab.run(
        3 * 3600,
        until=lambda: lab.api_deleted_uids,
        acknowledge="true",
        maxRemediations="2",
        remediate="reboot-delete",
        **times,
    )
    assert not lab.api_deleted_uids
    assert "b-2 may hold the last copy" in run.logged("R-data")


def test_the_named_machine_gets_no_permit_until_the_other_is_recorded():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-1", "a-2")
    world.mark("a-1")
    until = world.cluster.seconds + 480

    def around_write(body, send):
        if world.cluster.seconds < until and "a-2" in (body["metadata"].get("annotations") or {}).get(RECORD, ""):
            raise Unreachable("etcdserver: request timed out")
        return send()

    world.cluster.around_write = around_write
    world.repair("a-1").refused("repair")
    assert world.removed == ["a-1"]
    assert world.removed_at("a-1") > until


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("way", ["named", "recovered"])
def test_the_record_is_removed_when_no_machine_is_left_in_it(way):
    world = one_of_two_is_replaced()
    assert recorded(world.cluster) == ["a-2"]
    if way == "recovered":
        extra_faults.recover(world.cluster, "a-2")
        world.cluster.advance(60)
    assert (world.repair("a-2") if way == "named" else world.run("--acknowledge")).exit == 0
    assert RECORD not in world.cluster.find("Lease", LEASE).annotations


def test_explain_labels_every_run_that_would_remove_it_as_a_loss_of_data():
    runs = [each for each in one_of_two_is_replaced().remedies() if " submit " in each.text]
    assert {(each.loss, "--replace a-2 --data-exists-elsewhere" in each.text) for each in runs} == {("data", True)}


def test_it_goes_once_it_is_named():
    world = one_of_two_is_replaced()
    assert world.repair("a-2").exit == 0
    assert world.removed == ["a-1", "a-2"]


def test_it_needs_no_name_once_it_has_been_ready_for_five_minutes():
    world = one_of_two_is_replaced()
    extra_faults.recover(world.cluster, "a-2")
    back = world.cluster.seconds
    world.cluster.advance(60)
    world.run("--acknowledge").succeeded()
    assert sorted(world.removed) == ["a-1", "a-2", "a-3"]
    assert world.removed_at("a-2") >= back + 300


def test_scale_down_of_another_pool_during_the_repair_run_makes_the_machine_need_a_name():
    world = Outage({"a": 2, "b": 2})
    world.git.commit("a")
    world.fail("a-1", seconds=60)
    world.cluster.after(120, world.cluster.change_pool_spec, "b", replicas=1)
    world.repair().refused("repair")
    assert "a-1" not in world.permitted


@pytest.mark.parametrize("fault", [extra_faults.pressure, faults.break_infrastructure])
def test_worker_whose_node_has_served_is_not_empty_although_its_machine_was_never_available(fault):
    world = Outage({"a": 2, "b": 0})
    cluster = world.cluster
    cluster.advance(100)
    cluster.schedule_when(lambda: (machine := cluster.machine("b-1")) and machine.node, lambda: fault(cluster, "b-1"))
    cluster.scale("b", 1)
    cluster.advance(3600)
    world.git.commit("b")
    world.fail("a-1", "b-1", seconds=60)
    world.repair().refused("repair")
    assert world.permitted == []


def test_empty_workers_of_two_pools_go_one_after_the_other():
    world = Outage({"a": 0, "b": 0})
    world.add_unbootable("a", 1)
    world.add_unbootable("b", 1)
    run = world.repair()
    assert (run.exit, world.removed) == (0, ["a-1", "b-1"])
    assert run.log.index("b-1 is held: waiting for a-2") < run.log.index("granted: MachineSet b-")


@pytest.mark.parametrize(
    ("flag", "delay", "soak"),
    [
        pytest.param("--repair", 5, 0, id="--repair-while the successor boots"),
        pytest.param("--acknowledge", 60, 1800, id="--acknowledge-during the soak"),
        pytest.param("--acknowledge", 5, 0, id="--acknowledge-while the successor boots", marks=pytest.mark.deep),
        pytest.param("--repair", 60, 1800, id="--repair-during the soak", marks=pytest.mark.deep),
    ],
)
def test_machine_that_fails_before_a_repair_is_complete_needs_a_name(delay, soak, flag):
    world = Outage({"a": 3}, soak=soak)
    world.git.commit("a")
    world.fail("a-1")
    world.on("removal", faults.not_ready, world.cluster, "a-2", delay=delay)
    assert world.repair().exit == 3
    world.cluster.advance(900)
    world.run(flag).refused("repair")
    assert world.removed == ["a-1"]


def test_machine_that_missed_a_wipe_still_needs_a_name_after_it_is_turned_off():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.on("removal", faults.not_ready, world.cluster, "a-2", delay=5)
    assert world.run().exit == 3
    world.cluster.advance(1800)
    faults.cut_power(world.cluster, "a-2")
    world.cluster.advance(900)
    world.mark("a-2")
    world.repair().refused("repair")
    assert world.removed == ["a-1"]


def test_worker_that_only_seems_empty_makes_another_down_machine_need_a_name():
    world = one_is_down_and_one_only_seems_empty()
    world.repair("b-1").refused("repair")
    assert "a-1" not in world.permitted


def test_refusal_reports_a_mistyped_name():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-1", "a-2")
    run = world.repair("a-11")
    run.refused("repair")
    assert "a-11" in run.sentence


def test_status_shows_no_command_that_can_lose_data_without_its_condition():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-1", "a-2", seconds=3600)
    screen = world.terminal.run("capi-rollout status --cluster homelab").text
    assert "capi-rollout explain" in screen
    assert "--data-exists-elsewhere" not in screen


def test_explain_advises_no_mark_that_would_get_the_repair_run_refused():
    world = Outage({"a": 8}, strict=True)
    world.lose_hosts("a-5", "a-6", "a-7")
    world.mark("a-5")
    world.cluster.change_pool_spec("a", replicas=7)
    world.cluster.advance(60)
    assert world.run().exit == 3
    harmless = [each.text for each in world.remedies() if each.loss == "nothing"]
    assert harmless
    assert not any("delete-machine" in text for text in harmless)


def test_explain_offers_to_scale_away_the_last_lost_host_as_soon_as_the_others_are_gone():
    world = Outage({"a": 4}, strict=True, soak=10, repair_after=30)
    for name in ("a-3", "a-4"):
        faults.cut_power(world.cluster, name)
    world.cluster.advance(120)
    world.mark("a-3")
    world.cluster.change_pool_spec("a", replicas=3)
    assert world.repair("a-3").exit == 0
    assert any("--replace a-4 --data-exists-elsewhere" in each.text for each in world.remedies())


def test_silent_worker_that_ties_with_available_ones_is_marked_before_it_is_scaled_away():
    world = Outage({"a": 3}, strict=True, soak=10)
    world.fail("a-1", fault=faults.cut_power)
    world.cluster.change_pool_spec("a", replicas=2)
    run = world.repair("a-1")
    run.refused("delete-machine")
    assert "annotate machines.cluster.x-k8s.io a-1 cluster.x-k8s.io/delete-machine=true" in run.sentence
    world.mark("a-1")
    assert (world.repair("a-1").exit, world.removed) == (0, ["a-1"])


def delete_by_hand(world: Outage, name: str) -> None:
    """Delete a Machine while no run is active, and let its successor become Ready."""
    world.recorder.deleted_by_hand.add(name)
    faults.delete(world.cluster, name)
    world.cluster.advance(1800)


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    ("has_rolled_out", "other", "flag"),
    [
        pytest.param(False, "b-1", "--acknowledge", id="first rollout-b-1---acknowledge"),
        pytest.param(True, "a-1", "--acknowledge", id="later rollout-a-1---acknowledge"),
        pytest.param(True, "b-1", "--repair", id="later rollout-b-1---repair"),
        pytest.param(False, "a-1", "--acknowledge", id="first rollout-a-1---acknowledge", marks=pytest.mark.deep),
        pytest.param(False, "a-1", "--repair", id="first rollout-a-1---repair", marks=pytest.mark.deep),
        pytest.param(False, "b-1", "--repair", id="first rollout-b-1---repair", marks=pytest.mark.deep),
        pytest.param(True, "a-1", "--repair", id="later rollout-a-1---repair", marks=pytest.mark.deep),
        pytest.param(True, "b-1", "--acknowledge", id="later rollout-b-1---acknowledge", marks=pytest.mark.deep),
    ],
)
def test_it_needs_a_name_if_another_was_deleted_by_hand_while_it_was_down(has_rolled_out, other, flag):
    world = Outage({"a": 3, "b": 2})
    if has_rolled_out:
        world.git.commit("cp")
        world.run().succeeded()
    world.cluster.advance(3600)
    world.fail("a-2")
    delete_by_hand(world, other)
    world.git.commit("a")
    refused = world.run(flag)
    refused.refused("repair")
    assert "a-2" not in {*world.permitted, *world.removed}

    world.take(next(each for each in world.explained() if "a-2" in each.machines))
    assert "a-2" in world.removed


def test_machine_that_fails_long_after_a_deletion_by_hand_needs_no_name():
    world = Outage({"a": 3, "b": 2})
    world.cluster.advance(3600)
    delete_by_hand(world, "b-1")
    world.fail("a-2")
    world.git.commit("a")
    world.run().succeeded()


@pytest.mark.poll_lag(10)
def test_machine_that_was_down_at_a_scale_up_needs_no_name_if_the_roster_shows_that_none_has_left():
    world = Outage({"a": 3, "b": 2})
    world.git.commit("cp")
    world.run().succeeded()
    world.fail("a-2")
    world.cluster.scale("b", 3)
    world.cluster.advance(1800)
    world.git.commit("a")
    world.run().succeeded()


def fail_a2_after_deleting_b1_by_hand(world):
    known = {machine.name for machine in world.cluster.machines()}
    world.recorder.deleted_by_hand.add("b-1")
    faults.delete(world.cluster, "b-1")
    while {machine.name for machine in world.cluster.machines()} <= known:
        world.cluster.advance(5)
    world.fail("a-2")
    world.cluster.advance(1800)
    world.git.commit("a")


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    ("has_rolled_out", "flag"),
    [
        pytest.param(False, "--repair", id="first rollout---repair"),
        pytest.param(True, "--acknowledge", id="later rollout---acknowledge"),
        pytest.param(False, "--acknowledge", id="first rollout---acknowledge", marks=pytest.mark.deep),
        pytest.param(True, "--repair", id="later rollout---repair", marks=pytest.mark.deep),
    ],
)
def test_it_needs_a_name_if_it_failed_while_the_successor_of_a_deletion_by_hand_was_starting(has_rolled_out, flag):
    world = Outage({"a": 3, "b": 2})
    if has_rolled_out:
        world.git.commit("cp")
        world.run().succeeded()
    world.cluster.advance(3600)
    fail_a2_after_deleting_b1_by_hand(world)
    refused = world.run(flag)
    assert "a-2" not in world.permitted
    refused.refused("repair")

    world.take(next(each for each in world.explained() if "a-2" in each.machines))
    assert "a-2" in world.removed


@pytest.mark.parametrize("flag", ["--acknowledge", "--repair"])
def test_it_needs_a_name_if_it_failed_while_the_successor_of_a_deletion_by_hand_is_still_not_ready(flag):
    world = Outage({"a": 3, "b": 2})
    world.cluster.advance(3600)
    world.cluster.plan("b-3", boot=10 * 3600)
    fail_a2_after_deleting_b1_by_hand(world)
    world.run(flag)
    assert "a-2" not in world.permitted
