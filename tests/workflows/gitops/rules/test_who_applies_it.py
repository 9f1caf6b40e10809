"""Tests of the `verify` rules about how objects are deployed: overridden namespaces, files missing from a
kustomization, duplicates and external sources.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, application, flux, report, said, texts, told, written
from workflows.gitops.findings import Severity

CLASSY = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {name: classy}\nspec: {topology: {class: x}}\n"
OTHER = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: {0}, namespace: a}}\n"


@pytest.mark.parametrize(
    ("item", "expected"),
    [
        (OTHER.format("shop"), []),
        (OTHER.format("capi-rollout-sensor"), [("error", "namespace: b")]),
        (CLUSTER.split("---\n")[1], [("error", "namespace: b")]),
        (CLUSTER.split("---\n")[1].replace("namespace: default", "namespace: b"), []),
    ],
    ids=["somebody's", "the-orchestrator's", "a-cluster", "there-already"],
)
def test_kustomize_may_not_override_the_namespace_of_cluster_api_objects_or_capi_rollout_objects(
    item: str, expected: list[tuple[str, str]], tmp_path: Path
) -> None:
    files = {"x/kustomization.yaml": "resources: [x.yaml]\nnamespace: b\n", "x/x.yaml": item}
    assert told(written(tmp_path, files), "namespace") == expected
    assert (
        all("`b` is forced on Cluster default/homelab" in each for each in texts(tmp_path, "namespace"))
        or "apps" in item
    )


@pytest.mark.parametrize(
    ("folder", "item", "expected"),
    [
        ("resources: [all.yaml]", OTHER.format("x"), set()),
        ("resources: [all.yaml]", CLASSY, {("unlisted", "warning")}),
        ("kind: Component\nresources: [all.yaml]", CLASSY, set()),
    ],
    ids=["somebody's", "a-cluster", "of-a-component"],
)
def test_verify_warns_about_a_cluster_manifest_that_the_kustomization_in_its_folder_does_not_list(
    folder: str, item: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    files = KUSTOMIZED | {"part/kustomization.yaml": folder, "part/all.yaml": OTHER.format("y"), "part/z.yaml": item}
    assert said(written(tmp_path, files)) == expected


@pytest.mark.parametrize(
    ("files", "command"),
    [
        ({"c.yaml": CLASSY}, "capi-rollout plan --cluster classy"),
        ({"c.yaml": CLASSY.replace("classy", "--all")}, "capi-rollout plan --cluster CLUSTER"),
        ({"by.yaml": application(source="chart: x")}, "argocd app manifests lab"),
        ({"by.yaml": flux("x", "./lab", source="kind: OCIRepository, name: x") + flux("y", "./gone")}, "flux "),
    ],
)
def test_verify_warns_about_manifests_that_it_cannot_read_and_suggests_a_command_to_inspect_them(
    files: dict[str, str], command: str, tmp_path: Path
) -> None:
    (found,) = (each for each in report(written(tmp_path, KUSTOMIZED | files)).findings if each.rule == "unread")
    assert found.severity == Severity.WARNING
    assert command in found.next_command


def test_verify_reports_one_error_if_two_applications_apply_the_same_object(tmp_path: Path) -> None:
    files = {"lab/a.yaml": CLASSY, "by.yaml": application("first") + application("second")}
    (found,) = texts(written(tmp_path, files), "twice")
    assert "Application argocd/second: applies Cluster classy, which Application first applies too" in found
    assert told(tmp_path, "twice") == [("error", "apiVersion: argoproj.io/v1alpha1")]


def test_object_defined_in_two_files_is_reported_as_a_duplicate_in_the_second_file(tmp_path: Path) -> None:
    assert told(written(tmp_path, {"a.yaml": CLASSY, "b.yaml": f"# again\n{CLASSY}"}), "twice") == [
        ("error", CLASSY.splitlines()[0])
    ]
    (found,) = texts(tmp_path, "twice")
    assert f"is also in {tmp_path}/a.yaml:1" in found


def test_verify_does_not_report_two_manifests_as_duplicates_if_their_name_is_a_placeholder(
    tmp_path: Path,
) -> None:
    template = CLASSY.replace("classy", "'${CLUSTER_NAME}'")
    assert told(written(tmp_path, {"a.yaml": template, "b.yaml": template}), "twice") == []


def test_warning_for_a_file_that_no_kustomization_lists_names_the_nearest_kustomization(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/parts/deep/z.yaml": CLASSY, "lab/parts/kustomization.yaml": "resources: [y.yaml]\n"}
    (found,) = texts(written(tmp_path, files | {"lab/parts/y.yaml": OTHER.format("y")}), "unlisted")
    assert f"expected in `resources` of {tmp_path}/lab/parts:" in found
