"""When a machine counts as broken, and how replacing it (a repair) skips the pool order, but not the schedule."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import etcd_faults, faults
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, LONG_SOAK, REPAIR, SOAKING, Lab, canary
from tests.support.simulator import extra_faults

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])


def repairs(lab: Lab, **parameters) -> list[str]:
    """Return the unavailable machines that get a permit at once, which only broken machines do."""
    lab.run(20, until=lambda: lab.grants, **parameters)
    return [name for name in lab.permitted if not lab.machine(name).is_serving]


@both_pools
@pytest.mark.parametrize(("seconds", "broken"), [(560, False), (605, True)])
def test_machine_counts_as_broken_after_being_not_ready_for_ten_minutes_by_default(pool, seconds, broken):
    lab = Lab(pool)
    faults.not_ready(lab, f"{pool}-1")
    lab.advance(seconds)
    assert repairs(lab, repairAfter=None) == [f"{pool}-1"] * broken


def test_not_ready_worker_is_replaced_out_of_order_once_repair_after_elapses():
    lab = Lab("w")
    faults.not_ready(lab, "w-3")
    failed = lab.seconds
    lab.run(250, until=lambda: lab.grants)
    assert lab.permitted == ["w-3"]
    assert REPAIR <= lab.grants[0].at - failed <= REPAIR + 31


def test_machine_that_recovers_before_the_repair_timeout_is_not_replaced_ahead_of_the_others():
    lab = Lab("w")
    faults.not_ready(lab, "w-3")
    lab.after(REPAIR - 20, extra_faults.recover, lab, "w-3")
    lab.run(250, until=lambda: lab.grants)
    assert lab.permitted == ["w-1"]


@pytest.mark.parametrize("earlier", ["outage", "pressure"])
def test_newly_not_ready_machine_does_not_count_as_broken_even_if_it_had_an_earlier_problem(earlier):
    lab = Lab("w")
    if earlier == "outage":
        lab.break_node("w-3")
        extra_faults.recover(lab, "w-3")
    else:
        extra_faults.pressure(lab, "w-3")
        lab.advance(2 * REPAIR)
    faults.not_ready(lab, "w-3")
    lab.advance(30)
    assert repairs(lab) == []


@pytest.mark.parametrize("annotated", [False, True])
def test_powered_off_worker_needs_the_delete_machine_annotation_to_be_replaced(annotated):
    lab = Lab("w")
    faults.cut_power(lab, "w-3")
    if annotated:
        faults.annotate_machine(lab, "w-3", DELETE_MACHINE)
    lab.advance(2 * REPAIR)
    assert repairs(lab) == ["w-3"] * annotated


def test_broken_machine_that_is_up_to_date_gets_no_permit():
    lab = Lab("a", workers={"a": 1, "b": 1})
    lab.break_node("b-1")
    assert repairs(lab) == []


@both_pools
@pytest.mark.parametrize("seconds", [200, 1200], ids=["conditions are kept", "conditions are Unknown"])
@pytest.mark.parametrize("node", ["Ready", "NotReady"])
def test_machine_is_not_replaced_as_broken_while_the_workload_api_is_unreachable(pool, seconds, node):
    lab = Lab(pool, workers={"w": 1})
    faults.annotate_machine(lab, f"{pool}-1", DELETE_MACHINE)
    if node == "NotReady":
        faults.not_ready(lab, f"{pool}-1")
    faults.cut_workload_api(lab)
    lab.advance(seconds)
    lab.run(60)
    assert lab.grants == []


def test_machine_whose_status_recovers_late_after_a_workload_api_outage_does_not_count_as_broken():
    lab = Lab("w")
    faults.annotate_machine(lab, "w-3", DELETE_MACHINE)
    faults.cut_workload_api(lab)
    lab.advance(1200)
    lab.machine("w-3").status_stale_until_second = lab.seconds + 600
    faults.restore_workload_api(lab)
    lab.advance(2 * REPAIR)
    assert repairs(lab) == []


def test_broken_worker_is_replaced_without_waiting_for_the_control_plane_rollout():
    lab = Lab("cp", "w")
    lab.break_node("w-3")
    lab.run(100, until=lambda: "w-3" in lab.removed)
    assert lab.granted_at("w-3") < lab.granted_at("cp-2")


def test_broken_worker_is_replaced_before_a_pool_that_is_earlier_in_the_order():
    lab = Lab("a", "b", workers={"a": 1, "b": 2})
    lab.break_node("b-2")
    lab.run(100, until=lambda: lab.removed)
    assert lab.permitted == ["b-2"]


@pytest.mark.parametrize(
    ("pool", "hold"),
    [("cp", {"windows": CLOSED_WINDOW}), ("w", {"windows": CLOSED_WINDOW}), ("w", APPROVAL)],
    ids=["cp-window", "w-window", "w-approval"],
)
def test_only_a_repair_run_replaces_a_broken_machine_outside_the_window_or_without_approval(pool, hold):
    lab = Lab(pool)
    lab.break_node(f"{pool}-1")
    run = lab.run(300, **hold)
    assert lab.permitted == []
    assert run.suspension is not None
    lab.stop_run()
    lab.rerun(600, repair="true", **hold)
    assert lab.permitted == lab.removed == [f"{pool}-1"]


def test_broken_control_plane_machine_gets_no_permit_while_an_approval_is_still_pending():
    lab = Lab("cp")
    run = lab.run(**canary(afterFirstMachine=True))
    assert run.suspension.rule == "approval"
    lab.stop_run()
    lab.break_node("cp-2")
    lab.rerun(100, until=lambda: len(lab.grants) > 1, **canary(afterFirstMachine=True))
    assert lab.permitted == ["cp-1"]


@pytest.mark.parametrize(("first", "broken"), [("w", "w-3"), ("cp", "cp-2"), ("cp", "w-3")])
def test_machine_that_broke_during_a_soak_time_is_not_removed_when_that_has_ended(first, broken):
    lab = Lab(*{first, broken.split("-")[0]})
    lab.on_ready(f"{first}-4", faults.not_ready, lab, broken, delay=2)
    lab.run(400, **SOAKING)
    assert broken not in lab.permitted


@pytest.mark.parametrize("hold", [{"windows": CLOSED_WINDOW}, APPROVAL], ids=["window", "approval"])
def test_broken_machine_cannot_skip_the_window_or_approval_while_another_replacement_is_unfinished(hold):
    lab = Lab("w")
    lab.replace_first("w-4", **LONG_SOAK)
    lab.stop_run()
    lab.break_node("w-3")
    settings = canary(soak="10h", beforeWorkers=hold is APPROVAL)
    lab.rerun(100, maxConcurrentUnavailable="2", **hold | settings)
    assert lab.permitted == ["w-1"]


@pytest.mark.parametrize(("fault", "permitted"), [(faults.not_ready, ["cp-1"]), (extra_faults.pressure, [])])
def test_broken_control_plane_machine_goes_by_name_despite_an_unfinished_worker_replacement(fault, permitted):
    lab = Lab("w")
    lab.replace_first("w-4", **LONG_SOAK)
    lab.stop_run()
    lab.commit("cp")
    fault(lab, "cp-1")
    lab.advance(2 * REPAIR)
    lab.rerun(100, **LONG_SOAK)
    assert lab.permitted == ["w-1"]
    lab.rerun(400, repair="true", repairMachines="cp-1", **LONG_SOAK)
    assert lab.permitted == ["w-1", *permitted]


@pytest.mark.parametrize("fault", [faults.not_ready, extra_faults.pressure, etcd_faults.stop_etcd])
def test_broken_control_plane_machine_gets_no_permit_while_another_control_plane_machine_is_unhealthy(fault):
    lab = Lab("cp", control_planes=5)
    fault(lab, "cp-3")
    lab.break_node("cp-1")
    lab.run(100, maxConcurrentUnavailable="2")
    assert lab.grants == []


def test_permit_to_remove_a_broken_machine_is_revoked_when_its_node_recovers():
    lab = Lab("cp")
    lab.stall("cp")
    lab.break_node("cp-1")
    lab.on_grant(extra_faults.recover, lab, "cp-1", delay=10)
    lab.run(100, repair="true")
    assert (lab.permitted, lab.unrevoked) == (["cp-1"], [])
    assert lab.grants[0].ended < lab.grants[0].at + 15


def test_one_of_two_broken_workers_gets_a_permit_without_an_operator_having_to_annotate_it():
    lab = Lab("w", workers={"w": 3})
    for name in ("w-1", "w-2"):
        faults.not_ready(lab, name)
    lab.advance(700)
    run = lab.run(400, repair="true", repairMachines="w-1,w-2")
    assert lab.permitted[:1] == ["w-1"]
    assert run.logged("delete-machine") == ""
