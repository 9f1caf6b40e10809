"""Tests that the simulated admission policy and Cluster API controllers match the measured behaviour of the real ones.

No workflow run takes part. test_admission_cases.py has the single writes.
"""

import pytest

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Conflict, Forbidden, Invalid
from guards.shared.admission import GATE_LIVE_PREFIX
from guards.shared.naming import DELETE_MACHINE, ETCD_LEAVING
from guards.simulator import LAB, Simulation, faults
from guards.simulator.controllers.deployments import machine_sets_of
from tests.support.simulator import permit_edits


@pytest.fixture
def world():
    world = Simulation(enforce=True, timings=LAB, control_plane="cp", workers={"w": 3})
    world.change_pool_spec("cp", config="2")
    world.change_pool_spec("w", config="2")
    world.advance(10)
    return world


def removed(world, after=700):
    world.advance(after)
    return [name for pool in ("cp", "w") for n in (1, 2, 3) if world.machine(name := f"{pool}-{n}") is None]


def permit_worker(world, **changes):
    old = machine_sets_of(world, world.pool("w"))[0]
    entry = {"kind": "MachineSet", "name": old.name, "uid": old.uid, "generation": old.generation, "floor": 2}
    permit_edits.patch(world, permits=[entry | changes])


def test_machine_deployments_observed_generation_lags_while_the_admission_policy_blocks_its_rollout(world):
    assert removed(world) == []
    assert world.pool("w").observed_generation < world.pool("w").generation
    world.admission.has_binding = False
    assert len(removed(world)) == 6


def test_worker_permit_lets_a_machine_set_remove_one_machine_whatever_its_floor(world):
    permit_worker(world, floor=0)
    assert removed(world) == ["w-1"]


@pytest.mark.parametrize(
    ("target", "count"), [("Machine/cp-1", 1), ("Machine/cp-2", 0), ("MachineDeployment/w", 3), ("Cluster/homelab", 6)]
)
def test_gate_override_allows_removals_only_for_the_machine_pool_or_cluster_that_it_names(world, target, count):
    permit_edits.override(world, target)
    assert len(removed(world)) == count


@pytest.mark.thorough
@pytest.mark.parametrize(("nudged", "within"), [(True, 10), (False, 600)])
def test_controller_in_back_off_does_not_use_a_new_permit_until_a_watch_event_or_resync_wakes_it(world, nudged, within):
    world.advance(1800)
    permit_worker(world)
    assert removed(world, 300) == []
    if nudged:
        world.trigger_reconcile("w")
    assert removed(world, within) == ["w-1"]


@pytest.mark.thorough
def test_revoked_permit_still_admits_a_removal_while_the_admission_cache_lags(world):
    world.admission.cache_lag_seconds = 30
    permit_edits.patch(world, permits=[{"kind": "Machine", "name": "cp-1", "uid": world.machine("cp-1").uid}])
    assert removed(world, 20) == []
    permit_edits.patch(world, permits=[])
    assert removed(world) == ["cp-1"]


@pytest.mark.parametrize(
    ("prepare", "victim"),
    [
        (lambda world: faults.not_ready(world, "w-2"), "w-2"),
        (lambda world: faults.cut_power(world, "w-2"), "w-1"),
        (lambda world: faults.annotate_machine(world, "w-2", DELETE_MACHINE), "w-2"),
        (lambda world: world.change_pool_spec("w", deletion_order="Newest"), "w-3"),
    ],
)
@pytest.mark.thorough
def test_simulator_picks_the_worker_to_delete_by_readiness_annotation_and_delete_policy(world, prepare, victim):
    prepare(world)
    world.advance(60)
    permit_worker(world)
    assert removed(world) == [victim]


@pytest.mark.thorough
def test_scale_down_during_a_rollout_removes_no_worker_until_the_permit_allows_two_removals(world):
    world.change_pool_spec("w", replicas=2)
    permit_worker(world)
    assert removed(world) == []
    permit_worker(world, floor=1)
    assert removed(world) == ["w-1", "w-2"]


def test_controller_retries_an_admitted_but_failed_machine_delete_without_a_new_permit(world):
    machine = world.machine("cp-1")
    machine.delete_fails = True
    permit_edits.override(world, "Machine/cp-1")
    assert removed(world, 60) == []
    assert machine.annotations[ETCD_LEAVING] == "true"
    assert machine.is_reported_ready() is True
    assert world.etcd.member_of(machine) is None
    permit_edits.patch(world, overrides={})
    machine.delete_fails = False
    assert removed(world) == ["cp-1"]


def test_simulated_api_server_rejects_invalid_writes_to_the_rollout_permit(world):
    first = world.get(ROLLOUT_PERMIT, "default", "capi-rollout-homelab")
    world.admission.frozen_revision = world.admission.cached_revision
    probe = world.update_status(ROLLOUT_PERMIT, "default", first | {"status": {"run": "a"}}) | {
        "status": {"probe": True}
    }
    with pytest.raises(Conflict):
        world.update_status(ROLLOUT_PERMIT, "default", first)
    with pytest.raises(Forbidden):
        world.update(ROLLOUT_PERMIT, "default", probe)
    with pytest.raises(Invalid, match=rf"{GATE_LIVE_PREFIX}{first['metadata']['resourceVersion']}\."):
        world.update_status(ROLLOUT_PERMIT, "default", probe, dry_run=True)
    world.admission.has_binding = False
    world.update_status(ROLLOUT_PERMIT, "default", probe, dry_run=True)
    assert permit_edits.status(world) == {"run": "a"}
