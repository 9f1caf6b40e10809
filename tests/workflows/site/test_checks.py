"""Validation of `checks` in rollout.yaml, with line numbers in errors, and their export."""

import json
from pathlib import Path

import pytest
import yaml

from guards.kube.argo.applied import read_installed_parameters
from guards.shared.check_specs import SECRETS_FOLDER, Check, decode_checks
from tests.support.checks.config import METAL, POOL, query
from workflows import template
from workflows.manifests import rbac
from workflows.manifests.checks import CHECKS_ROLE
from workflows.site import Site, SiteError, load


def objects(name: str = "a", /, **changes: object) -> dict:
    return {
        "name": name,
        "objects": {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "true"} | changes,
    }


def loaded(folder: Path, *checks: dict, enforce: bool = True, **of_cluster: object) -> Site:
    clusters = [
        {"name": "homelab", "infrastructure": METAL, "enforce": enforce} | of_cluster,
        {"name": "watched", "namespace": "other", "infrastructure": METAL, "enforce": False},
    ]
    document = {"image": {"tag": "1"}, "checks": list(checks), "clusters": clusters}
    (folder / "rollout.yaml").write_text(yaml.safe_dump(json.loads(json.dumps(document)), sort_keys=False))
    return load(folder / "rollout.yaml", for_export=True)


@pytest.mark.parametrize("check", [objects(selector="app: db"), objects(expression="false"), query(query="up == 0")])
def test_only_the_export_command_rejects_a_health_check_that_can_never_pass(tmp_path: Path, check: dict) -> None:
    with pytest.raises(SiteError):
        loaded(tmp_path, check)
    assert [each.name for each in load(tmp_path / "rollout.yaml").checks] == ["a"]


@pytest.mark.parametrize(
    ("check", "key"),
    [
        (objects(expression="object.status ==\n'ok' &&"), "expression"),
        (objects(expression="status.ready"), "expression"),
        (objects(expression="size(object)"), "expression"),
        (objects(secret="homelab-kubeconfig"), "secret"),
        (objects(secret="watched-kubeconfig"), "secret"),
        (objects(resource="*"), "resource"),
        (objects(resource="pods/exec"), "resource"),
        (objects(cluster="mgmt"), "cluster"),
        (objects(selector="app: db"), "selector"),
        (objects(selector="app=db tier=web"), "selector"),
        (objects(selector="app=db,"), "selector"),
        (objects(selector='app="db"'), "selector"),
        (objects(selector="app=db-*"), "selector"),
        (objects(selector="app in db"), "selector"),
        (objects(apiVersion="v1", kind="Node", cluster="management"), "cluster"),
        (objects(apiVersion="metal.sidero.dev/v1alpha2", kind="Server", cluster="management"), "cluster"),
        (objects(apiVersion="v1", kind="PersistentVolume", namespace="db"), "namespace"),
        (objects(apiVersion="v1", kind="Deployment"), "apiVersion"),
        (objects(apiVersion="core/v1", kind="Pod"), "apiVersion"),
        (objects(expression="false"), "expression"),
        (objects(expression="object.status.ready && 1 > 2"), "expression"),
        (objects(expression="1 / 0 == 1"), "expression"),
        (objects(expression="object.status.phase"), "expression"),
        (objects(expression="now - timestamp(object.status.at) < duration('1d')"), "expression"),
        (query(query="max(ceph_health_status) == 0"), "query"),
        (query(query="count(up) >= 3"), "query"),
        (query(secret="homelab-kubeconfig"), "secret"),
        (query(url="prometheus:9090"), "url"),
        (query(url="https://prometheus/api/v1/"), "url"),
        (query(url="https://prometheus/prefix/api/v1/query"), "url"),
        (query(url="https://user:password@prometheus"), "url"),
        (query(url="https://prometheus:port"), "url"),
        (query(query=" "), "query"),
        (query(tenant="a\r\nAuthorization: x"), "tenant"),
        (query(tenant="a\n"), "tenant"),
        (query(tenant=""), "tenant"),
        (query() | {"stableFor": "5"}, "stableFor"),
        (query() | {"stable": "5m"}, "stable"),
        (query() | {"skipForRepair": "yes please"}, "skipForRepair"),
    ],
)
def test_invalid_check_value_is_reported_with_line_number(tmp_path: Path, check: dict, key: str) -> None:
    with pytest.raises(SiteError) as error:
        loaded(tmp_path, check)
    lines = (tmp_path / "rollout.yaml").read_text().splitlines()
    line = next(number for number, text in enumerate(lines, 1) if text.strip().startswith(f"{key}:"))
    assert f"rollout.yaml:{line}: checks[0]." in str(error.value)
    assert "password" not in str(error.value)


@pytest.mark.parametrize(
    "check",
    [
        {"name": "a"},
        objects() | query(),
        objects(apiVersion="v1", kind="Secret", cluster="management"),
        objects(apiVersion="v1", kind="ConfigMap", resource="secrets"),
        objects(name="a", selector="b=c"),
        objects(name="without-namespace"),
        objects(name="rook/ceph", namespace="rook"),
        objects(name="a", allowEmpty=True),
        objects(cluster="management", secret="unused"),
        query(url="http://prometheus", secret="token"),
    ],
)
def test_config_fails_to_load_if_a_health_check_has_conflicting_or_forbidden_settings(
    tmp_path: Path, check: dict
) -> None:
    with pytest.raises(SiteError, match=r"rollout.yaml:\d+: checks\[0\]"):
        loaded(tmp_path, check)


@pytest.mark.parametrize(
    "check",
    [
        objects(selector="app.kubernetes.io/name == db, tier!=, !canary,zone in (a, b),rack notin (1),size>2,ready"),
        objects(apiVersion="v1", kind="Node", name="one"),
        objects(apiVersion="v1", kind="Endpoints", resource="endpoints"),
        objects(apiVersion="longhorn.io/v1beta2", kind="Node", cluster="management", name="one"),
        objects(apiVersion="example.org/v1", kind="Rack", name="one"),
        objects(expression="false", allowEmpty=True),
        objects(expression="object.status.ready"),
        objects(expression="has(object.status) || false"),
        objects(expression="now.getHours() < 6 && duration('90m') > duration('1h')"),
        query(query="max(ceph_health_status) == bool 0"),
        query(query="min(up) > 0"),
        query(query="up unless errors == 0"),
        query(query="absent(errors > 5)"),
    ],
)
def test_config_file_with_a_valid_health_check_loads_without_error(tmp_path: Path, check: dict) -> None:
    assert [each.name for each in loaded(tmp_path, check).checks] == ["a"]


def test_config_fails_to_load_if_health_checks_are_set_outside_enforce_mode_or_share_a_name(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=r"checks: .*enforce"):
        loaded(tmp_path, query(), enforce=False)
    with pytest.raises(SiteError, match=r"clusters\[0\].checks\[0\].name"):
        loaded(tmp_path, query(), checks=[objects()])


@pytest.mark.thorough
def test_secrets_of_health_checks_are_mounted_only_in_the_control_plane_and_workers_steps(tmp_path: Path) -> None:
    text = "object.metadata.name != '{{workflow.name}}'"
    site = loaded(
        tmp_path,
        objects("site", expression=text),
        checks=[query("cluster", secret="token") | {"stableFor": "5m"}],
        controlPlane=POOL | {"name": "cp", "checks": [query("pool")]},
        workers=[POOL | {"name": "db", "checks": [query("pool")]}],
    )
    exported = template.build(site)
    values = read_installed_parameters(exported, "default", "homelab")
    checks = decode_checks(values["checks"])
    assert [(each.name, each.pool, each.stable_seconds) for each in checks] == [
        ("site", "", 60),
        ("cluster", "", 300),
        ("pool", "control-plane", 60),
        ("pool", "workers/db", 60),
    ]
    assert checks[0].source.expression == text
    assert "{{" not in values["siteValues"]
    assert "checks" not in read_installed_parameters(exported, "other", "watched")
    assert site.waits

    steps = {each["name"]: each["script"]["volumeMounts"] for each in exported["spec"]["templates"] if "script" in each}
    mounts = {name: [m["mountPath"] for m in each if SECRETS_FOLDER in m["mountPath"]] for name, each in steps.items()}
    reader, token, drain = (
        f"{SECRETS_FOLDER}/{name}" for name in ("capi-rollout-kubeconfigs", "token", "capi-rollout-drain")
    )
    expected = {
        "preflight": [reader],  # it reads the heartbeats
        "control-plane": [reader, token, drain],
        "workers": [reader, token, drain],
        "report": [drain],  # it lifts a cordon
    }
    assert {name: each for name, each in mounts.items() if each} == expected


def test_only_management_cluster_checks_add_rbac_and_it_is_read_only(tmp_path: Path) -> None:
    without = rbac.build_manifests(loaded(tmp_path))
    assert rbac.build_manifests(loaded(tmp_path, objects())) == without
    one = objects("b", cluster="management", apiVersion="v1", kind="ConfigMap", namespace="ops", name="freeze")
    added = [
        each
        for each in rbac.build_manifests(loaded(tmp_path, objects(cluster="management"), one))
        if each not in without
    ]
    assert {each["metadata"]["namespace"]: each["rules"] for each in added if each["kind"] == "Role"} == {
        "default": [{"apiGroups": ["ceph.rook.io"], "resources": ["cephclusters"], "verbs": ["list"]}],
        "ops": [{"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["freeze"], "verbs": ["get"]}],
    }
    assert [each["kind"] for each in added] == ["Role", "RoleBinding"] * 2


def received(folder: Path, *checks: dict) -> tuple[Check, ...]:
    """Return the checks as a step decodes them from the exported WorkflowTemplate."""
    return decode_checks(
        read_installed_parameters(template.build(loaded(folder, *checks)), "default", "homelab")["checks"]
    )


@pytest.mark.thorough
def test_skip_for_repair_option_of_a_check_is_passed_to_the_workflow_step(tmp_path: Path) -> None:
    checks = received(tmp_path, query("a"), objects("b") | {"skipForRepair": True, "stableFor": "0s"})
    assert [(each.skip_for_repair, each.stable_seconds) for each in checks] == [(False, 60), (True, 0)]


def test_parsing_a_health_check_fails_if_its_skip_for_repair_option_is_not_a_boolean() -> None:
    row = {"name": "a", "stable_seconds": 0, "source": {"url": "u", "query": "q"}, "skip_for_repair": "false"}
    with pytest.raises(ValueError, match="skip_for_repair of check a"):
        decode_checks(json.dumps([row]))


def test_tenant_option_of_a_prometheus_check_is_passed_to_the_workflow_step(tmp_path: Path) -> None:
    checks = received(tmp_path, query("a"), query("b", url="http://mimir/prometheus", tenant="team-a"))
    assert [each.source.tenant for each in checks] == ["", "team-a"]


def test_allow_empty_option_of_a_check_is_passed_to_the_workflow_step(tmp_path: Path) -> None:
    checks = received(tmp_path, objects("a"), objects("b", allowEmpty=True))
    assert [each.source.allow_empty for each in checks] == [False, True]


def test_health_check_with_allow_empty_may_read_only_the_namespace_object_that_it_targets(tmp_path: Path) -> None:
    checks = objects("a", cluster="management", allowEmpty=True, namespace="ops")
    site = loaded(tmp_path, checks, objects("b", cluster="management", allowEmpty=True))
    roles = [
        each for each in rbac.build_manifests(site) if (each["kind"], each["metadata"]["name"]) == ("Role", CHECKS_ROLE)
    ]
    listed = {"apiGroups": ["ceph.rook.io"], "resources": ["cephclusters"], "verbs": ["list"]}
    assert {each["metadata"]["namespace"]: each["rules"] for each in roles} == {
        "default": [listed],
        "ops": [listed, {"apiGroups": [""], "resources": ["namespaces"], "resourceNames": ["ops"], "verbs": ["get"]}],
    }
