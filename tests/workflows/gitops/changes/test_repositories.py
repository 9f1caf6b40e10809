"""Tests of `plan --git` and `verify` on repository layouts that `capi-rollout export` does not generate, such as
ClusterClass, Helm and Flux.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.judge.successor import BLANK_POOL
from tests.support.plan.removals import AUTOSCALED, NONE, Manifests, commit, compare, control_plane, deleted, outputs
from tests.support.verify import topology
from tests.support.verify.trees import CLUSTER, application, committed, flux, newer, report, written
from tests.workflows.gitops.changes.test_files import errors, why
from workflows.gitops.range_analysis import analyze_git_range
from workflows.plan.document import of_files
from workflows.plan.summaries import format_headline

pytestmark = pytest.mark.thorough

UPGRADE = ("v1.36.1", "v1.36.2")
SURGING = CLUSTER.replace('"0%"', "1")
CLASS_SURGING = topology.changed("class.yaml", "maxSurge: 0", "maxSurge: 1")


def upgraded(folder: Path, tree: Manifests):
    return compare(folder, tree, {"lab.yaml": tree["lab.yaml"].replace(*UPGRADE)})


def levels(folder: Path, files: Manifests, rule: str) -> list[str]:
    return [str(each.severity) for each in report(written(folder, files)).findings if each.rule == rule]


@pytest.mark.parametrize(
    ("change", "rule"),
    [
        (topology.changed("lab.yaml", "replicas: 3", "replicas: 1"), "control-plane-size"),
        (CLASS_SURGING, "max-surge"),
        (topology.changed("cp.yaml", "maxSurge: 0", "maxSurge: 1"), "max-surge"),
        ({"config.yaml": topology.config("config", "newest")}, "talos-version"),
    ],
)
def test_cluster_class_pools_are_validated_by_the_same_rules_as_explicitly_defined_pools(
    change: Manifests, rule: str, tmp_path: Path
) -> None:
    assert errors(upgraded(tmp_path, topology.TREE | change)) == {rule}


def test_cluster_class_version_upgrade_is_feasible_with_its_pools_replaced_in_sequence(tmp_path: Path) -> None:
    older = topology.TREE | topology.changed("lab.yaml", "v1.36.1", "v1.35.9")
    found = of_files(compare(tmp_path, older, topology.TREE))
    assert (format_headline(found.clusters[0]).partition(";")[0], found.insights) == (
        "feasible: 5 machines to replace in 3 pools, in the order below",
        (),
    )


@pytest.mark.deep
def test_plan_predicts_no_machine_replacements_for_a_new_or_empty_cluster_class_pool(tmp_path: Path) -> None:
    empty = topology.CLUSTER.replace("name: one", "name: one\n        replicas: 0")
    after = empty.replace(*UPGRADE)
    before = topology.TREE | CLASS_SURGING | {"lab.yaml": empty.partition("      - name: two")[0]}
    found = compare(tmp_path, before, {"lab.yaml": after})
    assert list(why(found)) == ["lab-control-plane"]
    assert errors(found) == {"max-surge"}, "the new pool has machines, and `verify` refuses its strategy"


def test_removing_defer_upgrade_annotation_is_reported_as_a_change_that_cannot_be_evaluated(tmp_path: Path) -> None:
    hold = "name: one\n        metadata: {annotations: {topology.cluster.x-k8s.io/defer-upgrade: ''}}"
    before = topology.TREE | topology.changed("lab.yaml", "name: one", hold)
    assert of_files(compare(tmp_path, before, topology.TREE)).unread == ("Cluster default/lab",)


def test_plan_allows_a_worker_upgrade_in_a_cluster_with_a_single_control_plane_machine(
    tmp_path: Path,
) -> None:
    single = control_plane(1)
    assert errors(commit(tmp_path, newer("workers", text=single)["lab/all.yaml"], single)) == set()


@pytest.mark.parametrize(("faulty", "expected"), [("default", {"max-surge"}), ("south", set())])
def test_same_named_pools_in_different_namespaces_are_validated_separately(
    faulty: str, expected: set[str], tmp_path: Path
) -> None:
    texts = {at: (SURGING if at == faulty else CLUSTER).replace("default", at) for at in ("default", "south")}
    before = {"lab/all.yaml": texts["default"], "lab/south.yaml": texts["south"], "by.yaml": flux("lab", "lab")}
    assert errors(compare(tmp_path, before, newer("workers", text=texts["default"]))) == expected


EMPTY = SURGING.replace("replicas: 4", "replicas: 0")


@pytest.mark.deep
@pytest.mark.parametrize(("before", "after"), [(EMPTY, EMPTY), (EMPTY, SURGING), (SURGING, EMPTY)])
def test_plan_predicts_no_replacements_for_a_pool_with_zero_replicas(before: str, after: str, tmp_path: Path) -> None:
    found = commit(tmp_path, after.replace(*UPGRADE), before)
    assert sorted(why(found)) == ["homelab-cp", "homelab-storage"]
    assert errors(found) == ({"max-surge"} if after == SURGING else set()), "`verify` spares only an empty pool"


@pytest.mark.parametrize("replicas", ["  replicas: 0\n", ""])
def test_autoscaled_pool_is_checked_for_max_surge_even_with_zero_or_absent_replicas(
    replicas: str, tmp_path: Path
) -> None:
    marks = "  annotations:" + AUTOSCALED.replace("'1'", "'0'") + "\n"
    before = EMPTY.replace("  replicas: 0\n", replicas).replace("  annotations:\n", marks)
    assert errors(commit(tmp_path, newer("workers", text=before)["lab/all.yaml"], before)) == {"max-surge"}


@pytest.mark.deep
def test_nonzero_max_surge_is_only_a_warning_for_a_pool_with_zero_replicas(tmp_path: Path) -> None:
    assert levels(tmp_path, {"all.yaml": EMPTY}, "max-surge") == ["warning"]
    assert [any(check_pool_strategy(replace(BLANK_POOL, replicas=number))) for number in (0, 1)] == [False, True]


def machines(*names: str, version: str = "v1.36.1", disk: str = "sda") -> str:
    """Return the manifests of a Cluster whose Machines belong to no pool. Those named `cp…` form its control plane."""
    text = topology.item("cluster.x-k8s.io/v1beta1", "Cluster", "edge")
    for name in names:
        reference = f"{{apiVersion: {topology.METAL}, kind: MetalMachine, name: {name}}}"
        spec = f"{{clusterName: edge, version: {version}, infrastructureRef: {reference}}}"
        labels = "labels: {cluster.x-k8s.io/control-plane: ''}, " * name.startswith("cp")
        text += topology.item("cluster.x-k8s.io/v1beta1", "Machine", name, spec).replace("{name", f"{{{labels}name")
        text += topology.item(topology.METAL, "MetalMachine", name, f"{{disk: {disk}}}")
    return text


@pytest.mark.parametrize(
    ("after", "kind"), [(machines("a", version="v1.36.2"), "Machine"), (machines("a", disk="sdb"), "MetalMachine")]
)
def test_plan_reports_that_it_cannot_evaluate_a_change_to_a_machine_that_belongs_to_no_pool(
    after: str, kind: str, tmp_path: Path
) -> None:
    found = of_files(commit(tmp_path, after, machines("a")))
    assert (found.unread, [text for text in outputs(found) if NONE in text]) == ((f"{kind} default/a",), [])


@pytest.mark.parametrize(
    ("before", "after", "code"),
    [
        ("a b", "a", 0),
        ("cp1 cp2 cp3 cp4", "cp1 cp2 cp3", 0),
        ("cp1 cp2 cp3", "cp1 cp2", 3),
        ("cp1 cp2 cp3", "cp1 cp4 cp5", 3),
    ],
)
def test_plan_counts_the_deletion_of_a_standalone_machine_manifest(
    before: str, after: str, code: int, tmp_path: Path
) -> None:
    found = of_files(commit(tmp_path, machines(*after.split()), machines(*before.split())))
    assert (deleted(found), found.exit) == (dict.fromkeys(set(before.split()) - set(after.split()), 1), code)


def test_verify_warns_about_a_machine_that_belongs_to_no_pool(tmp_path: Path) -> None:
    assert levels(tmp_path, {"all.yaml": machines("a")}, "unread") == ["warning"]


CHART = {
    "chart/Chart.yaml": "name: lab\n",
    "chart/templates/all.yaml": CLUSTER,
    "app.yaml": application(source="path: chart"),
}


@pytest.mark.parametrize("commits", ["HEAD~", "HEAD~.."])
def test_helm_chart_is_planned_from_its_rendered_output_only_if_a_helm_binary_is_given(
    commits: str, tmp_path: Path
) -> None:
    helm = written(tmp_path, {"helm": '#!/bin/sh\nfor chart; do :; done\ncat "$chart"/templates/*\n'}) / "helm"
    helm.chmod(0o755)
    folder = committed(written(tmp_path / "tree", CHART))
    committed(written(folder, {"chart/templates/all.yaml": newer("workers")["lab/all.yaml"]}))
    rendered, unrendered = (
        of_files(analyze_git_range(str(folder), commits, str(helm))),
        of_files(analyze_git_range(str(folder), commits)),
    )
    assert (format_headline(rendered.clusters[0]).partition(";")[0], rendered.unread) == (
        "feasible: 4 machines to replace",
        (),
    )
    assert (unrendered.clusters, unrendered.unread) == ((), ("Application lab",))


def release(spec: str) -> str:
    return topology.item("helm.toolkit.fluxcd.io/v2", "HelmRelease", "edge", f"{{{spec}}}")


EXTERNAL = "chart: {spec: {chart: cluster, sourceRef: {kind: HelmRepository, name: charts}}}"
SOURCES = (
    "{sources: [{repoURL: https://charts.example.org, chart: cluster, helm: {valueFiles: [$values/edge/values.yaml]}},"
    " {repoURL: https://git.example.org/lab.git, ref: values}]}"
)
INPUTS = {
    "values-from": {
        "by.yaml": release(f"{EXTERNAL}, valuesFrom: [{{kind: ConfigMap, name: values}}]"),
        "input.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: values}\ndata: {values.yaml: 'a: v1.36.1'}\n",
    },
    "oci-tag": {
        "by.yaml": release("chartRef: {kind: OCIRepository, name: cluster}"),
        "input.yaml": topology.item("source.toolkit.fluxcd.io/v1", "OCIRepository", "cluster", "{ref: {tag: v1.36.1}}"),
    },
    "values-file": {
        "by.yaml": topology.item("argoproj.io/v1alpha1", "Application", "edge", SOURCES),
        "edge/values.yaml": "version: v1.36.1\n",
    },
    "k3s": {"by.yaml": topology.item("helm.cattle.io/v1", "HelmChart", "edge", "{set: {version: v1.36.1}}")},
}


@pytest.mark.parametrize("case", INPUTS)
def test_plan_reports_that_it_cannot_evaluate_a_changed_version_or_values_of_an_external_helm_chart(
    case: str, tmp_path: Path
) -> None:
    before = INPUTS[case]
    assert of_files(compare(tmp_path, before, {"README.md": "Notes\n"})).unread == ()
    for after in ({path: text.replace(*UPGRADE) for path, text in before.items()}, before | {"by.yaml": ""}):
        (name,) = of_files(analyze_git_range(str(written(tmp_path, after)), "HEAD")).unread
        assert name.endswith("edge")


def test_plan_reports_that_it_cannot_evaluate_a_kustomization_that_failed_to_build_before_the_commit(
    tmp_path: Path,
) -> None:
    before = {
        "lab/all.yaml": CLUSTER,
        "by.yaml": flux("lab", "lab"),
        "lab/kustomization.yaml": "resources: [al.yaml]\n",
    }
    before["other.yaml"] = topology.CLUSTER
    found = of_files(compare(tmp_path, before, {"lab/kustomization.yaml": "resources: [all.yaml]\n"}))
    assert found.unread == ("Kustomization lab",)


def test_change_to_cluster_that_no_gitops_tool_applies_is_reported_as_not_evaluated(tmp_path: Path) -> None:
    by_hand = CLUSTER.replace("homelab", "south")
    before = {"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab"), "manual/south.yaml": by_hand}
    found = of_files(compare(tmp_path, before, {"manual/south.yaml": by_hand.replace("replicas: 4", "replicas: 1")}))
    assert (found.exit, found.unread) == (0, ("MachineDeployment default/south-workers",))


WITHOUT_WAVES = CLUSTER.replace("argocd.argoproj.io/sync-wave", "example.org/note")
FLUX_ONLY = {
    "lab/all.yaml": WITHOUT_WAVES,
    "lab/secret.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nsops: {mac: x}\n",
    "flux/kustomization.yaml": "resources: [apps.yaml]\n",
    "flux/apps.yaml": flux("apps", "./apps"),
    "flux/lab.yaml": flux("lab", "./lab"),
    "flux/retired.yaml": flux("retired", "./retired"),
    "apps/shop.yaml": "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n",
}


@pytest.mark.deep
def test_a_tree_with_only_flux_gets_no_findings_about_argo_cd(tmp_path: Path) -> None:
    found = report(written(tmp_path, FLUX_ONLY)).findings
    assert [(each.rule, each.subject) for each in found] == [("unlisted", "Kustomization flux-system/lab")]


@pytest.mark.parametrize(
    "trace", [{"app.yaml": application("apps", "path: apps")}, {"lab/all.yaml": CLUSTER.replace('"-1"', '"9"')}]
)
def test_sync_waves_are_checked_in_a_flux_repository_that_also_shows_signs_of_using_argo_cd(
    trace: Manifests, tmp_path: Path
) -> None:
    assert "error" in levels(tmp_path, FLUX_ONLY | trace, "waves")
