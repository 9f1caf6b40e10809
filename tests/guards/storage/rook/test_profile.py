"""Rook's checks and rights."""

from datetime import UTC, datetime, timedelta

import pytest

from guards.checks.expression import Expression
from guards.kube.ports import Object
from guards.shared.preconditions import is_waived, validate_waiver
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.rook.profile import HEALTHY_CEL, RECOVERED_CEL, profile
from tests.guards.storage.rook.samples import reported

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def cluster(health: str, *codes: str, age: int = 0) -> Object:
    checks = {code: {"severity": "HEALTH_WARN", "summary": {"message": ""}} for code in codes}
    status = {"fsid": "fsid", "health": {"status": health, "checks": checks}}
    return {"status": reported(status, NOW - timedelta(seconds=age))}


@pytest.mark.parametrize(
    ("item", "passes"),
    [
        (cluster("HEALTH_OK", age=119), True),
        (cluster("HEALTH_OK", "OSD_FLAGS"), True),
        (cluster("HEALTH_WARN", "OSD_FLAGS"), False),
        (cluster("HEALTH_OK", age=120), False),
        *(
            (cluster("HEALTH_OK", muted), False)
            for muted in ("PG_DEGRADED", "MGR_DOWN", "OSD_DOWN", "OBJECT_MISPLACED")
        ),
        ({"status": {}}, False),
    ],
)
def test_health_must_be_good_and_recent_and_a_mute_hides_no_missing_copy(item: Object, passes: bool) -> None:
    assert (Expression(HEALTHY_CEL).explain_failure(item, NOW) is None) is passes


@pytest.mark.parametrize(("health", "code"), [("HEALTH_WARN", "BLUESTORE_SLOW_OP_ALERT"), ("HEALTH_OK", "OSD_DOWN")])
def test_hold_names_cephs_health_code(health: str, code: str) -> None:
    assert code in Expression(HEALTHY_CEL).explain_failure(cluster(health, code), NOW)


@pytest.mark.parametrize(
    ("name", "pods", "passes"),
    [("rook-ceph-osd", 3, True), ("rook-ceph-osd-host-b", 1, False), ("rook-ceph-osd-host-gone", 0, True)],
)
def test_rooks_blocking_budgets_hold_the_rollout_but_are_waived_as_preconditions(
    name: str, pods: int, passes: bool
) -> None:
    budget = {"metadata": {"name": name}, "status": {"expectedPods": pods}}
    assert (Expression(RECOVERED_CEL).explain_failure(budget, NOW) is None) is passes
    waivers = map(validate_waiver, profile(StorageEntry(StorageKind.ROOK, Disks.KEPT, "ceph")).pdb_waivers)
    assert is_waived(waivers, "disruption-budget", f"ceph/{name}") is (name != "rook-ceph-osd")


@pytest.mark.parametrize("disks", Disks)
def test_only_the_changing_account_may_exec_and_delete(disks: Disks) -> None:
    found = profile(StorageEntry(StorageKind.ROOK, disks, "ceph"))
    assert {verb for each in found.read_access_rules for verb in each.verbs} == {"get", "list"}
    assert not any("/" in resource for each in found.read_access_rules for resource in each.resources)
    assert {each.namespace for each in found.write_access_rules} == {"ceph"}
    assert [each.resources for each in found.write_access_rules if each.amounts_to_admin] == [("pods/exec",)]
    assert any("delete" in each.verbs for each in found.write_access_rules)


@pytest.mark.parametrize(
    ("name", "api_version", "kind", "may_be_absent"),
    [("health", "ceph.rook.io/v1", "CephCluster", False), ("recovery", "policy/v1", "PodDisruptionBudget", True)],
)
def test_checks_read_rooks_namespace_in_the_workload_cluster(name, api_version, kind, may_be_absent) -> None:
    checks = profile(StorageEntry(StorageKind.ROOK, Disks.WIPED, "ceph")).checks
    (source,) = (check.source for check in checks if check.name == name)
    assert source.secret == KUBECONFIGS_SECRET
    assert source.namespace == "ceph"
    assert (source.api_version, source.kind, source.resource) == (api_version, kind, f"{kind.lower()}s")
    assert source.allow_empty is may_be_absent
