"""`verify` reports a rollout.yaml that does not load, without running or leaving the tree."""

import sys
from pathlib import Path

import pytest

from guards.checks.expression import CelMissing, find_compile_error
from tests.support.verify.trees import committed, report, said, texts, written
from workflows.yamls.header import GENERATED_HEADER, TEMPLATE_PATH

CONFIG = """\
image: {tag: "1"}
enforce: true
clusters:
- name: lab
  infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
"""
WITH_PATCH = CONFIG + "defaults: {strategicPatches: [{file: patch.txt}]}\n"


@pytest.mark.parametrize(
    ("config", "culprit"),
    [
        (CONFIG + "protcet: true\n", "rollout.yaml:6: protcet"),
        (CONFIG.replace("clusters:", "cluster:"), "rollout.yaml:3: cluster"),
        (WITH_PATCH, "patch.txt"),
    ],
    ids=["unknown-key", "no-clusters", "missing-patch"],
)
def test_config_file_that_does_not_load_is_an_error(config: str, culprit: str, tmp_path: Path) -> None:
    assert ("malformed", "error") in said(written(tmp_path, {"rollout.yaml": config}))
    (text,) = texts(tmp_path, "malformed")
    assert culprit in text


@pytest.mark.parametrize("text", ["kind: Rollout\nclusters: []\n", "image: web\n"])
def test_file_of_another_tool_passes(text: str, tmp_path: Path) -> None:
    assert said(written(tmp_path, {"rollout.yaml": text})) == set()


@pytest.mark.thorough
def test_valid_config_lacks_only_its_export(tmp_path: Path) -> None:
    text = WITH_PATCH.replace("enforce: true", "enforce: false")
    written(tmp_path, {"rollout.yaml": text, "patch.txt": "machine: {sysctls: {a: b}}\n"})
    assert said(tmp_path) == {("export", "error")}


@pytest.mark.thorough
def test_python_files_of_the_config_are_not_run(tmp_path: Path) -> None:
    config = CONFIG + "customize: code.py:change\nhooks: {beforeMachine: [{name: a, python: 'code.py:hook'}]}\n"
    written(tmp_path, {"rollout.yaml": config, "code.py": f"open('{tmp_path}/ran', 'w').close()"})
    assert said(tmp_path) == {("gate", "error"), ("export", "error")}  # it loads, and is not exported
    assert not (tmp_path / "ran").exists()


@pytest.mark.thorough
def test_patch_outside_the_repository_is_not_read(tmp_path: Path) -> None:
    written(tmp_path, {"outside.txt": "machine: {sysctls: {a: b}}\n"})
    tree = committed(written(tmp_path / "tree", {"rollout.yaml": WITH_PATCH.replace("patch.txt", "../outside.txt")}))
    assert said(tree) == {("malformed", "error")}
    (tree / "patch.txt").symlink_to("../outside.txt")
    assert said(written(tree, {"rollout.yaml": WITH_PATCH})) == {("unread", "warning")}


@pytest.mark.parametrize(
    ("path", "text", "is_config"),
    [
        ("rollout.yaml", "", True),
        ("rollout.yaml", "# nothing\n", True),
        ("rollout.yaml", "argo: {namespace: argo}\n", True),
        ("rollout.yaml", "{apiVersion: argoproj.io/v1alpha1, kind: Rollout, metadata: {name: web}}", False),
        ("web/rollout.yaml", "", False),
    ],
)
def test_emptied_config_is_known_by_the_export_beside_it(path: str, text: str, is_config: bool, tmp_path: Path) -> None:
    written(tmp_path, {path: text, str(TEMPLATE_PATH): GENERATED_HEADER})
    assert said(tmp_path) == ({("malformed", "error")} if is_config else set())


@pytest.mark.parametrize(
    ("last_line", "rule", "file", "line"),
    [
        ("protcet: true", "malformed", "rollout.yaml", 6),
        ("enforce: false", "not-yaml", "rollout.yaml", 6),
        ("protect: ${A}: b", "not-yaml", "rollout.yaml", 6),
        ("defaults: {strategicPatches: [{file: patch.txt}]}", "malformed", "patch.txt", 2),
    ],
)
def test_load_error_is_reported_once_at_its_line(
    last_line: str, rule: str, file: str, line: int, tmp_path: Path
) -> None:
    written(tmp_path, {"rollout.yaml": f"{CONFIG}{last_line}\n", "patch.txt": "machine: {}\nmachine: {}\n"})
    (finding,) = report(tmp_path).findings
    assert (finding.rule, finding.severity) == (rule, "error")
    assert (finding.place.path, finding.place.line) == (f"{tmp_path}/{file}", line)


@pytest.mark.parametrize(
    ("line", "commands"),
    [
        (
            "checks: [{name: a, objects: {apiVersion: v1, kind: Pod, resource: pods, expression: 'a = '}}]",
            [CelMissing.COMMAND],
        ),
        ("storage: [{kind: rook, disks: wiped}]", []),
    ],
    ids=["checks", "storage"],
)
def test_without_cel_only_the_users_own_expressions_get_a_warning(
    line: str, commands: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "cel_expr_python", None)
    find_compile_error.cache_clear()
    findings = report(written(tmp_path, {"rollout.yaml": f"{CONFIG}{line}\n"})).findings
    assert "malformed" not in {each.rule for each in findings}
    assert [each.next_command for each in findings if each.rule == "unread"] == commands
