"""Which instances are last copies, what the check accepts, and which rights the accounts get."""

import json
import shlex
from collections.abc import Callable
from dataclasses import replace

import pytest

from guards.checks.expression import Expression
from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import ObjectCheck
from guards.shared.messages.remedies import Risk
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.cloudnativepg.profile import profile
from guards.storage.copies import NodeHold, StorageReport, copies_of
from tests.support.golden_cases import assert_golden
from tests.support.storage.cloudnativepg import CLAIMS, KEPT, VOLUMES, WIPED, World, on, ready


def copies(world: World) -> StorageReport:
    return copies_of(KEPT, world.account(profile(KEPT).read_access_rules))


def nothing(_: World) -> None:
    pass


def node_down(name: str) -> Callable[[World], None]:
    return lambda world: world.objects["nodes", name].update(status=ready(False))


LAST = {
    "three Nodes": ("w1 w2 w3", nothing, "", ""),
    "two Nodes": ("w1 w1 w2", nothing, "", ""),
    "one instance": ("w1", nothing, "w1:pg-1", """-p '{"spec":{"instances":2}}'"""),
    "one Node": ("w1 w1", nothing, "w1:pg-1 w1:pg-2", """-p '{"spec":{"instances":3}}'"""),
    "hibernated": ("w1 w2", World.hibernate, "w1:pg-1 w2:pg-2", "pg --overwrite cnpg.io/hibernation=off"),
    "the replica is not Ready": ("w1 w2", lambda w: w.pod("pg-2", "w2"), "w1:pg-1", "no Ready instance elsewhere"),
    "the replica's Node is down": ("w1 w2", node_down("w2"), "w1:pg-1", "no Ready instance elsewhere"),
    "the primary's Node is down": ("w1 w2", node_down("w1"), "w1:pg-1 w2:pg-2", "no Ready primary"),
    "a failover": ("w1 w2", lambda w: w.status(targetPrimary="pending"), "w1:pg-1 w2:pg-2", "no Ready primary"),
    "its Node was deleted": ("w1", lambda w: w.wipe("w1"), "w1:pg-1", "no instance elsewhere"),
}


@pytest.mark.parametrize("case", LAST)
def test_an_instance_is_a_last_copy_unless_its_cluster_can_go_on_without_its_node(case: str) -> None:
    nodes, change, expected, text = LAST[case]
    change(world := World().cluster(*nodes.split()))
    last = [each for each in copies(world).node_holds if each.rule == "last-copy"]
    assert [f"{each.node_name}:{each.waiver_name.removeprefix('db/')}" for each in last] == expected.split()
    assert all(text in format_with_remedies(each.text, each.remedies) for each in last)
    assert all(each.remedies[0].command.startswith("kubectl -n db") for each in last)


def test_the_instances_of_another_cluster_are_no_copies() -> None:
    world = World().cluster("w1").cluster("w2", "w3", name="other")
    assert [each.waiver_name for each in copies(world).node_holds] == ["db/pg-1"]


def test_the_claims_of_a_deleted_cluster_do_not_hide_a_last_copy() -> None:
    world = World().cluster("w1", name="deleted").cluster("w1")
    del world.objects["clusters", "deleted"]
    assert [last.waiver_name for last in copies(world).node_holds] == ["db/pg-1"]


def test_a_single_instance_on_network_storage_is_no_last_copy() -> None:
    world = World().cluster("w1")
    for claim in ("pg-1", "pg-1-wal"):
        world.claim(claim, {"csi": {}}, world.owned("pg-1"))
    assert copies(world).node_holds == ()


@pytest.mark.parametrize(
    ("spec", "blocks"),
    [
        ({}, True),
        ({"enablePDB": False}, False),
        ({"instances": 2}, False),
        ({"nodeMaintenanceWindow": {"inProgress": True}}, False),
        ({"nodeMaintenanceWindow": {"inProgress": True, "reusePVC": False}}, True),
    ],
)
def test_a_single_instance_holds_its_node_while_its_budget_would_block_the_drain(spec: dict, blocks: bool) -> None:
    world = World().cluster("w1")
    world.objects["clusters", "pg"]["spec"] = {"instances": 1} | spec
    found = [each for each in copies(world).node_holds if each.rule == "storage-setup"]
    patches = [(each.node_name, fix.command.rpartition(" ")[2]) for each in found for fix in each.remedies]
    assert patches == [("w1", """'{"spec":{"instances":2}}'"""), ("w1", """'{"spec":{"enablePDB":false}}'""")] * blocks


@pytest.mark.parametrize(
    ("part", "fields"),
    [
        ("metadata", {"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        *(("status", {"phase": phase}) for phase in ("Pending", "Succeeded", "Failed")),
    ],
)
def test_a_single_instance_on_a_dead_node_does_not_block_the_drain_that_repairs_it(part: str, fields: dict) -> None:
    world = World().cluster("w1")
    world.objects["clusters", "pg"]["spec"]["enablePDB"] = True
    world.objects["pods", "pg-1"][part] |= fields
    assert [each.rule for each in copies(world).node_holds] == ["last-copy"]


WINDOW = {"nodeMaintenanceWindow": {"inProgress": True, "reusePVC": True}}


def undrainable(world: World) -> list[NodeHold]:
    return [each for each in copies(world).node_holds if each.rule == "storage-setup" and each.only_blocks_drain]


@pytest.mark.parametrize(
    ("nodes", "spec", "held"),
    [
        ("w1 w2 w3", {}, ""),
        ("w1 w2", {}, ""),
        ("w1 w1 w2", {}, "w1"),
        ("w2 w1 w1", {}, "w1"),
        ("w1 w1 w2 w2 w3", {}, "w1 w2"),
        ("w1 w1 w2", {"enablePDB": False}, ""),
        ("w1 w1 w2", WINDOW, ""),
        ("w1 w1 w2", {"nodeMaintenanceWindow": {"inProgress": True, "reusePVC": False}}, "w1"),
        ("w1 w1", {}, "w1"),
        ("w1 w1 w1", WINDOW, "w1"),
        ("w1 w1", {"enablePDB": False}, ""),
    ],
)
def test_instances_that_share_a_nodes_disks_hold_it_while_a_budget_would_block(nodes: str, spec: dict, held: str):
    world = World().cluster(*nodes.split())
    world.objects["clusters", "pg"]["spec"] |= spec
    assert [(each.node_name, each.waiver_name) for each in undrainable(world)] == [
        (node, "db/pg") for node in held.split()
    ]


@pytest.mark.parametrize(("nodes", "patch"), [("w1 w1 w2", WINDOW), ("w1 w1 w1", {"enablePDB": False})])
def test_the_offered_patch_gives_up_no_more_budgets_than_it_must_and_ends_the_hold(nodes: str, patch: dict) -> None:
    world = World().cluster(*nodes.split())
    (found,) = undrainable(world)
    (lifting,) = (each for each in found.remedies if each.loss is Risk.SAFEGUARDS)
    assert json.loads(shlex.split(lifting.command)[-1]) == {"spec": patch}
    world.objects["clusters", "pg"]["spec"] |= patch
    assert undrainable(world) == []


@pytest.mark.parametrize(("movable", "held"), [("pg-1 pg-2", []), ("pg-1", ["w1"])])
def test_instances_on_one_node_block_nothing_if_both_can_start_elsewhere(movable: str, held: list[str]) -> None:
    world = World().cluster("w1", "w1", "w2")
    for instance in movable.split():
        for claim in (instance, f"{instance}-wal"):
            world.claim(claim, {"csi": {}}, world.owned(instance))
    assert [each.node_name for each in undrainable(world)] == held


def test_instances_of_different_clusters_may_share_a_node() -> None:
    assert undrainable(World().cluster("w1", "w2", "w3").cluster("w1", "w2", "w3", name="other")) == []


def test_instances_on_a_dead_node_do_not_block_the_drain_that_repairs_it() -> None:
    world = World().cluster("w2", "w1", "w1")
    for pod in ("pg-2", "pg-3"):
        world.objects["pods", pod]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    assert undrainable(world) == []


def test_only_the_claims_that_an_existing_cluster_controls_are_covered() -> None:
    world = World().cluster("w1").cluster("w2", name="gone")
    del world.objects[CLAIMS, "pg-1-wal"]["metadata"]["ownerReferences"], world.objects["clusters", "gone"]
    assert copies(world).covered_claim_names == {"db/pg-1"}


def test_only_the_budget_of_a_primary_that_can_switch_over_is_lifted() -> None:
    assert copies(World().cluster("w1", "w2").cluster("w3", name="solo")).operator_managed_pdb_names == {
        "db/pg-primary"
    }


def asked_to_hibernate(world: World) -> None:
    world.objects["clusters", "pg"]["metadata"]["annotations"] = {"cnpg.io/hibernation": "on"}
    world.status(readyInstances=2, conditions=[{"type": "cnpg.io/hibernation", "status": "False"}])


HEALTH = {
    "healthy": (nothing, True),
    "hibernated": (World.hibernate, True),
    "not hibernated yet": (asked_to_hibernate, False),
    "an instance is missing": (lambda w: w.status(readyInstances=2), False),
    "all pods are healthy": (lambda w: w.status(instancesStatus={"healthy": ["pg-1", "pg-2", "pg-3"]}), True),
    "another phase": (lambda w: w.status(phase="Upgrading cluster"), False),
    "a switchover": (lambda w: w.status(targetPrimary="pg-2"), False),
    "no status": (lambda w: w.objects["clusters", "pg"].pop("status"), False),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", HEALTH)
def test_the_check_passes_only_for_a_healthy_or_hibernated_cluster(case: str) -> None:
    change, passes = HEALTH[case]
    change(world := World().cluster("w1", "w2", "w3"))
    (check,) = profile(WIPED).checks
    assert isinstance(check.source, ObjectCheck)
    assert check.source.allow_empty
    objection = Expression(check.source.expression).explain_failure(world.objects["clusters", "pg"], world.now)
    assert (objection is None) == passes


def test_a_hold_names_the_instance_that_is_not_ready() -> None:
    world = World().cluster("w1", "w2")
    world.status(readyInstances=1, instancesStatus={"healthy": ["pg-1"], "failed": ["pg-2"]})
    seen = Expression(profile(WIPED).checks[0].source.expression).explain_failure(
        world.objects["clusters", "pg"], world.now
    )
    assert "instancesStatus.failed=[pg-2]" in seen


@pytest.mark.parametrize(
    ("change", "missing"),
    [
        (nothing, []),
        (World.hibernate, []),
        (node_down("w2"), ["1 of 2 instances (not Ready: pg-2)"]),
        (
            lambda w: w.objects["clusters", "pg"]["spec"].update(instances=3),
            ["2 of 3 instances (the operator has not created the rest)"],
        ),
    ],
)
def test_copies_are_missing_while_an_instance_is_down_or_does_not_exist(change: Callable, missing: list[str]) -> None:
    change(world := World().cluster("w1", "w2"))
    assert [each.text.partition("db/pg has ")[2] for each in copies(world).replica_shortages] == missing


def test_a_hibernated_cluster_does_not_hide_the_missing_instance_of_another() -> None:
    world = World().cluster("w1", "w2")
    world.hibernate()
    world.cluster("w1", "w2", name="other").wipe("w2")
    (shortage,) = copies(world).replica_shortages
    assert "db/other" in shortage.text


def test_the_check_reads_the_entrys_namespace_in_the_workload_cluster_and_allows_a_repair() -> None:
    (check,) = profile(replace(WIPED, namespace="db")).checks
    assert check.source.secret == KUBECONFIGS_SECRET
    assert check.source.namespace == "db"
    assert (check.source.kind, check.source.resource) == ("Cluster", "clusters")
    assert check.skip_for_repair


def test_only_the_step_after_a_wiped_machine_may_delete() -> None:
    assert [phase for phase, step in profile(WIPED).steps.items() if step.needs_write_access] == [Phase.AFTER_MACHINE]


def test_the_read_only_account_only_reads_and_kept_disks_need_the_other_too() -> None:
    reads = profile(WIPED).read_access_rules
    assert {verb for each in reads for verb in each.verbs} == {"list"}
    assert not any("secrets" in each.resources for each in reads)
    assert profile(KEPT).write_access_rules == profile(WIPED).write_access_rules


@pytest.mark.parametrize(("namespace", "asked"), [("", ["persistentvolumeclaims", VOLUMES]), ("db", [VOLUMES])])
def test_deleting_data_outside_of_one_namespace_needs_consent(namespace: str, asked: list[str]) -> None:
    grants = profile(replace(WIPED, namespace=namespace)).write_access_rules
    assert [each.resources[0] for each in grants if each.amounts_to_admin] == asked
    assert [each.resources[0] for each in grants if not each.namespace and "jobs" not in each.resources] == asked
    assert [grant.namespace for grant in grants if "jobs" in grant.resources] == [namespace]


def test_only_the_nodes_of_its_instances_have_data() -> None:
    world = World().cluster("w1", "w2")
    world.claim("cache", {"local": {}} | on("w3"))
    assert copies(world).data_node_names == {"w1", "w2"}


@pytest.mark.parametrize("case", ["one instance", "hibernated", "the replica is not Ready"])
def test_advice(case: str) -> None:
    nodes, change, _, _ = LAST[case]
    change(world := World().cluster(*nodes.split()))
    assert_golden("cloudnativepg", case, [copies(world).node_holds[0], copies(world).replica_shortages])


def test_a_replica_that_a_scale_down_has_yet_to_remove_blocks_no_drain() -> None:
    world = World().cluster("w1", "w2")
    world.objects["clusters", "pg"]["spec"]["instances"] = 1
    assert [hold.node_name for hold in undrainable(world)] == ["w1"]


@pytest.mark.parametrize("owner", [{"kind": "Pooler"}, {"apiVersion": "cluster.x-k8s.io/v1beta2"}])
def test_a_claim_of_another_kind_of_owner_is_not_covered(owner: dict) -> None:
    world = World().cluster("w1")
    world.objects[CLAIMS, "pg-1-wal"]["metadata"]["ownerReferences"][0] |= owner
    assert copies(world).covered_claim_names == {"db/pg-1"}
