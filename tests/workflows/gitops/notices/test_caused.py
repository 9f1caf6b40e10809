"""`plan --git` shows every error of `verify` that the range causes, on any object, and no old one."""

from pathlib import Path

import pytest

from tests.support.plan.removals import Manifests, compare
from tests.support.verify.trees import CLUSTER, committed, flux, said, written
from workflows.gitops.range_analysis import RangeAnalysis, analyze_git_range
from workflows.plan.document import of_files

pytestmark = pytest.mark.thorough
TREE = {"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab") + flux("web", "web"), "web/a.yaml": ""}
SERVER = (
    "apiVersion: metal.sidero.dev/v1alpha2\nkind: {}\nmetadata: {{name: a}}\n"
    "spec: {{strategicPatches: ['machin: {{}}']}}\n"
)
PERMIT = (
    "apiVersion: capi-rollout.github.io/v1alpha1\nkind: RolloutPermit\n"
    "metadata: {name: capi-rollout-homelab, namespace: default}\n"
)
TEMPLATE = "apiVersion: argoproj.io/v1alpha1\nkind: WorkflowTemplate\nmetadata: {name: capi-rollout-orchestrator}\n"
SOURCE = (
    "apiVersion: argoproj.io/v1alpha1\nkind: EventSource\nmetadata: {name: a}\nspec: {resource: {md-upsert: {a: b}}}\n"
)
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData: {password: hunter2}\n"
MOVING = "namespace: argo-events\nresources: [a.yaml]\n"
MISTAKES: dict[str, tuple[str, Manifests]] = {
    "ServerClass": ("talos-patch", {"web/a.yaml": SERVER.format("ServerClass")}),
    "Server": ("talos-patch", {"web/a.yaml": SERVER.format("Server")}),
    "moved permit": ("namespace", {"web/a.yaml": PERMIT, "web/kustomization.yaml": MOVING}),
    "no mutex": ("lock", {"web/a.yaml": TEMPLATE}),
    "trigger on workers": ("md-upsert", {"web/a.yaml": SOURCE}),
    "Secret": ("plaintext-secret", {"lab/secret.yaml": SECRET}),
    "idle pool": ("max-surge", {"lab/all.yaml": CLUSTER.replace('"0%"', "1")}),
    "second applier": ("twice", {"more.yaml": flux("again", "lab")}),
}


def errors(files: RangeAnalysis) -> list[str]:
    return [insight.rule for insight in files.notices if insight.level == "error"]


@pytest.mark.parametrize("case", MISTAKES)
def test_error_is_shown_once_and_only_for_the_range_that_causes_it(case: str, tmp_path: Path) -> None:
    rule, mistake = MISTAKES[case]
    files = compare(tmp_path, TREE, mistake)
    assert (rule, "error") in said(tmp_path)
    assert errors(files).count(rule) == 1
    assert of_files(files).exit == 3

    committed(tmp_path)
    shifted = {path: f"# a comment\n{text}" for path, text in mistake.items()}
    assert errors(analyze_git_range(str(written(tmp_path, shifted)), "HEAD")) == []


@pytest.mark.deep
def test_old_error_in_a_renamed_file_is_not_new(tmp_path: Path) -> None:
    committed(written(tmp_path, TREE | {"web/a.yaml": TEMPLATE}))
    (tmp_path / "web/a.yaml").rename(tmp_path / "web/b.yaml")
    assert errors(analyze_git_range(str(tmp_path), "HEAD")) == []


def test_old_error_does_not_hide_the_same_one_in_another_file(tmp_path: Path) -> None:
    files = compare(tmp_path, TREE | {"web/a.yaml": SECRET}, {"lab/secret.yaml": SECRET})
    assert errors(files) == ["plaintext-secret"]


@pytest.mark.deep
def test_secret_that_git_stores_encrypted_is_no_error(tmp_path: Path) -> None:
    before = TREE | {"web/secret.yaml": "\0GITCRYPT\0stored"}
    assert errors(compare(tmp_path, before, {"web/secret.yaml": SECRET})) == []
