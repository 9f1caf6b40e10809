"""Comparing with a commit: `verify` fails if it cannot make the comparison that `--since` requests."""

from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, SETTINGS, changes, committed, git, report, said, written
from workflows.cli import app
from workflows.gitops.repository import documents
from workflows.gitops.repository.git import Repository


def run(folder: Path, monkeypatch: pytest.MonkeyPatch, *arguments: str) -> Result:
    monkeypatch.chdir(folder)
    return CliRunner().invoke(app, ["verify", ".", *arguments])


@pytest.mark.thorough
def test_verify_exits_with_code_2_and_suggests_git_fetch_if_the_since_commit_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    committed(written(tmp_path, KUSTOMIZED))
    result = run(tmp_path, monkeypatch, "--since", "origin/main", "-o", "github")
    assert result.exit_code == 2
    assert "Next:\n      git fetch origin main" in result.stderr
    assert result.stdout.startswith("::error title=since::changes were not verified: there is no commit origin/main in")
    assert run(tmp_path, monkeypatch, "--since", "HEAD").exit_code == 0


@pytest.mark.deep
def test_commit_missing_from_shallow_clone_suggests_unshallow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    origin = committed(written(tmp_path / "origin", KUSTOMIZED))
    first = git(origin, "rev-parse", "HEAD").strip()
    committed(written(origin, {"x.yaml": "a: 1\n"}))
    git(tmp_path, "clone", "-q", "--depth", "1", f"file://{origin}", "clone")
    result = run(tmp_path / "clone", monkeypatch, "--since", first, "-o", "github")
    assert result.exit_code == 2
    assert "in a shallow clone. Next: git fetch --unshallow" in result.stdout
    git(tmp_path / "clone", "fetch", "-q", "--unshallow")
    assert run(tmp_path / "clone", monkeypatch, "--since", first).exit_code == 0


@pytest.mark.thorough
def test_verify_outside_a_git_repository_exits_2_only_if_the_since_flag_is_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED)
    assert run(tmp_path, monkeypatch).exit_code == 0
    assert run(tmp_path, monkeypatch, "--since", "HEAD").exit_code == 2


def test_error_finding_gives_exit_code_3_even_if_the_since_commit_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written(tmp_path, KUSTOMIZED | {"lab/more.yaml": "a: 1\na: 2\n"})
    assert run(tmp_path, monkeypatch, "--since", "gone").exit_code == 3


SITES = {f"{site}/cluster.yaml": CLUSTER for site in ("site-a", "site-b")} | SETTINGS


@pytest.mark.deep
def test_same_named_clusters_in_two_folders_are_not_compared_with_each_other(tmp_path: Path) -> None:
    other = CLUSTER.replace("talosVersion: v1.13", "talosVersion: v1.12").replace("v1.36.1", "v1.35.1")
    committed(written(tmp_path, SITES | {"site-b/cluster.yaml": other}))
    assert said(tmp_path) == set()
    written(tmp_path, {"site-c/cluster.yaml": other})
    assert said(tmp_path) == {("unread", "warning")}  # the new objects may replace ones that exist outside of git
    committed(tmp_path)
    written(tmp_path, {"site-b/cluster.yaml": other.replace("/dev/sda", "/dev/sdb")})
    (found,) = report(tmp_path).findings
    assert found.rule == "immutable"
    assert found.place.path.endswith("site-b/cluster.yaml")


@pytest.mark.thorough
def test_immutable_field_change_is_detected_when_the_object_moves_to_another_file(tmp_path: Path) -> None:
    committed(written(tmp_path, KUSTOMIZED))
    written(
        tmp_path,
        {"lab/new.yaml": CLUSTER.replace("/dev/sda", "/dev/sdb"), "lab/kustomization.yaml": "resources: [new.yaml]\n"},
    )
    (tmp_path / "lab/all.yaml").unlink()
    assert said(tmp_path) == {("immutable", "error")}


METAL3 = """
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3MachineTemplate
metadata: {name: m3, namespace: default}
spec: {nodeReuse: false, template: {spec: {automatedCleaningMode: metadata, image: {url: a}}}}
"""


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("nodeReuse: false", "nodeReuse: true", set()),
        ("automatedCleaningMode: metadata", "automatedCleaningMode: disabled", set()),
        ("url: a", "url: b", {("immutable", "error")}),
        (
            "nodeReuse: false, template: {spec: {automatedCleaningMode: metadata, image: {url: a",
            "nodeReuse: true, template: {spec: {image: {url: b",
            {("immutable", "error")},
        ),
    ],
)
def test_verify_allows_edits_to_the_mutable_fields_of_a_metal3_machine_template(
    old: str, new: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    before = KUSTOMIZED | {"lab/all.yaml": CLUSTER + METAL3}
    assert changes(tmp_path, before, {"lab/all.yaml": CLUSTER + METAL3.replace(old, new)}) == expected


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("url: a}", "url: a}, more: null", set()),
        ("url: a}, more: null", "url: a}", set()),
        ("url: a}, more: null", "url: a}, more: x", {("immutable", "error")}),
        ("url: a}, more: x", "url: a}, more: null", {("immutable", "error")}),
        ("url: a}, more: [1]", "url: a}, more: [1, 2]", {("immutable", "error")}),
        ("url: a}, more: x", "url: a}", {("immutable", "error")}),
    ],
)
def test_changing_an_immutable_template_is_an_error_unless_only_a_null_field_is_added_or_removed(
    old: str, new: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    before, after = ({"m.yaml": METAL3.replace("url: a}", each)} for each in (old, new))
    assert changes(tmp_path, before, after) == expected


@pytest.mark.deep
def test_a_file_that_did_not_change_is_parsed_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    committed(written(tmp_path, KUSTOMIZED | {f"apps/{number}.yaml": f"a: {number}\n" for number in range(20)}))
    written(tmp_path, {"apps/3.yaml": "a: new\n"})
    parsed: list[str] = []
    real = documents.parse_documents

    def counted(text: str, path: str, *more: Any) -> object:
        parsed.append(path)
        return real(text, path, *more)

    monkeypatch.setattr(documents, "parse_documents", counted)
    report(tmp_path)
    assert len([path for path in parsed if path.endswith("apps/3.yaml")]) == 2
    assert (
        max(parsed.count(path) for path in parsed if path.endswith(".yaml") and "apps/3" not in path and "apps" in path)
        == 1
    )


@pytest.mark.deep
def test_only_changed_files_are_read_from_git(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    committed(written(tmp_path, KUSTOMIZED | {"apps/1.yaml": "a: 1\n", "apps/2.yaml": "a: 2\n"}))
    written(tmp_path, {"apps/1.yaml": "a: new\n"})
    asked: list[str] = []
    real = Repository.read_blob

    def counted(repository: Repository, id: str) -> bytes:
        asked.append(id)
        return real(repository, id)

    monkeypatch.setattr(Repository, "read_blob", counted)
    report(tmp_path)
    assert len(set(asked)) == 1


@pytest.mark.thorough
def test_since_value_cannot_inject_a_git_option(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    committed(written(tmp_path, KUSTOMIZED))
    result = run(tmp_path, monkeypatch, "--since=--output=pwned")
    assert result.exit_code == 2
    assert not (tmp_path / "pwned").exists()
