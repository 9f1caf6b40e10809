"""Clusters built from a ClusterClass: template references, health checks, and the parts that cannot be verified."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.verify.topology import CLASS, CLUSTER, OLD_CLASS, TEMPLATES, TREE, changed, config, inline
from tests.support.verify.trees import compared, line_of, ruled, said, written
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.rules.appliers import check_cluster_classes
from workflows.gitops.rules.dangling_references import check_references
from workflows.gitops.rules.health_checks import check_startup_timeouts
from workflows.gitops.rules.pools import check_pools
from workflows.gitops.rules.successors import check_successors as patches
from workflows.gitops.rules.successors import check_successors as versions


def test_complete_cluster_class_gives_no_findings(tmp_path: Path) -> None:
    assert said(written(tmp_path, TREE)) == set()
    assert said(written(tmp_path, {"class.yaml": OLD_CLASS})) == set()


@pytest.mark.parametrize("name", TEMPLATES)
def test_missing_template_of_a_cluster_class_is_reported(name: str, tmp_path: Path) -> None:
    tree = {path: text for path, text in TREE.items() if path != f"{name}.yaml"}
    found = ruled(tmp_path, tree, check_references)
    level = "error" if name in ("cp", "config") else "warning"  # infrastructure templates may be kept elsewhere
    assert {(str(each.severity), each.subject) for each in found} == {(level, "ClusterClass default/metal")}
    assert all(f"name: {name}" in line_of(each) for each in found)
    assert len(found) == (2 if name == "machines" else 1)


@pytest.mark.parametrize("name", ["cp", "config", "machines"])
def test_missing_template_of_a_v1beta1_cluster_class_is_reported(name: str, tmp_path: Path) -> None:
    tree = {path: text for path, text in TREE.items() if path != f"{name}.yaml"} | {"class.yaml": OLD_CLASS}
    (found,) = ruled(tmp_path, tree, check_references)
    assert f"name: {name}" in line_of(found)


PATCH = "  patches:\n  - {{name: disk, {0}}}\n"
MATCHES = "definitions: [{{selector: {{matchResources: {{{0}}}}}}}]"


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"class.yaml": ""}, "that is not in this tree"),
        (inline("v1.13"), "inline templates of ClusterClass default/metal"),
        (changed("lab.yaml", "class: small\n      - name: two", "class: big\n      - name: two"), "ClusterClass default/metal has no class big"),
        ({"class.yaml": CLASS + PATCH.format("external: {generatePatchesExtension: x}")}, "may change templates and strategies (disk)"),
        ({"class.yaml": CLASS + PATCH.format(MATCHES.format("controlPlane: true"))}, "may change templates"),
        ({"class.yaml": CLASS + PATCH.format(MATCHES.format("machineDeploymentClass: {names: [small]}"))}, "may change templates"),
        ({"class.yaml": CLASS + PATCH.format(MATCHES.format("infrastructureCluster: true"))}, ""),
        ({"class.yaml": CLASS + PATCH.format(MATCHES.format("infrastructureCluster: true, controlPlane: true"))}, "may change templates"),
    ],
)  # fmt: skip
def test_verify_warns_that_it_cannot_fully_check_a_cluster_whose_cluster_class_is_missing_or_has_patches(
    change: dict[str, str], why: str, tmp_path: Path
) -> None:
    found = ruled(tmp_path, TREE | change, check_cluster_classes)
    assert [(str(each.severity), each.subject, each.next_command) for each in found] == [
        ("warning", "Cluster default/lab", "capi-rollout plan --cluster lab")
    ] * bool(why)
    assert all(why in each.description and "made from a ClusterClass, and " in each.description for each in found)


@pytest.mark.thorough
def test_verify_finds_a_cluster_class_and_its_templates_in_another_namespace_than_the_cluster(tmp_path: Path) -> None:
    away = {path: text.replace("namespace: default", "namespace: classes") for path, text in TREE.items()}
    away["lab.yaml"] = CLUSTER
    assert {each.rule for each in ruled(tmp_path, away, check_cluster_classes)} == {"unread"}
    for way, version in (("classRef: {name: metal, namespace: classes}", "v1beta2"), ("class: metal\n    classNamespace: classes", "v1beta1")):  # fmt: skip
        text = CLUSTER.replace("classRef: {name: metal}", way).replace("v1beta2", version)
        assert ruled(tmp_path, away | {"lab.yaml": text}, check_cluster_classes) == []
        surging = away["cp.yaml"].replace("maxSurge: 0", "maxSurge: 1")
        assert len(ruled(tmp_path, {"lab.yaml": text, "cp.yaml": surging}, check_pools)) == 1
        written(tmp_path, away)


def test_rollout_settings_of_a_cluster_replace_those_of_its_cluster_class_without_merging(tmp_path: Path) -> None:
    """If the Cluster sets only `rollout.after`, the class's strategy is dropped too, and the pool surges."""
    dated = changed("lab.yaml", "class: small\n      - name: two", "class: small\n        rollout: {after: '2026-01-01T00:00:00Z'}\n      - name: two")  # fmt: skip
    found = ruled(tmp_path, TREE | dated, check_pools)
    assert {each.rule for each in found} == {"max-surge", "max-unavailable"}
    assert {(each.subject, line_of(each).strip()[:8]) for each in found} == {
        ("MachineDeployment default/lab-one", "rollout:")
    }
    empty = changed("lab.yaml", "class: small\n      - name: two", "class: small\n        rollout: {}\n      - name: two")  # fmt: skip
    assert ruled(tmp_path, empty, check_pools) == []


SHORT = "checks: {nodeStartupTimeoutSeconds: 600}"
LONG = "checks: {nodeStartupTimeoutSeconds: 1800}"
OF_CLASS = "    - class: small\n"
OF_POOL = "      - name: one\n"


@pytest.mark.parametrize(
    ("of_class", "of_pool", "expected"),
    [
        ("", "", []),
        (f"healthCheck: {{{SHORT}}}", "", ["lab-one", "lab-two"]),
        (f"healthCheck: {{{LONG}}}", "", []),
        (f"healthCheck: {{{SHORT}}}", f"healthCheck: {{{LONG}}}", ["lab-two"]),
        (f"healthCheck: {{{LONG}}}", f"healthCheck: {{{SHORT}}}", ["lab-one"]),
        (f"healthCheck: {{{SHORT}}}", "healthCheck: {enabled: false}", ["lab-two"]),
        (f"healthCheck: {{{SHORT}}}", "healthCheck: {enabled: true}", ["lab-one", "lab-two"]),
        ("", f"healthCheck: {{enabled: false, {SHORT}}}", []),
        ("", f"healthCheck: {{{SHORT}}}", ["lab-one"]),
        ("healthCheck: {remediation: {}}", "", ["lab-one", "lab-two"]),
    ],
)
def test_verify_warns_about_a_short_node_startup_timeout_in_a_cluster_class_or_cluster_topology(
    of_class: str, of_pool: str, expected: list[str], tmp_path: Path
) -> None:
    files = changed("class.yaml", OF_CLASS, f"{OF_CLASS}      {of_class}\n" if of_class else OF_CLASS)
    files |= changed("lab.yaml", OF_POOL, f"{OF_POOL}        {of_pool}\n" if of_pool else OF_POOL)
    found = ruled(tmp_path, TREE | files, check_startup_timeouts)
    assert sorted(each.subject for each in found) == [f"MachineHealthCheck default/{name}" for name in expected]
    assert {(each.rule, str(each.severity)) for each in found} <= {("health-check", "warning")}
    assert all("healthCheck:" in line_of(each) for each in found)


def test_v1beta1_machine_health_check_fields_are_validated(tmp_path: Path) -> None:
    check = "      machineHealthCheck: {nodeStartupTimeout: 10m}\n"
    files = {"class.yaml": OLD_CLASS.replace(OF_CLASS, OF_CLASS + check)}
    assert len(ruled(tmp_path, TREE | files, check_startup_timeouts)) == 2
    old = CLUSTER.replace("classRef: {name: metal}", "class: metal").replace("v1beta2", "v1beta1")
    off = old.replace(OF_POOL, f"{OF_POOL}        machineHealthCheck: {{enable: false}}\n")
    assert len(ruled(tmp_path, {"lab.yaml": off}, check_startup_timeouts)) == 1


def test_verify_skips_a_control_plane_health_check_that_cluster_api_would_not_create(
    tmp_path: Path,
) -> None:
    check = f"  controlPlane:\n    healthCheck: {{{SHORT}}}\n"
    files = changed("class.yaml", "  controlPlane:\n", check)
    (found,) = ruled(tmp_path, TREE | files, check_startup_timeouts)
    assert found.subject == "MachineHealthCheck default/lab-control-plane"
    own = changed("lab.yaml", "      replicas: 3\n", f"      replicas: 3\n      healthCheck: {{{LONG}}}\n")
    assert ruled(tmp_path, own, check_startup_timeouts) == []
    written(tmp_path, {"lab.yaml": CLUSTER})
    alone = files["class.yaml"].replace("machineInfrastructure:", "other:")
    assert ruled(tmp_path, {"class.yaml": alone}, check_startup_timeouts) == []


def test_verify_reports_a_template_whose_talos_version_does_not_support_the_kubernetes_version(tmp_path: Path) -> None:
    older = changed("lab.yaml", "version: v1.36.1", "version: v1.28.0")
    found = ruled(tmp_path, TREE | older, versions)
    assert [each.subject for each in found] == ["Cluster default/lab"] * 2
    assert all("talosVersion v1.13" in each.description for each in found)
    assert {line_of(each).strip() for each in found} == {"version: v1.28.0"}


def test_invalid_talos_patch_in_a_control_plane_template_is_reported(tmp_path: Path) -> None:
    wrong = changed(
        "cp.yaml", "          talosVersion", "          strategicPatches: ['machin: {a: b}']\n          talosVersion"
    )
    assert [each.rule for each in ruled(tmp_path, TREE | wrong, patches)] == ["talos-patch"]


def rolled(folder: Path, before: dict[str, str], after: dict[str, str]) -> Iterator[VerifyFinding]:
    found = compared(folder, TREE | before, after)
    return (each for each in found if each.rule == "parallel-deployments")


NEW_CONFIG = changed("class.yaml", "TalosConfigTemplate, name: config", "TalosConfigTemplate, name: config-2")
AT_ONCE = "metadata: {name: lab, namespace: default, annotations: {topology.cluster.x-k8s.io/upgrade-concurrency: '2'}}"
KUBEADM = {
    "class.yaml": CLASS.replace("TalosConfigTemplate", "KubeadmConfigTemplate"),
    "config.yaml": TREE["config.yaml"].replace("TalosConfigTemplate", "KubeadmConfigTemplate"),
}


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        ({}, NEW_CONFIG | {"new.yaml": config("config-2", "v1.12")}, "name: config-2"),
        ({}, NEW_CONFIG | {"new.yaml": config("config-2", "v1.13")}, ""),
        ({"config.yaml": ""}, NEW_CONFIG, "name: config-2"),
        ({"config.yaml": ""}, changed("class.yaml", "- class: small", "- class: small  # x"), ""),
        ({}, {"config.yaml": config("config", "v1.12")}, ""),
        (KUBEADM, {"config.yaml": KUBEADM["config.yaml"].replace("v1.13", "v1.12")}, "talosVersion: v1.12"),
        ({}, changed("lab.yaml", "v1.36.1", "v1.36.2"), ""),
        (changed("lab.yaml", "metadata: {name: lab, namespace: default}", AT_ONCE), {"lab.yaml": CLUSTER.replace("metadata: {name: lab, namespace: default}", AT_ONCE).replace("v1.36.1", "v1.36.2")}, "version: v1.36.2"),
        ({}, changed("class.yaml", "- class: small", "- class: small\n      failureDomain: b"), "failureDomain: b"),
        ({}, changed("lab.yaml", "        class: small", "        class: small\n        failureDomain: b"), "failureDomain: b"),
        ({}, changed("lab.yaml", "        class: small", "        class: small\n        rollout: {after: x}"), "rollout: {after: x}"),
        ({}, changed("lab.yaml", "        class: small\n      - name: two", "        class: small\n        failureDomain: b\n      - name: two"), ""),
        ({}, changed("lab.yaml", "name: two", "name: three\n        failureDomain: b"), ""),
    ],
    ids=["new-name", "same-content", "content-not-here", "nothing", "refused", "in-place", "version", "versions-at-once", "domain-of-class", "domain", "date", "one-pool", "new-pool"],
)  # fmt: skip
def test_verify_reports_a_cluster_class_or_topology_change_that_rolls_out_several_pools_at_once(
    before: dict[str, str], after: dict[str, str], line: str, tmp_path: Path
) -> None:
    found = list(rolled(tmp_path, before, after))
    assert {each.subject for each in found} == (
        {f"MachineDeployment default/lab-{name}" for name in ("one", "two")} if line else set()
    )
    assert all(line in line_of(each) for each in found)
    one_place = len({each.place for each in found}) == 1  # then no pool can be changed alone
    advice = "; to do so, give each pool a class of its own in the ClusterClass first"
    assert {each.description.endswith(advice) for each in found} <= {one_place}


@pytest.mark.thorough
def test_verify_treats_a_changed_rollout_after_date_as_the_start_of_a_rollout(
    tmp_path: Path,
) -> None:
    """An existing `rollout.after` starts no rollout, and an upgrade concurrency of 1 upgrades one pool at a time."""
    dated = changed(
        "lab.yaml", "        class: small\n", "        class: small\n        rollout:\n          after: x\n"
    )
    assert list(rolled(tmp_path, dated, {"lab.yaml": dated["lab.yaml"].replace("replicas: 3", "replicas: 5")})) == []
    found = rolled(tmp_path, dated, {"lab.yaml": dated["lab.yaml"].replace("after: x", "after: y")})
    assert [line_of(each).strip() for each in found] == ["after: y"] * 2
    one = {"lab.yaml": CLUSTER.replace("metadata: {name: lab, namespace: default}", AT_ONCE.replace("'2'", "'1'"))}
    assert list(rolled(tmp_path, one, {"lab.yaml": one["lab.yaml"].replace("v1.36.1", "v1.36.2")})) == []


def test_editing_a_mutable_field_of_a_cluster_class_template_rolls_out_all_pools_that_use_it(tmp_path: Path) -> None:
    """Metal3 allows `nodeReuse` to change in place, but Cluster API then copies the template anew, which starts a
    rollout.
    """
    metal3 = {path: text.replace("MetalMachineTemplate", "Metal3MachineTemplate") for path, text in TREE.items()}
    metal3["machines.yaml"] = metal3["machines.yaml"].replace("spec: {template", "spec: {nodeReuse: false, template")
    after = {"machines.yaml": metal3["machines.yaml"].replace("false", "true")}
    assert {each.rule for each in compared(tmp_path, metal3, after)} == {"parallel-deployments"}


@pytest.mark.thorough
def test_changing_the_spec_of_a_cluster_class_template_is_an_immutable_field_error(tmp_path: Path) -> None:
    for name, old, new in (("config", "v1.13", "v1.12"), ("machines", "sda", "sdb"), ("cp", "v1.13", "v1.12")):
        (found,) = (
            each for each in compared(tmp_path, TREE, changed(f"{name}.yaml", old, new)) if each.severity == "error"
        )
        assert (found.rule, found.place.path) == ("immutable", f"{tmp_path}/{name}.yaml")
    labels = changed("cp.yaml", "  template:\n", "  template:\n    metadata: {labels: {a: b}}\n")
    assert compared(tmp_path, TREE, labels) == []
