"""An outdated replacement machine that has never been Ready may be removed although health checks fail.

No other machine may.
"""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import etcd_faults, faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, IN_PLACE, LONG_SOAK, REPAIR, Lab, in_place
from tests.support.simulator import extra_faults

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])


def bad_commit(pool: str, stage: str = "ready") -> Lab:
    """Return a simulated cluster whose first replacement machine hangs at this startup stage, and whose health check
    fails after any removal.
    """
    lab = Lab(pool)
    lab.plan(f"{pool}-4", **{stage: NEVER})
    lab.check_fails_after_a_removal()
    return lab


def stuck(pool: str, stage: str = "ready") -> Lab:
    """Return a simulated cluster with a stuck first replacement and a failing health check, after a run saw it get
    stuck and was stopped.
    """
    lab = bad_commit(pool, stage)
    lab.run(120)
    lab.stop_run()
    assert lab.only_record["successor"] == f"{pool}-4"
    return lab


def revert_and_run(lab: Lab, pool: str, seconds: float = 100, **parameters):
    lab.revert(pool)
    lab.advance(3)
    return lab.rerun(seconds, **parameters)


@pytest.mark.parametrize(("pool", "stage"), [("cp", "ready"), ("w", "ready"), ("w", "boot"), ("w", "provision")])
def test_reverting_a_bad_commit_during_a_run_removes_the_new_machine_that_never_became_ready(pool, stage):
    lab = bad_commit(pool, stage)
    lab.on_removal(f"{pool}-1", lab.after, 40, lab.revert, pool)
    lab.run(250, until=lambda: len(lab.removed) > 1, repairAfter="1h")
    assert lab.permitted == lab.removed == [f"{pool}-1", f"{pool}-4"]


@both_pools
def test_run_after_a_revert_replaces_the_stuck_machine_without_opening_a_second_replacement_record(pool):
    lab = stuck(pool)
    lab.check(lambda: lab.converged)
    revert_and_run(lab, pool, 600, repairAfter="1h").succeeded()
    assert (lab.removed, lab.most_records, lab.records) == ([f"{pool}-1", f"{pool}-4"], 1, [])


@pytest.mark.parametrize(
    ("pool", "hold"),
    [
        ("cp", {"windows": CLOSED_WINDOW}),
        pytest.param("w", {"windows": CLOSED_WINDOW}, marks=pytest.mark.deep),
        ("w", APPROVAL),
        ("w", LONG_SOAK),
    ],
    ids=["cp-window", "w-window", "w-approval", "w-soak"],
)
def test_new_machine_that_was_never_ready_is_removed_without_waiting_for_window_approval_or_soak(pool, hold):
    lab = stuck(pool)
    revert_and_run(lab, pool, until=lambda: len(lab.removed) > 1, repairAfter="1h", **hold)
    assert lab.removed == [f"{pool}-1", f"{pool}-4"]


@both_pools
def test_new_machine_that_never_became_ready_gets_the_next_permit_once_the_bad_commit_is_fixed(pool):
    lab = stuck(pool)
    lab.commit(pool)
    if pool == "cp":
        faults.annotate_machine(lab, "cp-4", DELETE_MACHINE)
    lab.advance(3)
    lab.rerun(200)
    assert (lab.permitted, lab.only_record["successor"]) == ([f"{pool}-1", f"{pool}-4"], f"{pool}-5")


@both_pools
def test_new_machine_that_was_never_ready_is_not_removed_while_it_matches_the_current_spec(pool):
    lab = bad_commit(pool)
    lab.run(300)
    assert lab.permitted == [f"{pool}-1"]


def test_new_machine_that_was_never_ready_is_not_removed_while_another_etcd_member_is_down():
    lab = stuck("cp")
    etcd_faults.stop_etcd(lab, "cp-3")
    revert_and_run(lab, "cp")
    assert lab.permitted == ["cp-1"]


def test_permit_to_remove_a_new_machine_that_was_never_ready_is_revoked_when_it_becomes_ready():
    lab = stuck("cp")
    lab.stall("cp")
    lab.schedule_when(lambda: len(lab.grants) > 1, lambda: lab.after(10, extra_faults.recover, lab, "cp-4"))
    revert_and_run(lab, "cp")
    assert (lab.permitted, lab.unrevoked) == (["cp-1", "cp-4"], [])
    assert lab.grants[1].ended < lab.grants[1].at + 15


@both_pools
@pytest.mark.parametrize("fails_later", [False, True], ids=["still Ready", "NotReady again"])
def test_failing_health_check_blocks_reverting_a_new_machine_once_that_machine_has_been_ready(pool, fails_later):
    lab = Lab(pool)
    lab.check_fails_after_a_removal(skip_for_repair=True)
    if fails_later:
        lab.on_ready(f"{pool}-4", faults.not_ready, lab, f"{pool}-4", delay=3)
    lab.on_ready(f"{pool}-4", lab.lose_pod, delay=20)
    lab.run()
    lab.stop_run()
    revert_and_run(lab, pool, REPAIR + 60)
    assert lab.permitted == [f"{pool}-1"]


@pytest.mark.parametrize(
    ("seen", "pool"),
    [
        ("NotReady", "cp"),
        ("without a Node", "w"),
        ("not at all", "cp"),
        pytest.param("NotReady", "w", marks=pytest.mark.deep),
        pytest.param("without a Node", "cp", marks=pytest.mark.deep),
        pytest.param("not at all", "w", marks=pytest.mark.deep),
    ],
)
def test_failing_check_blocks_removing_a_new_machine_after_a_revert_if_the_machine_was_once_ready(pool, seen):
    lab, name = Lab(pool), f"{pool}-4"
    lab.check_fails_after_a_removal()
    lab.plan(name, boot=40, ready=60)
    moments = {
        "NotReady": lambda: (machine := lab.machine(name)) and machine.node,
        "without a Node": lambda: lab.machine(name),
        "not at all": lambda: lab.removed,
    }
    lab.run(until=moments[seen])
    lab.stop_run()
    lab.advance(200)
    assert lab.is_ready(name)
    faults.not_ready(lab, name)
    revert_and_run(lab, pool, REPAIR + 60)
    assert lab.permitted == [f"{pool}-1"]


def test_failing_health_check_protects_a_new_machine_that_was_ready_only_during_a_workload_api_outage():
    """Check that a replacement that was Ready only during a workload API outage waits for the failing check.

    Cluster API keeps the last Node conditions for five minutes, so they show no transition.
    """
    lab = bad_commit("w")
    lab.at(100, lambda: faults.cut_workload_api(lab))
    lab.at(110, lambda: extra_faults.recover(lab, "w-4"))
    lab.at(280, lambda: faults.not_ready(lab, "w-4"))
    lab.at(290, lambda: faults.restore_workload_api(lab))
    lab.run(320, workersTimeout="20m")
    lab.stop_run()
    revert_and_run(lab, "w")
    assert lab.permitted == ["w-1"]


@both_pools
def test_failing_health_check_blocks_removing_a_new_machine_whose_node_has_been_ready(pool):
    """Check that a replacement whose Node has been Ready waits for the failing check, although its Machine has never
    been Ready.
    """
    lab, name = Lab(pool), f"{pool}-4"
    lab.check_fails_after_a_removal()
    lab.schedule_when(lambda: (machine := lab.machine(name)) and machine.node, lambda: extra_faults.pressure(lab, name))
    lab.run(120)
    lab.stop_run()
    assert lab.machine(name).is_serving is True
    assert lab.is_ready(name) is False
    revert_and_run(lab, pool)
    assert lab.permitted == [f"{pool}-1"]


@both_pools
def test_failing_health_check_blocks_removing_a_stuck_new_machine_if_no_record_shows_it_was_never_ready(pool):
    lab = stuck(pool)
    lab.drop_status()
    revert_and_run(lab, pool)
    assert lab.permitted == [f"{pool}-1"]


def test_machine_added_by_a_scale_up_is_not_removed_while_a_check_fails_even_if_it_was_never_ready():
    lab = Lab()
    lab.check(lambda: False)
    lab.plan("w-4", ready=NEVER)
    lab.scale("w", 4)
    lab.run(60)
    lab.commit("w")
    lab.rerun(REPAIR + 60)
    assert lab.grants == []


def test_failing_health_check_blocks_reverting_an_in_place_update_that_broke_a_machine():
    lab = in_place()
    lab.broken_machine_names.add("cp-1")
    lab.check(lambda: not lab.grants or lab.seconds < lab.grants[0].at + 5)
    lab.run(150, **IN_PLACE)
    lab.stop_run()
    assert lab.only_record["inPlace"] is True
    assert lab.is_ready("cp-1") is False
    revert_and_run(lab, "cp", REPAIR + 100, **IN_PLACE)
    assert len(lab.grants) == 1


@pytest.mark.thorough
@both_pools
def test_new_machine_that_breaks_during_its_soak_is_removed_after_a_revert_without_finishing_the_soak(pool):
    lab = Lab(pool)
    lab.replace_first(f"{pool}-4", **LONG_SOAK)
    lab.stop_run()
    lab.break_node(f"{pool}-4")
    revert_and_run(lab, pool, **LONG_SOAK)
    assert (lab.removed, lab.most_records) == ([f"{pool}-1", f"{pool}-4"], 1)
