"""Simulated irregularities of real clusters: clock changes, late or missing status, and dead etcd voters."""

from datetime import timedelta
from random import Random

import pytest

from guards.core.evidence import TalosAnswer
from guards.kube.access import MACHINE
from guards.simulator import LAB, SimulatedTalos, Simulation, etcd_faults, faults
from tests.support.simulator import clocks, extra_faults, gaps, lags
from tests.support.simulator.machines import answer, delete, target
from tests.support.simulator.reading import NAMESPACE, machines, ready

CP, WORKERS = "homelab-cp", "homelab-workers"
FIRST = f"{WORKERS}-1"


@pytest.fixture(params=["v1beta2", "v1beta1"])
def simulation(request: pytest.FixtureRequest) -> Simulation:
    return Simulation(timings=LAB, remediator=True, api=request.param)


def test_server_clock_step_affects_only_later_timestamps(simulation: Simulation) -> None:
    began, before = simulation.now(), machines(simulation, WORKERS)
    clocks.step_server(simulation, 3600)
    assert (simulation.now(), simulation.server_ahead()) == (began, timedelta(hours=1))
    assert machines(simulation, WORKERS) == before
    faults.delete(simulation, FIRST)
    metadata = simulation.get(MACHINE, NAMESPACE, FIRST)["metadata"]
    assert metadata["deletionTimestamp"] == f"{began + timedelta(hours=1):%Y-%m-%dT%H:%M:%SZ}"


def test_machine_clock_step_shifts_boot_time_but_not_uptime(simulation: Simulation) -> None:
    talos = SimulatedTalos(simulation)
    before = answer(talos, target(simulation, FIRST))
    clocks.step_machine(simulation, FIRST, 60)
    after = answer(talos, target(simulation, FIRST))
    assert isinstance(before, TalosAnswer)
    assert isinstance(after, TalosAnswer)
    assert (after.boot_time - before.boot_time, after.uptime) == (60, before.uptime)


def test_simulator_can_drop_and_restore_fields_of_a_machines_status(simulation: Simulation) -> None:
    record, whole = faults.get_machine(simulation, FIRST), simulation.get(MACHINE, NAMESPACE, FIRST)["status"]
    for missing, gone in (("Ready", "Unknown"), (gaps.ALL_CONDITIONS, "Unknown"), (gaps.ADDRESSES, "True")):
        gaps.lose(simulation, record, missing)
        seen = machines(simulation, WORKERS)[0]
        assert ready(seen) == gone
        assert ("addresses" in seen["status"]) == (missing != gaps.ADDRESSES)
        gaps.find_again(simulation, record)
        assert simulation.get(MACHINE, NAMESPACE, FIRST)["status"] == whole


def test_lagging_controller_updates_ready_condition_only_after_its_lag(simulation: Simulation) -> None:
    lags.hold_back(simulation, faults.get_machine(simulation, FIRST), 30)
    faults.not_ready(simulation, FIRST)
    simulation.advance(29)
    assert ready(machines(simulation, WORKERS)[0]) == "True"
    simulation.advance(1)
    assert ready(machines(simulation, WORKERS)[0]) == "False"


def test_after_an_outage_machine_statuses_recover_from_unknown_one_at_a_time(simulation: Simulation) -> None:
    faults.cut_workload_api(simulation)
    simulation.advance(400)
    lags.restore_one_by_one(simulation, Random(1), 50)
    unseen = []
    simulation.event_callbacks.append(
        lambda: unseen.append([ready(m) for m in machines(simulation, "homelab")].count("Unknown"))
    )
    simulation.advance(50)
    assert sorted(set(unseen), reverse=True) == [6, 5, 4, 3, 2, 1, 0]


def test_switching_served_api_version_keeps_machines_ready(simulation: Simulation) -> None:
    other = "v1beta1" if simulation.capi_version == "v1beta2" else "v1beta2"
    before = machines(simulation, WORKERS)
    simulation.serve_capi_version(other)
    after = machines(simulation, WORKERS)
    assert {m["apiVersion"] for m in after} == {f"cluster.x-k8s.io/{other}"}
    assert [ready(m) for m in after] == [ready(m) for m in before] == ["True"] * 3


def test_dead_etcd_voter_counts_toward_quorum_size(simulation: Simulation) -> None:
    etcd_faults.add_stale_member(simulation, f"{CP}-1")
    assert [m.name for m in simulation.etcd.voters] == [f"{CP}-{n}" for n in (1, 2, 3, 1)]
    assert simulation.etcd.has_quorum
    faults.cut_power(simulation, f"{CP}-3")
    assert not simulation.etcd.has_quorum, "2 of 4, where 2 of 3 machines run"


def test_etcd_member_name_can_differ_from_machine_name(simulation: Simulation) -> None:
    extra_faults.rename_member(simulation, f"{CP}-1", "somebody")
    assert simulation.etcd.voters[0].name == "somebody"


@pytest.mark.parametrize("keeps_hostname", [True, False])
def test_member_that_the_audit_has_missed_is_removed_only_by_a_successor_of_its_name(
    simulation: Simulation, keeps_hostname: bool
) -> None:
    """Talos removes a member of its own name before it joins. Beside any other dead voter, etcd admits nobody."""
    simulation.servers.keeps_hostnames, simulation.etcd.removes_stale_members = keeps_hostname, False
    delete(simulation, f"{CP}-3")
    simulation.advance(600)
    last = (f"{CP}-4", True) if keeps_hostname else (f"{CP}-3", False)
    voters = [(member.machine.name, member.is_up) for member in simulation.etcd.voters]
    assert voters == [(f"{CP}-1", True), (f"{CP}-2", True), last]
