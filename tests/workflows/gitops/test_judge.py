"""How the findings of all rules are combined: their severity, deduplication and the report's counts."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, SETTINGS, application, committed, report, said, written

BROKEN = "a: 1\na: 2\n"
SAMPLE = {"samples/all.yaml": CLUSTER.replace("homelab", "sample")}


@pytest.mark.parametrize(
    ("more", "level"),
    [
        ({"lab/more.yaml": BROKEN}, "error"),
        ({"lab/more.yaml": BROKEN, "by.yaml": application()}, "warning"),
        ({"samples/more.yaml": BROKEN, "by.yaml": application(), **SAMPLE}, "warning"),
        ({"lab/all.yaml": BROKEN, "by.yaml": application(), **SAMPLE}, "error"),
    ],
    ids=["any-may-be-applied", "unlisted", "of-a-sample", "applied"],
)
@pytest.mark.thorough
def test_unreadable_file_is_an_error_only_if_it_may_be_applied(
    more: dict[str, str], level: str, tmp_path: Path
) -> None:
    """Invalid YAML is an error, unless the repository's Applications show that the file is never deployed."""
    assert ("not-yaml", level) in said(written(tmp_path, KUSTOMIZED | more))
    assert len([each for each in report(tmp_path).findings if each.rule == "not-yaml"]) == 1


@pytest.mark.thorough
def test_mistake_in_a_kustomize_base_that_two_overlays_share_is_reported_only_once(
    tmp_path: Path,
) -> None:
    files = {"base/all.yaml": CLUSTER.replace('"0%"', "1"), "base/kustomization.yaml": "resources: [all.yaml]\n"}
    files |= {f"{each}/kustomization.yaml": "resources: [../base]\n" for each in ("lab", "sample")}
    (found,) = report(written(tmp_path, files | SETTINGS | {"by.yaml": application()})).findings
    assert found.rule == "max-surge"
    assert str(found.severity) == "error"
    assert "nothing in this tree applies" not in found.description


@pytest.mark.thorough
def test_report_counts_files_objects_and_unapplied_objects(tmp_path: Path) -> None:
    found = report(written(tmp_path, KUSTOMIZED | SAMPLE | {"by.yaml": application()}))
    assert (found.file_count, found.checked_object_count, found.undeployed_object_count, found.excluded_file_count) == (
        5,
        7,
        7,
        0,
    )


@pytest.mark.thorough
def test_verify_report_gives_the_reason_if_it_could_not_compare_the_files_with_a_git_commit(tmp_path: Path) -> None:
    def compared(since: str = "HEAD") -> tuple[str, str, bool]:
        found = report(tmp_path, base_revision=since)
        return found.comparison_error, found.fetch_command, found.is_unchanged

    written(tmp_path, KUSTOMIZED)
    assert compared() == (f"{tmp_path} is not in a git repository", "", False)
    committed(tmp_path)
    assert compared() == ("", "", True)
    missing = "there is no commit origin/x in this repository"
    assert compared("origin/x") == (missing, "git fetch origin x:refs/remotes/origin/x", False)
    written(tmp_path, {"new.yaml": "a: 1\n"})
    assert compared() == ("", "", False)


HELM = """#!/bin/sh
echo run >> "$0.runs"
cat <<END
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: MetalMachineTemplate
metadata: {name: lab}
spec: {template: {spec: {given: "$*"}}}
END
"""
"""A fake helm that renders its arguments into an object."""


@pytest.mark.deep
def test_verify_renders_a_helm_chart_only_once_if_there_are_no_uncommitted_changes(
    tmp_path: Path,
) -> None:
    helm = written(tmp_path, {"helm": HELM}) / "helm"
    helm.chmod(0o755)
    old = application(source="path: chart", more="    helm: {parameters: [{name: disk, value: sda}]}\n")
    tree = committed(written(tmp_path / "tree", {"chart/Chart.yaml": "name: x\n", "by.yaml": old}))
    assert said(tree, helm_path=str(helm)) == set()
    assert (tmp_path / "helm.runs").read_text().count("run") == 1
    written(tree, {"by.yaml": old.replace("sda", "sdb")})
    assert said(tree, helm_path=str(helm)) == {("immutable", "error")}
