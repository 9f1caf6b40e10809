"""What an Observer reuses from its earlier polls never makes it see anything else than a new Observer does."""

import pytest

from guards.kube.capi.observe import Observer
from guards.simulator import permits
from guards.simulator.stored import StoredObject
from workflows.rehearse.play import prepare_scenario


@pytest.mark.thorough
def test_observer_agrees_with_a_new_one_throughout_a_rollout() -> None:
    prepared = prepare_scenario("healthy", 0, "v1beta2", {"enforce": "false"})
    world = prepared.simulation
    observer = Observer(world, world, prepared.parameters)
    seen = set()
    for _ in range(60):
        machines = observer.poll(observer.polled_kinds).machines
        assert machines == Observer(world, world, prepared.parameters).poll().machines
        seen.update(machine.uid for machine in machines)
        world.advance(45)
    assert len(seen) > len(machines)


def test_machine_becomes_outdated_although_its_own_object_is_unchanged() -> None:
    prepared = prepare_scenario("converged", 0, "v1beta2", {})
    world = prepared.simulation
    observer = Observer(world, world, prepared.parameters)
    before = observer.poll().machines[-1]
    assert before.pool is not None
    world.change_pool_spec(before.pool, config="changed")
    after = observer.poll(observer.polled_kinds).machines[-1]
    assert after.resource_version == before.resource_version
    assert (bool(before.outdated_reasons), bool(after.outdated_reasons)) == (False, True)


def test_next_poll_sees_a_changed_and_a_deleted_rollout_permit() -> None:
    prepared = prepare_scenario("converged", 0, "v1beta2", {})
    world = prepared.simulation
    observer = Observer(world, world, prepared.parameters)
    assert observer.poll().gate is observer.poll().gate

    (record,) = world.records_of_kind("RolloutPermit")
    assert isinstance(record, StoredObject)
    permits.write_status(world, record, {"message": "changed"})
    changed = observer.poll().gate
    assert changed is not None
    assert changed.message == "changed"

    world.remove(record)
    deleted = observer.poll().gate
    assert deleted is not None
    assert deleted.not_found_message


def test_next_poll_sees_a_changed_control_plane() -> None:
    prepared = prepare_scenario("converged", 0, "v1beta2", {})
    world = prepared.simulation
    observer = Observer(world, world, prepared.parameters)
    assert observer.poll().pools[0].replicas == observer.poll().pools[0].replicas == 3
    world.change_pool_spec(world.control_plane.name, replicas=5)
    assert observer.poll().pools[0].replicas == 5
