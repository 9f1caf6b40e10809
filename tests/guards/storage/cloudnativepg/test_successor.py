"""When a Cluster has room again for the instances that a wipe took, and the advice until then."""

from guards.storage.cloudnativepg import steps
from guards.storage.steps import StorageRecord
from tests.guards.storage.cloudnativepg.test_steps import discard, replaced
from tests.support.golden_cases import assert_golden
from tests.support.storage.cloudnativepg import CLAIMS, World


def discarded(world: World | None = None) -> tuple[World, StorageRecord]:
    world, record = replaced(world)
    discard(world.call(), record)
    return world, record


def missing(world: World, record: StorageRecord) -> int:
    return sum(max(0, each.expected_count - each.usable_count) for each in steps.capacity(world.call(), record))


def test_instance_is_back_once_all_its_claims_are_bound_even_while_it_is_cloned() -> None:
    world, record = discarded()
    assert missing(world, record) == 1
    world.claim("pg-4", {}, world.owned("pg-4"))
    world.add(CLAIMS, "pg-4-wal", "db", world.owned("pg-4"))
    assert missing(world, record) == 1
    assert steps.capacity(world.call(), record)[0].shortage_remedies[0].command == "kubectl -n db describe pvc pg-4-wal"
    world.claim("pg-4-wal", {}, world.owned("pg-4"))
    assert missing(world, record) == 0


def test_lowering_the_instances_is_the_way_to_want_fewer() -> None:
    world, record = discarded()
    (found,) = steps.capacity(world.call(), record)
    assert found.lower_expected_remedy.command.endswith("""pg --type=merge -p '{"spec":{"instances":2}}'""")
    world.objects["clusters", "pg"]["spec"]["instances"] = 2
    assert missing(world, record) == 0


def test_step_does_not_wait_for_an_operator_that_waits_for_the_step_of_another_machine() -> None:
    world, record = discarded()
    world.wipe("w3")
    assert missing(world, record) == 0


def test_only_a_running_cluster_that_had_an_instance_there_is_counted() -> None:
    world, record = discarded(World().cluster("w1", "w2").cluster("w1", "w3", name="other"))
    world.objects["clusters", "other"]["spec"]["instances"] = 9
    assert missing(world, record) == 1
    world.objects["clusters", "pg"]["metadata"]["annotations"] = {"cnpg.io/hibernation": "on"}
    assert missing(world, record) == 0


def test_advice_for_a_cluster_with_one_instance_left() -> None:
    world, record = discarded(World().cluster("w1", "w2"))
    assert_golden("cloudnativepg", "no new instance", steps.capacity(world.call(), record))


def test_drill_names_the_recorded_instances() -> None:
    assert "db/pg-2" in steps.describe(replaced()[1])


def test_every_unbound_claim_is_to_be_inspected() -> None:
    world, record = discarded()
    for claim in ("pg-4", "pg-4-wal"):
        world.add(CLAIMS, claim, "db", world.owned("pg-4"))
    assert steps.capacity(world.call(), record)[0].shortage_remedies[0].command.endswith("describe pvc pg-4 pg-4-wal")
