"""Tests of a simulated deletion that waits for the finalizer of its infrastructure object."""

import pytest

from guards.kube.access import INFRA_GROUP, MACHINE
from guards.kube.errors import NotFound
from guards.simulator import LAB, Simulation, faults
from tests.support.simulator.reading import NAMESPACE

STUCK, DAY = "w-1", 86_400


def metal_machine(simulation):
    return simulation.get(simulation.discovered(INFRA_GROUP, "MetalMachine"), NAMESPACE, STUCK)


def wiping(*, dies_first):
    simulation = Simulation(timings=LAB, workers={"w": 2})
    machine = simulation.machine(STUCK)
    if dies_first:
        faults.make_deletion_hang(simulation, STUCK)
    faults.delete(simulation, STUCK)
    simulation.advance(60, lambda: machine.infrastructure.deleted is not None)
    faults.make_deletion_hang(simulation, STUCK)
    return simulation


@pytest.mark.parametrize("dies_first", [True, False])
def test_machine_waits_for_its_deleting_infrastructure_object(dies_first):
    simulation = wiping(dies_first=dies_first)
    simulation.advance(DAY)
    conditions = simulation.get(MACHINE, NAMESPACE, STUCK)["status"]["conditions"]
    [deleting] = [each for each in conditions if each["type"] == "Deleting"]
    assert (deleting["status"], deleting["reason"]) == ("True", "WaitingForInfrastructureDeletion")
    metadata = metal_machine(simulation)["metadata"]
    assert "deletionTimestamp" in metadata
    assert metadata["finalizers"] == ["metalmachine.infrastructure.cluster.x-k8s.io"]


def test_removing_the_finalizer_ends_the_deletion_and_the_successor_finds_no_host():
    simulation = wiping(dies_first=True)
    faults.remove_finalizer(simulation, STUCK)
    simulation.advance(DAY)
    with pytest.raises(NotFound):
        metal_machine(simulation)
    assert {each.name: bool(each.server_address) for each in simulation.machines(simulation.pool("w"))} == {
        "w-2": True,
        "w-3": False,
    }


def test_removing_the_finalizer_of_a_running_machine_changes_nothing():
    simulation = Simulation(timings=LAB, workers={"w": 2})
    faults.remove_finalizer(simulation, STUCK)
    simulation.advance(60)
    assert simulation.machine(STUCK).is_serving
    assert metal_machine(simulation)["metadata"]["finalizers"]
