"""Files that are easy to overlook: in hidden folders, with a misspelt apiVersion, beside a chart, or ignored by git."""

from pathlib import Path

import pytest

from tests.support.verify.trees import (
    CLUSTER,
    KUSTOMIZED,
    SETTINGS,
    application,
    committed,
    flux,
    report,
    said,
    written,
)

SURGING = CLUSTER.replace("maxSurge: 0", "maxSurge: 1")
SURGE = ("max-surge", "error")
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
RECURSING = application(more="    directory: {recurse: true}\n")


@pytest.mark.parametrize(
    ("by", "folder", "applied"),
    [
        (RECURSING, ".old", True),
        (RECURSING, ".git", False),
        (application(), ".old", False),
        (flux("lab", "lab"), "a/.old", True),
        (flux("lab", "lab"), ".github", False),
    ],
)
def test_folder_whose_name_starts_with_a_dot_is_verified_only_if_argo_cd_or_flux_would_apply_it(
    by: str, folder: str, applied: bool, tmp_path: Path
) -> None:
    written(tmp_path, {"by.yaml": by, "lab/a.yaml": MAP, f"lab/{folder}/all.yaml": SURGING})
    assert (SURGE in said(tmp_path)) is applied
    assert SURGE not in said(tmp_path, exclude_patterns=(f"lab/{folder}",))


@pytest.mark.thorough
def test_immutable_field_change_is_detected_in_a_hidden_folder_that_argo_cd_applies(tmp_path: Path) -> None:
    committed(written(tmp_path, {"by.yaml": RECURSING, "lab/a.yaml": MAP, "lab/.old/all.yaml": CLUSTER}))
    written(tmp_path, {"lab/.old/all.yaml": CLUSTER.replace("clusterName: homelab", "clusterName: other")})
    assert ("immutable", "error") in said(tmp_path)


@pytest.mark.parametrize(
    ("kind", "version", "slip"),
    [
        ("MachineDeployment", "cluster.x-k8s.oi/v1beta2", True),
        ("MachineDeployment", "cluster.k8s.io/v1beta2", True),
        ("MachineDeployment", "cluster.x-k8s.io", True),
        ("MachineDeployment", "v1beta2", True),
        ("TalosControlPlane", "cluster.x-k8s.io/v1alpha3", True),
        ("Sensor", "argoporj.io/v1alpha1", True),
        ("MachineDeployment", "cluster.x-k8s.io/v1beta2", False),
        ("MachineDeployment", "cluster.k8s.io/v1alpha1", False),
        ("MachineDeployment", "machine.sapcloud.io/v1alpha1", False),
        ("MachineHealthCheck", "machine.openshift.io/v1beta1", False),
        ("Cluster", "kind.x-k8s.io/v1alpha4", False),
        ("Cluster", "cluster.karmada.io/v1alpha1", False),
        ("Cluster", "postgresql.cnpg.io/v1", False),
    ],
)
def test_verify_reports_a_misspelt_api_version_but_not_a_similar_api_group_of_another_project(
    kind: str, version: str, slip: bool, tmp_path: Path
) -> None:
    written(tmp_path, {"a.yaml": MAP.replace("v1", version).replace("ConfigMap", kind)})
    assert (("malformed", "error") in said(tmp_path)) is slip


def test_misspelt_api_version_is_reported_at_its_line(tmp_path: Path) -> None:
    written(tmp_path, {"a.yaml": "kind: Sensor\nmetadata: {name: a}\napiVersion: argoporj.io/v1alpha1\n"})
    assert [each.place.line for each in report(tmp_path).findings if each.rule == "malformed"] == [3]


@pytest.mark.thorough
@pytest.mark.parametrize("by", ["", application(), flux("lab", "lab")])
def test_git_ignored_kustomization_resource_is_a_build_error(by: str, tmp_path: Path) -> None:
    committed(written(tmp_path, KUSTOMIZED | {"by.yaml": by, ".gitignore": "all.yaml\n"}))
    (found,) = (each for each in report(tmp_path).findings if each.rule == "build")
    assert (found.severity, found.place.path) == ("error", f"{tmp_path}/lab/kustomization.yaml")
    assert found.next_command == f"git check-ignore -v {tmp_path}/lab/all.yaml"


@pytest.mark.thorough
@pytest.mark.parametrize(("by", "wrong"), [("", False), (application(), True)])
def test_git_ignored_config_map_generator_file_is_an_error_only_if_an_application_deploys_the_folder(
    by: str, wrong: bool, tmp_path: Path
) -> None:
    generating = "resources: [all.yaml]\nconfigMapGenerator: [{name: a, envs: [a.env]}]\n"
    files = {"lab/kustomization.yaml": generating, "lab/a.env": "a=b\n", "by.yaml": by, ".gitignore": "a.env\n"}
    assert (("build", "error") in said(committed(written(tmp_path, KUSTOMIZED | files)))) is wrong


@pytest.mark.thorough
def test_verify_reports_a_build_error_at_a_git_ignored_file_that_a_flux_kustomization_needs(tmp_path: Path) -> None:
    files = {f"top/{path}": text for path, text in KUSTOMIZED.items()}
    files |= {"by.yaml": flux("top", "top"), ".gitignore": "all.yaml\n"}
    found = report(committed(written(tmp_path, files))).findings
    assert [each.place.path for each in found if each.rule == "build"] == [f"{tmp_path}/top/lab/all.yaml"]


@pytest.mark.thorough
def test_verify_reports_no_build_error_if_the_folder_being_verified_is_itself_ignored_by_git(tmp_path: Path) -> None:
    committed(written(tmp_path, KUSTOMIZED | {".gitignore": "lab/\n"}))
    assert ("build", "error") not in said(tmp_path / "lab")


@pytest.mark.parametrize("path", ["lab/all.yaml", "lab/templates/all.yaml", "all.yaml"])
def test_verify_checks_plain_manifests_even_if_the_repository_root_is_a_helm_chart(path: str, tmp_path: Path) -> None:
    files = {"Chart.yaml": "name: x\n", "templates/deep/a.yaml": "a: [", path: SURGING}
    assert said(written(tmp_path, files | SETTINGS)) == {SURGE, ("unread", "warning")}
