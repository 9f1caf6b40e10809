"""Longhorn's checks and permissions."""

from datetime import UTC, datetime

import pytest

from guards.checks.expression import Expression
from guards.kube.ports import Object
from guards.shared.check_specs import ObjectCheck
from guards.shared.storage import Disks
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.profile import load_storage_profile
from tests.guards.storage.longhorn.world import FAST, NAMESPACE, World, disk, ready


def source(name: str) -> ObjectCheck:
    (found,) = (each.source for each in load_storage_profile(World().entry).checks if each.name == name)
    assert isinstance(found, ObjectCheck)
    return found


def passes(name: str, item: Object) -> bool:
    return Expression(source(name).expression).explain_failure(item, datetime(2026, 1, 1, tzinfo=UTC)) is None


@pytest.mark.parametrize(
    ("state", "robustness", "expected"),
    [
        ("attached", "healthy", True),
        ("detached", "unknown", True),
        ("attached", "degraded", False),
        ("attached", "unknown", False),
        ("attaching", "unknown", False),
        ("detached", "faulted", False),
    ],
)
def test_volumes(state: str, robustness: str, expected: bool) -> None:
    assert passes("volumes", {"status": {"state": state, "robustness": robustness}}) is expected


def test_checks_that_a_dead_machine_fails_let_it_be_repaired() -> None:
    assert [each.skip_for_repair for each in load_storage_profile(World().entry).checks] == [True] * 3


@pytest.mark.parametrize(("name", "kind"), [("volumes", "Volume"), ("disks", "Node"), ("managers", "DaemonSet")])
def test_checks_read_longhorns_namespace_in_the_workload_cluster(name: str, kind: str) -> None:
    check = source(name)
    assert check.secret == KUBECONFIGS_SECRET
    assert check.namespace == NAMESPACE
    assert check.kind == kind
    assert check.resource == f"{kind.lower()}s"


def test_only_volumes_may_be_absent() -> None:
    assert [name for name in ("volumes", "disks", "managers") if source(name).allow_empty] == ["volumes"]


@pytest.mark.parametrize("successor", ["w1", "w9"])
def test_disks_fail_from_the_replacement_until_the_step_is_done(successor: str) -> None:
    world = World()
    record = world.replace(successor)
    assert not passes("disks", world.nodes["w1"])
    world.discard(record)
    assert [passes("disks", each) for each in world.nodes.values()] == [True] * 3


def test_hold_names_the_disk_and_the_reason_of_its_condition() -> None:
    world = World()
    world.replace()
    seen = Expression(source("disks").expression).explain_failure(world.nodes["w1"], world.time)
    assert seen == "status.diskStatus.default.conditions[Ready]=False(DiskFilesystemChanged)"


def test_disk_without_a_status_fails() -> None:
    node = World().nodes["w1"]
    node["spec"]["disks"]["new"] = disk(FAST)
    assert not passes("disks", node)


@pytest.mark.parametrize("spec", [{}, {"disks": {}}])
@pytest.mark.parametrize(("reason", "expected"), [("", True), ("KubernetesNodeGone", True), ("ManagerPodDown", False)])
def test_node_without_disks(spec: Object, reason: str, expected: bool) -> None:
    assert passes("disks", {"spec": spec, "status": {"conditions": ready(reason), "diskStatus": None}}) is expected


@pytest.mark.parametrize(("up", "desired", "expected"), [(3, 3, True), (2, 3, False), (0, 0, False)])
def test_managers(up: int, desired: int, expected: bool) -> None:
    assert passes("managers", {"status": {"numberReady": up, "desiredNumberScheduled": desired}}) is expected


def test_only_the_step_after_a_machine_has_an_account_that_changes_anything() -> None:
    wiped, kept = (load_storage_profile(World(disks).entry) for disks in (Disks.WIPED, Disks.KEPT))
    assert {verb for grant in (*wiped.read_access_rules, *kept.read_access_rules) for verb in grant.verbs} == {
        "get",
        "list",
    }
    assert {(grant.group, grant.namespace) for grant in wiped.write_access_rules} == {("longhorn.io", NAMESPACE)}
    assert (kept.write_access_rules, [step.needs_write_access for step in kept.steps.values()]) == (
        wiped.write_access_rules,
        [False, True],
    )
    assert [step.needs_write_access for step in wiped.steps.values()] == [False, True]
    assert wiped.pdb_waivers == (f"disruption-budget/{NAMESPACE}/instance-manager-*",)
