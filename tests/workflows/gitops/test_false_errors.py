"""Tests that `verify` reports no false errors for trees that kustomize and Flux accept.

Content that it cannot evaluate is reported under the rule `unread`.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, committed, flux, report, said, unfolded, written

MACHINES = {"lab/all.yaml": CLUSTER, "flux/lab.yaml": flux("lab", "./lab")}
APP = {"flux/app.yaml": flux("app", "./apps/app", ", decryption: {provider: sops}")}
HERE = "apps/app/kustomization.yaml"
URL = "https://files.example.org/a.yaml"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: 'ENC[a]'}\nsops: {version: 3.9.0}\n"
UNREAD = {("unread", "warning")}


@pytest.mark.parametrize(
    "content",
    [
        f"configMapGenerator: [{{name: a, files: ['a={URL}']}}]",
        f"secretGenerator: [{{name: a, envs: ['{URL}']}}]",
        f"patches: [{{path: '{URL}'}}]",
        f"crds: ['{URL}']",
    ],
)
def test_file_referenced_by_url_is_not_fetched_and_gives_only_a_warning(content: str, tmp_path: Path) -> None:
    assert said(written(tmp_path, MACHINES | APP | {HERE: content})) == UNREAD


def test_patch_from_a_url_on_cluster_api_objects_is_an_error_because_it_cannot_be_verified(tmp_path: Path) -> None:
    files = {"lab/kustomization.yaml": f"resources: [all.yaml]\npatches: [{{path: '{URL}'}}]"}
    assert said(written(tmp_path, MACHINES | files)) == {("unread", "error")}


def test_folder_listed_under_generators_gives_only_a_warning_that_it_was_not_verified(tmp_path: Path) -> None:
    files = {
        HERE: "generators: [made]",
        "apps/app/made/kustomization.yaml": "resources: [map.yaml]",
        "apps/app/made/map.yaml": "apiVersion: builtin\nkind: ConfigMapGenerator\nmetadata: {name: a}\n",
    }
    assert said(written(tmp_path, MACHINES | APP | files)) == UNREAD


@pytest.mark.parametrize("content", ["resources: [s.yaml]", "secretGenerator: [{name: a, envs: [s.env]}]"])
def test_parent_kustomization_of_flux_decrypted_secrets_has_no_findings(content: str, tmp_path: Path) -> None:
    secret = {"apps/app/s.yaml": SECRET} if "s.yaml" in content else {"apps/app/s.env": "a=ENC[a]\n"}
    files = {HERE: content, "apps/kustomization.yaml": "resources: [app]"} | secret
    assert said(written(tmp_path, MACHINES | APP | files)) == set()


def test_verify_does_not_report_a_reference_as_dangling_if_a_kustomize_configuration_renames_it(tmp_path: Path) -> None:
    files = {
        "lab/kustomization.yaml": "namePrefix: north-\nconfigurations: [names.yaml]\nresources: [all.yaml]",
        "lab/names.yaml": "nameReference: [{kind: Cluster, fieldSpecs: [{path: spec/clusterName}]}]",
    }
    assert said(written(tmp_path, MACHINES | files)) == {("unread", "error")}


@pytest.mark.parametrize(("there", "rules"), [(False, ["build"]), (True, ["plaintext-secret"])])
@pytest.mark.thorough
def test_secret_generator_files_are_found_relative_to_a_kustomization_at_the_repository_root(
    there: bool, rules: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {"kustomization.yaml": "secretGenerator: [{name: a, envs: [a.env]}]"}
    monkeypatch.chdir(committed(written(tmp_path, files | ({"a.env": "a=b\n"} if there else {}))))
    found = report(Path()).findings
    assert ([each.rule for each in found], [each for each in found if " /" in each.next_command]) == (rules, [])


@pytest.mark.thorough
@pytest.mark.parametrize("entry", ["../../../outside", "../../../gone.yaml", "link"])
def test_kustomize_base_outside_the_repository_gives_exactly_one_build_error(entry: str, tmp_path: Path) -> None:
    written(tmp_path, {"outside/kustomization.yaml": "resources: []"})
    folder = written(tmp_path / "repository", MACHINES | APP | {HERE: f"resources: [{entry}]"})
    (folder / "apps/app/link").symlink_to(tmp_path / "outside")
    found = report(committed(folder)).findings
    assert [(each.rule, each.place.path) for each in found] == [("build", f"{folder}/{HERE}")]


@pytest.mark.parametrize("other", ["south/template.yaml", "north/flavor.yaml"])
@pytest.mark.thorough
def test_each_clusterctl_template_is_verified_independently_of_the_others(other: str, tmp_path: Path) -> None:
    whole = unfolded(CLUSTER).replace("homelab", "${NAME}")
    control_plane = "---\n".join(each for each in whole.split("---\n") if "\nkind: MachineDeployment\n" not in each)
    files = {"north/template.yaml": control_plane.replace("sync-wave: '0'", "sync-wave: '-9'"), other: whole}
    found = report(written(tmp_path, files))
    assert found.undeployed_object_count > 0
    assert [each for each in found.findings if each.rule == "waves"] == []
