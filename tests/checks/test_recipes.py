"""The examples in docs/checks.md and docs/storage.md are valid, and pass only for healthy objects."""

import re
from pathlib import Path

import pytest
import yaml

from guards.checks.expression import Expression
from tests.checks.test_expressions import NOW
from workflows.site.checks import HealthCheck

PAGE = "".join((Path(__file__).parents[2] / name).read_text() for name in ("docs/checks.md", "docs/storage.md"))
DOCUMENTS = [each for block in re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL) for each in yaml.safe_load_all(block)]
CHECKS = {check["name"]: check for each in DOCUMENTS for check in each.get("checks", ())}
HEALTHY = "Cluster in healthy state"


def ceph(health: str, checked: str = "11:59:00") -> dict:
    return {"phase": "Ready", "ceph": {"health": health, "lastChecked": f"2026-11-24T{checked}Z"}}


def longhorn_node(ready: str, disk_ready: str) -> dict:
    disk = {"conditions": [{"type": "Schedulable", "status": "True"}, {"type": "Ready", "status": disk_ready}]}
    return {"conditions": [{"type": "Ready", "status": ready}], "diskStatus": {"default": disk}}


SPEC = {"instances": 3, "disks": {"default": {"path": "/var/lib/longhorn"}}}
STATUSES = {  # name -> healthy, unhealthy
    "nodes": (
        [{"conditions": [{"type": "Ready", "status": "True"}]}],
        [{"conditions": [{"type": "Ready", "status": "Unknown"}, {"type": "DiskPressure", "status": "True"}]}],
    ),
    "no-restore": (
        [{"phase": "Completed"}, {"phase": "Failed"}],
        [{"phase": "New"}, {"phase": "InProgress"}, {"phase": "WaitingForPluginOperations"}],
    ),
    "ceph": (
        [ceph("HEALTH_OK")],
        [ceph("HEALTH_WARN"), ceph("HEALTH_ERR"), ceph("HEALTH_OK", "11:50:00"), {"phase": "Progressing"}],
    ),
    "longhorn": (
        [{"state": "attached", "robustness": "healthy"}, {"state": "detached", "robustness": "unknown"}],
        [
            {"state": "attached", "robustness": "degraded"},
            {"state": "attaching", "robustness": "unknown"},
            {"state": "detached", "robustness": "faulted"},
        ],
    ),
    "longhorn-disks": (
        [longhorn_node("True", "True")],
        [
            longhorn_node("True", "False"),
            longhorn_node("False", "True"),
            longhorn_node("True", "True") | {"diskStatus": {}},
        ],
    ),
    "postgres": (
        [{"phase": HEALTHY, "readyInstances": 3}],
        [
            {"phase": HEALTHY, "readyInstances": 2},
            {"phase": HEALTHY},
            {"phase": "Switchover in progress", "readyInstances": 3},
        ],
    ),
}


@pytest.mark.parametrize("name", CHECKS)
def test_documented_check_is_valid_and_passes_only_for_healthy_objects(name: str) -> None:
    check = HealthCheck.model_validate(CHECKS[name])
    if check.prometheus:
        assert "= bool " in check.prometheus.query
        return
    source, (healthy, unhealthy) = check.spec().source, STATUSES[name]
    expression = Expression(source.expression)
    objects = [{"metadata": {}, "spec": SPEC, "status": status} for status in (*healthy, *unhealthy, {})]
    passed = [expression.objection(each, NOW) is None for each in objects]
    assert passed == [True] * len(healthy) + [False] * (len(unhealthy) + 1)

    (role,) = (each for each in DOCUMENTS if each.get("kind") == "ClusterRole")
    group = source.api_version.rpartition("/")[0]
    assert {"apiGroups": [group], "resources": [source.resource], "verbs": ["get", "list"]} in role["rules"]


def passes(name: str, found: dict) -> bool:
    return Expression(CHECKS[name]["objects"]["expression"]).objection(found, NOW) is None


@pytest.mark.parametrize(
    ("annotations", "passing"),
    [({"cnpg.io/hibernation": "on"}, True), ({"cnpg.io/hibernation": "off"}, False), ({"other": "on"}, False)],
)
def test_documented_postgres_check_tolerates_zero_ready_instances_when_the_database_is_hibernated(
    annotations: dict, passing: bool
) -> None:
    cluster = {"metadata": {"annotations": annotations}, "spec": SPEC, "status": {"phase": HEALTHY}}
    assert passes("postgres", cluster) is passing


def test_documented_longhorn_disk_check_passes_for_a_node_without_disks() -> None:
    assert passes("longhorn-disks", {"spec": {"disks": {}}, "status": longhorn_node("True", "") | {"diskStatus": None}})
