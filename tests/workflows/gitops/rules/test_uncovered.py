"""A config file that names a missing cluster is an error if a cluster of the tree is left without an entry."""

from pathlib import Path

import pytest

from tests.support.plan.removals import compare
from tests.support.verify import topology
from tests.support.verify.trees import CLUSTER, flux, line_of, report, written
from workflows.plan.document import of_files
from workflows.yamls.header import GENERATED_HEADER

TREE = {"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab")}
MISSPELT = TREE | {"rollout.yaml": "clusters:\n- name: home-lab\n"}


def found(folder: Path, files: dict[str, str], **options: object) -> list[tuple[str, str, str]]:
    findings = report(written(folder, files), **options).findings
    return [(str(each.severity), each.subject, line_of(each)) for each in findings if each.rule == "cluster-name"]


def release(name: str, values: str = "{}") -> dict[str, str]:
    spec = f"{{chart: {{spec: {{chart: c, sourceRef: {{kind: HelmRepository, name: r}}}}}}, values: {values}}}"
    return {"release.yaml": topology.item("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, spec)}


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ("clusters:\n- name: home-lab", [("error", "Cluster default/home-lab", "- name: home-lab")]),
        ("clusters:\n- name: homelab\n  namespace: lab", [("error", "Cluster lab/homelab", "  namespace: lab")]),
        ("clusters:\n- name: homelab", []),
        ("clusters:\n- name: homelab\n- name: elsewhere", []),
        ("kind: Rollout\nclusters:\n- name: home-lab", []),
    ],
)
def test_missing_cluster_is_an_error_only_beside_one_without_an_entry(
    config: str, expected: list[object], tmp_path: Path
) -> None:
    assert found(tmp_path, TREE | {"rollout.yaml": config}) == expected


def test_cluster_that_nothing_applies_needs_no_entry(tmp_path: Path) -> None:
    files = {
        "samples/all.yaml": CLUSTER.replace("homelab", "sample"),
        "rollout.yaml": "clusters: [{name: homelab}, {name: far}]",
    }
    assert found(tmp_path, TREE | files) == []


@pytest.mark.parametrize(("header", "count"), [(GENERATED_HEADER, 1), ("", 0)])
def test_only_a_handwritten_pool_shows_that_the_named_cluster_exists(header: str, count: int, tmp_path: Path) -> None:
    pool = topology.item("cluster.x-k8s.io/v1beta2", "MachineDeployment", "w", "{clusterName: home-lab}")
    assert len(found(tmp_path, MISSPELT | {"lab/pool.yaml": header + pool})) == count


@pytest.mark.parametrize(
    ("more", "level"),
    [
        (release("metrics"), "error"),
        ({"web/kustomization.yaml": "helmCharts: [{name: web}]"}, "error"),
        ({"broken.yaml": "a: ["}, "error"),
        (release("home"), "warning"),
        (release("edge", "{name: home-lab}"), "warning"),
        ({"web/kustomization.yaml": "helmCharts: [{name: c, valuesFile: v.yaml}]", "web/v.yaml": "name: home-lab"}, "warning"),
        ({"web/kustomization.yaml": "resources: ['git@git.example.org:more.git']"}, "warning"),
        ({"web/kustomization.yaml": "resources: [gone.yaml]"}, "warning"),
        ({"more.yaml": flux("more", "clusters", source="kind: OCIRepository, name: more")}, "warning"),
        ({"broken.yaml": "name: [home-lab"}, "warning"),
        ({"lab/more.yaml": topology.item("cluster.x-k8s.io/v1beta2", "Cluster", "'$${SITE}'")}, "warning"),
    ],
)  # fmt: skip
def test_it_is_a_warning_if_something_unread_may_hide_the_named_cluster(
    more: dict[str, str], level: str, tmp_path: Path
) -> None:
    assert [each[0] for each in found(tmp_path, MISSPELT | more)] == [level]


def test_excluded_files_may_hide_the_named_cluster(tmp_path: Path) -> None:
    assert [each[0] for each in found(tmp_path, MISSPELT | {"far/a.yaml": "a: 1"}, exclude_patterns=("far",))] == [
        "warning"
    ]


@pytest.mark.thorough
def test_plan_is_not_feasible_with_a_misspelt_cluster(tmp_path: Path) -> None:
    plan = of_files(compare(tmp_path, MISSPELT, {"lab/all.yaml": CLUSTER.replace("v1.36.1", "v1.36.2")}))
    assert (plan.exit, plan.unread) == (3, ())
    assert "cluster-name" in {each.rule for each in plan.insights if each.level == "error"}
