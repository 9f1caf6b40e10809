"""The simulated KubeadmControlPlane controller.

tests/system/cluster/gate/test_simulated_kubeadm.py compares it with the real one. The tests of etcd follow the
controller's source, because the test cluster's etcd members cannot fail.
"""

import pytest

from guards.kube.access import MACHINE_SET
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import etcd_faults, faults
from guards.simulator.admission import KUBEADM_HOOK
from tests.support.simulator.kubeadm import OTHER_HOOK, SimulatedKubeadm
from tests.support.simulator.reading import NAMESPACE, Recording, run_until_rolled

ORIGINAL = ["cp-1", "cp-2", "cp-3"]
SLOT = [(1, 0, 3), (1, 1, 3), (0, 0, 2), (0, 1, 3), (0, 0, 3)]
"""The (deleting, notReady, machines) counts during one replacement: deleted, noticed, gone, created, Ready."""


def living(world: SimulatedKubeadm) -> list[str]:
    return [machine.name for machine in world.machines() if not machine.deleted]


def members(world: SimulatedKubeadm) -> list[str]:
    return [member.name for member in world.etcd.members]


def permit(world: SimulatedKubeadm, number: int) -> None:
    world.permit(number)
    world.wake()
    world.advance(120)


def conditions(item: dict) -> dict[str, dict]:
    return {each["type"]: each for each in item["status"].get("v1beta2", item["status"])["conditions"]}


@pytest.mark.thorough
def test_gated_rollout_replaces_one_machine_for_each_permit() -> None:
    world = SimulatedKubeadm()
    recording = Recording(world, "cp")
    world.upgrade()
    for number in (1, 2, 3):
        world.advance(600)
        assert living(world) == members(world) == [f"cp-{each}" for each in range(number, number + 3)]
        permit(world, number)
    assert recording.counts == [(0, 0, 3), *SLOT * 3]
    assert living(world) == members(world) == ["cp-4", "cp-5", "cp-6"]


@pytest.mark.parametrize("api", ["v1beta2", "v1beta1"])
def test_held_control_plane_has_current_conditions_but_an_old_observed_generation(api: str) -> None:
    world = SimulatedKubeadm(api=api)
    world.upgrade()
    world.advance(60)
    item, machines = world.read()
    assert (item["metadata"]["generation"], item["status"]["observedGeneration"]) == (2, 1)
    assert {each["observedGeneration"] for each in conditions(item).values()} == {2}
    assert conditions(item)["RollingOut"]["status"] == "True"
    assert [conditions(each)["UpToDate"]["status"] for each in machines] == ["False"] * 3


def test_controller_that_has_backed_off_uses_a_permit_only_when_it_is_woken_or_resyncs() -> None:
    woken, left_alone = worlds = SimulatedKubeadm(), SimulatedKubeadm()
    for world in worlds:
        world.upgrade()
        world.advance(1810)
        world.permit(1)
        world.advance(300)
        assert living(world) == ORIGINAL
    woken.wake()
    woken.advance(2)
    left_alone.advance(291)
    assert living(woken) == living(left_alone) == ["cp-2", "cp-3"]


def test_machine_that_is_off_blocks_the_others_and_goes_first_only_if_it_is_marked() -> None:
    world = SimulatedKubeadm()
    world.set_node(2, "Unknown")
    world.advance(60)
    world.upgrade()
    for number in (1, 2):
        permit(world, number)
        assert living(world) == ORIGINAL
    assert conditions(world.read()[1][1])["EtcdMemberHealthy"]["status"] == "True"
    world.annotate(2, DELETE_MACHINE, "")
    world.advance(120)
    assert living(world) == members(world) == ["cp-1", "cp-3", "cp-4"]


def test_node_that_is_not_ready_neither_blocks_the_others_nor_goes_first() -> None:
    world = SimulatedKubeadm()
    world.set_node(2, "False")
    world.upgrade()
    permit(world, 1)
    assert living(world) == ["cp-2", "cp-3", "cp-4"]


@pytest.mark.parametrize("fault", [etcd_faults.stop_etcd, etcd_faults.raise_alarm, etcd_faults.leave_etcd])
def test_outdated_machine_with_a_failing_component_is_not_ready_and_goes_first(fault) -> None:
    world = SimulatedKubeadm()
    fault(world, "cp-3")
    world.upgrade()
    permit(world, 1)
    assert [machine.is_reported_ready() for machine in world.machines()] == [True, True, False]
    permit(world, 3)
    assert living(world) == members(world) == ["cp-1", "cp-2", "cp-4"]


def test_member_leaves_etcd_only_after_the_other_pre_terminate_hooks() -> None:
    world = SimulatedKubeadm()
    world.annotate(1, OTHER_HOOK, "")
    world.upgrade()
    permit(world, 1)
    assert (living(world), members(world)) == (["cp-2", "cp-3"], ORIGINAL)
    world.annotate(1, OTHER_HOOK, None)
    world.advance(120)
    assert living(world) == members(world) == ["cp-2", "cp-3", "cp-4"]


@pytest.mark.parametrize("fault", [faults.cut_power, etcd_faults.demote_to_learner, etcd_faults.raise_alarm])
@pytest.mark.thorough
def test_hook_never_releases_a_machine_that_etcd_needs(fault) -> None:
    world = SimulatedKubeadm()
    world.delete_by_hand(1)
    fault(world, "cp-2")
    world.advance(3600)
    assert KUBEADM_HOOK in world.machine("cp-1").annotations
    assert members(world) == ORIGINAL
    assert world.etcd_quorum_lost is False


def test_no_machine_is_created_while_another_one_is_off() -> None:
    world = SimulatedKubeadm(5)
    world.set_node(2, "Unknown")
    world.advance(60)
    world.delete_by_hand(1)
    world.advance(600)
    assert living(world) == members(world) == ["cp-2", "cp-3", "cp-4", "cp-5"]
    assert "waiting for control plane components" in conditions(world.read()[0])["ScalingUp"]["message"]
    world.set_node(2, "True")
    world.advance(120)
    assert living(world)[-1] == "cp-6"


def test_health_is_kept_for_five_minutes_without_the_workload_api_and_no_machine_is_deleted() -> None:
    world = SimulatedKubeadm(enforce=False)
    faults.cut_workload_api(world)
    world.upgrade()
    world.advance(290)
    health = conditions(world.read()[0])["ControlPlaneComponentsHealthy"]
    assert (health["status"], health["observedGeneration"]) == ("True", 1)
    world.advance(20)
    assert conditions(world.read()[0])["ControlPlaneComponentsHealthy"]["reason"] == "ConnectionDown"
    assert living(world) == ORIGINAL
    faults.restore_workload_api(world)
    run_until_rolled(world, "cp", 300)


def test_worker_of_an_older_minor_version_gets_no_successor() -> None:
    world = SimulatedKubeadm(enforce=False, workers={"w": 1})
    world.upgrade("v1.36.0")
    run_until_rolled(world, "cp")
    faults.delete(world, "w-1")
    world.advance(600)
    assert world.machines(world.pool("w")) == []
    assert "KubeadmVersionSkew" in str(world.list(MACHINE_SET, NAMESPACE, "", conditions))
