"""The simulated controllers move machines in the sequences recorded from the real ones."""

import pytest

from guards.kube.access import MACHINE_SET, TALOS_CONTROL_PLANE
from guards.simulator import LAB, Simulation, faults
from guards.simulator.timing import NEVER
from tests.support.simulator import extra_faults
from tests.support.simulator.reading import NAMESPACE, Recording, machines, run_until_rolled

CP, WORKERS = "homelab-cp", "homelab-workers"
SLOT = [(1, 0, 3), (1, 1, 3), (0, 0, 2), (0, 1, 3), (0, 0, 3)]
"""The (deleting, notReady, machines) counts during one worker's replacement: deleted, noticed, gone, created, Ready."""


def lab(**world: object) -> Simulation:
    return Simulation(timings=LAB, **world)


def test_simulated_worker_replacements_follow_the_sequence_recorded_from_real_controllers() -> None:
    simulation = lab()
    recording = Recording(simulation, WORKERS)
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2")
    run_until_rolled(simulation, WORKERS)
    assert recording.counts == [(0, 0, 3), *SLOT * 3]
    assert recording.down == 1


@pytest.mark.thorough
def test_rollout_of_ten_workers_never_has_two_down_at_once() -> None:
    simulation = lab(workers={WORKERS: 10})
    recording = Recording(simulation, WORKERS)
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2")
    run_until_rolled(simulation, WORKERS)
    assert max(recording.pairs) == (1, 1)
    assert recording.down == 1


def control_plane_roll(ready_after: float) -> list[tuple[int, int]]:
    """Return the (deleting, notReady) counts of a control-plane rollout whose Nodes are Ready `ready_after` seconds
    after they register.
    """
    simulation = lab()
    for number in range(4, 7):
        simulation.plan(f"{CP}-{number}", ready=ready_after)
    recording = Recording(simulation, CP)
    simulation.change_pool_spec(CP, config="2")
    run_until_rolled(simulation, CP)
    return recording.pairs


def test_at_most_one_control_plane_machine_is_not_ready_if_new_nodes_become_ready_quickly() -> None:
    pairs = control_plane_roll(0.5)
    assert pairs == [(0, 0), *[(1, 0), (1, 1), (0, 0), (0, 1), (0, 0)] * 3]


def test_simulated_provider_has_two_control_plane_machines_down_at_once_if_nodes_become_ready_slowly() -> None:
    assert max(control_plane_roll(6)) == (1, 2)


def test_all_three_control_plane_machines_are_not_ready_at_once_if_new_nodes_are_slow_to_become_ready() -> None:
    pairs = control_plane_roll(30)
    assert pairs.index((1, 1)) < pairs.index((1, 2)) < pairs.index((0, 2)) < pairs.index((1, 3))


def test_control_plane_status_stays_ready_while_a_machine_is_deleting() -> None:
    """The TalosControlPlane reports ready and a current observedGeneration while one of its Machines is being deleted
    (facts §2.3).
    """
    simulation = lab()
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(100, lambda: any(m["status"].get("phase") == "Deleting" for m in machines(simulation, CP)))
    item = simulation.get(TALOS_CONTROL_PLANE, NAMESPACE, CP)
    assert item["status"]["ready"] is True
    assert item["status"]["observedGeneration"] == item["metadata"]["generation"]


def test_version_bump_blocks_new_worker_until_control_plane_is_upgraded() -> None:
    simulation = lab()
    simulation.change_pool_spec(CP, version="v1.36.0")
    simulation.change_pool_spec(WORKERS, version="v1.36.0")
    simulation.advance(15)
    assert len(machines(simulation, WORKERS)) == 2
    sets = simulation.list(MACHINE_SET, NAMESPACE, "", lambda item: item["status"]["conditions"])
    assert '"ControlPlaneIsStable" preflight check failed' in str(sets)
    run_until_rolled(simulation, CP)
    run_until_rolled(simulation, WORKERS)


@pytest.mark.thorough
def test_worker_newer_than_control_plane_is_blocked_by_version_skew_check() -> None:
    simulation = lab()
    simulation.change_pool_spec(WORKERS, version="v1.36.0")
    simulation.advance(3600)
    assert len(machines(simulation, WORKERS)) == 2
    sets = simulation.list(MACHINE_SET, NAMESPACE, "", lambda item: item["status"]["conditions"])
    assert '"KubernetesVersionSkew" preflight check failed' in str(sets)


def test_config_change_to_control_plane_and_workers_rolls_out_both_at_once() -> None:
    simulation = lab()
    simulation.change_pool_spec(CP, config="2")
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2")
    simulation.advance(
        60, lambda: simulation.count_down_replicas("control-plane") + simulation.count_down_replicas("workers") == 2
    )
    assert (simulation.count_down_replicas("control-plane"), simulation.count_down_replicas("workers")) == (1, 1)


def test_not_ready_worker_is_deleted_first() -> None:
    simulation = lab()
    faults.not_ready(simulation, f"{WORKERS}-3")
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2")
    simulation.advance(60, lambda: any(m.deleted for m in simulation.machines()))
    assert [m.name for m in simulation.machines() if m.deleted] == [f"{WORKERS}-3"]


def test_oldest_control_plane_machine_is_deleted_first_and_only_when_etcd_is_healthy() -> None:
    simulation = lab()
    faults.cut_power(simulation, f"{CP}-2")
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(600)
    assert [m["metadata"]["name"] for m in machines(simulation, CP)] == [f"{CP}-1", f"{CP}-2", f"{CP}-3"]
    extra_faults.recover(simulation, f"{CP}-2")
    simulation.advance(600, lambda: any(m.deleted for m in simulation.machines()))
    assert [m.name for m in simulation.machines() if m.deleted] == [f"{CP}-1"]


def test_control_plane_with_a_single_machine_never_replaces_it() -> None:
    simulation = lab(control_planes=1)
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(3600)
    assert [m["metadata"]["name"] for m in machines(simulation, CP)] == [f"{CP}-1"]


def test_surge_machine_is_never_provisioned_because_there_is_no_spare_server() -> None:
    simulation = lab()
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2", max_surge=1, max_unavailable=0)
    simulation.advance(3600)
    new = next(m for m in machines(simulation, WORKERS) if m["metadata"]["name"] == f"{WORKERS}-4")
    assert new["status"]["initialization"]["infrastructureProvisioned"] is False
    assert simulation.count_down_replicas("workers") == 0


def test_machine_whose_drain_never_ends_keeps_its_deleting_condition_with_reason_draining_node() -> None:
    simulation = lab()
    simulation.plan(f"{WORKERS}-1", drain=NEVER)
    simulation.change_pool_spec(WORKERS, config="homelab-workers-2")
    simulation.advance(3600)
    stuck = next(m for m in machines(simulation, WORKERS) if m["metadata"]["name"] == f"{WORKERS}-1")
    conditions = {c["type"]: c for c in stuck["status"]["conditions"]}
    assert conditions["Deleting"]["reason"] == "DrainingNode"
    assert "since more than 15m, stage: DrainingNode" in conditions["Ready"]["message"]
    assert len(machines(simulation, WORKERS)) == 3


def test_pausing_the_simulated_control_plane_stops_its_rollout_after_the_current_machine() -> None:
    simulation = lab()
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(60, lambda: simulation.machine(f"{CP}-4") is not None)
    faults.pause(simulation, "TalosControlPlane", CP)
    simulation.advance(600)
    assert [m["metadata"]["name"] for m in machines(simulation, CP)] == [f"{CP}-2", f"{CP}-3", f"{CP}-4"]
    faults.resume(simulation, "TalosControlPlane", CP)
    run_until_rolled(simulation, CP)
