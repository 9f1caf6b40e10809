"""An unavailable machine whose Node is Ready counts against the budget and is replaced first.

Unlike a broken one, it skips no check, window or approval.
"""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.controllers import machine_status
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, LONG_SOAK, REPAIR, Lab, canary
from tests.support.simulator import extra_faults, gaps

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])
REQUIRED = {"requiredConditions": "BootstrapConfigReady"}


@pytest.fixture(params=["pressure", "infrastructure", "readiness gate", "required condition"])
def degrade(request, monkeypatch):
    """Return a function that makes a machine unavailable while its Node stays Ready, and annotates it to be deleted
    next.
    """
    gated, usual = set(), machine_status.machine_conditions

    def conditions(machine, *arguments):
        closed = {"Ready": ("False", "NotReady", "* StorageReady: syncing"), "Available": ("False", "NotReady", "")}
        return usual(machine, *arguments) | (closed if machine.name in gated else {})

    def close_readiness_gate(lab, name):
        gated.add(name)
        lab.refresh_all()

    def apply(lab: Lab, name: str) -> None:
        {
            "pressure": extra_faults.pressure,
            "infrastructure": faults.break_infrastructure,
            "readiness gate": close_readiness_gate,
            "required condition": lambda lab, name: gaps.lose(lab, lab.machine(name), "BootstrapConfigReady"),
        }[request.param](lab, name)
        faults.annotate_machine(lab, name, DELETE_MACHINE)
        lab.advance(2 * REPAIR)

    monkeypatch.setattr(machine_status, "machine_conditions", conditions)
    return apply


@pytest.mark.poll_lag(10)
@both_pools
def test_failing_health_check_blocks_replacing_an_unavailable_machine_whose_node_is_still_ready(pool, degrade):
    lab = Lab(pool)
    lab.check(lambda: False)
    degrade(lab, f"{pool}-3")
    run = lab.run(100, **REQUIRED)
    assert (lab.grants, run.exit) == ([], None)


@both_pools
def test_unavailable_machine_with_a_ready_node_is_not_replaced_outside_the_maintenance_window(pool, degrade):
    lab = Lab(pool)
    degrade(lab, f"{pool}-3")
    run = lab.run(100, windows=CLOSED_WINDOW, **REQUIRED)
    assert (lab.grants, run.exit) == ([], None)


@pytest.mark.poll_lag(10)
@both_pools
def test_degraded_machine_is_replaced_even_though_it_already_uses_up_the_unavailability_budget(pool, degrade):
    lab = Lab(pool)
    lab.check()
    degrade(lab, f"{pool}-3")
    lab.run(100, until=lambda: lab.removed, **REQUIRED)
    assert lab.permitted == lab.removed == [f"{pool}-3"]


@pytest.mark.thorough
def test_worker_under_node_pressure_is_not_replaced_until_the_worker_rollout_is_approved():
    lab = Lab("w")
    extra_faults.pressure(lab, "w-3")
    lab.advance(2 * REPAIR)
    run = lab.run(100, **APPROVAL)
    assert (lab.grants, run.suspension.rule) == ([], "approval")
    run.resume(60)
    assert lab.removed[0] == "w-3"


@pytest.mark.parametrize(
    ("hold", "pool"),
    [
        ("check", "cp"),
        ("soak", "w"),
        ("approval", "cp"),
        pytest.param("check", "w", marks=pytest.mark.deep),
        pytest.param("soak", "cp", marks=pytest.mark.deep),
        pytest.param("approval", "w", marks=pytest.mark.deep),
    ],
)
def test_machine_that_comes_under_node_pressure_during_a_replacement_needs_its_name(pool, hold):
    lab = Lab(pool)
    if hold == "check":
        lab.check_fails_after_a_removal(skip_for_repair=True)
    parameters = {"check": {}, "soak": LONG_SOAK, "approval": canary(afterFirstMachine=True)}[hold]
    lab.on_ready(f"{pool}-4", extra_faults.pressure, lab, f"{pool}-2", delay=2)
    run = lab.run(REPAIR + 120, **parameters)
    assert (lab.permitted, run.exit) == ([f"{pool}-1"], 3)
    assert f"{pool}-2 may hold the last copy" in run.sentence


@both_pools
def test_machine_under_node_pressure_gets_no_permit_while_a_health_check_fails(pool):
    lab = Lab(pool)
    lab.check(lambda: lab.seconds < 110, skip_for_repair=True, stable_seconds=150)
    lab.at(100, lambda: extra_faults.pressure(lab, f"{pool}-1"))
    lab.run(100 + REPAIR + 60)
    assert lab.grants == []


def test_worker_under_node_pressure_is_replaced_first_even_if_its_pool_is_later_in_the_rollout_order():
    lab = Lab("a", "b", workers={"a": 1, "b": 2})
    extra_faults.pressure(lab, "b-2")
    lab.run(200, until=lambda: len(lab.removed) > 1)
    assert lab.removed == ["b-2", "a-1"]


def test_worker_with_disk_pressure_is_replaced_before_the_control_plane_if_the_budget_is_cluster_wide():
    lab = Lab("cp", "w")
    extra_faults.pressure(lab, "w-3")
    lab.run(200, until=lambda: len(lab.removed) > 1, budgetScope="cluster")
    assert lab.removed == ["w-3", "cp-1"]


def test_no_permit_is_granted_to_remove_a_healthy_control_plane_machine_while_another_has_disk_pressure():
    lab = Lab("cp")
    extra_faults.pressure(lab, "cp-3")
    run = lab.run(100)
    assert lab.grants == []
    assert f"cp-3 {DELETE_MACHINE}" in run.log


@pytest.mark.parametrize(("budget", "permitted"), [("1", []), ("2", ["a-1"])])
def test_node_pressure_on_an_up_to_date_machine_counts_against_the_unavailability_budget(budget, permitted):
    lab = Lab("a", workers={"a": 1, "b": 1})
    extra_faults.pressure(lab, "b-1")
    lab.run(100, until=lambda: lab.grants, maxConcurrentUnavailable=budget)
    assert lab.permitted == permitted


@pytest.mark.parametrize(("budget_scope", "permitted"), [("scope", ["cp-1"]), ("cluster", [])])
def test_node_pressure_on_a_worker_blocks_control_plane_permits_only_if_both_share_one_budget(budget_scope, permitted):
    lab = Lab("cp")
    extra_faults.pressure(lab, "w-1")
    lab.run(100, until=lambda: lab.grants, budgetScope=budget_scope)
    assert lab.permitted == permitted


@both_pools
def test_no_permit_while_two_machines_of_a_pool_are_under_pressure(pool):
    lab = Lab(pool)
    for name in (f"{pool}-1", f"{pool}-2"):
        extra_faults.pressure(lab, name)
    lab.run(100)
    assert lab.grants == []


def test_worker_under_node_pressure_gets_no_permit_while_a_control_plane_machine_is_not_ready():
    lab = Lab("w")
    extra_faults.pressure(lab, "w-3")
    faults.not_ready(lab, "cp-2")
    lab.run(100)
    assert lab.grants == []
