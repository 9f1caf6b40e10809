"""Reading YAML: every value keeps its line number, and any file content is parsed or reported without a crash."""

from pathlib import Path

import pytest

from guards.shared.located import YamlNode
from guards.shared.yaml_reading import parse_documents
from workflows.gitops.verification import verify_folder


def one(text: str) -> YamlNode:
    (found,) = parse_documents(text, "f")
    return found


def test_empty_yaml_documents_are_skipped_and_line_numbers_count_from_the_start_of_the_file() -> None:
    assert [each.place.line for each in parse_documents("---\n---\na: 1\n---\n# x\n---\nb: 1\n", "f")] == [3, 7]


def test_anchors_and_merge_keys_are_resolved_and_dates_stay_strings() -> None:
    node = one("a: &x {b: 1, c: 2}\nd: {<<: *x, c: 3}\ne: 2026-01-01\n1: yes\n")
    assert node.to_python() == {"a": {"b": 1, "c": 2}, "d": {"b": 1, "c": 3}, "e": "2026-01-01", "1": True}


@pytest.mark.parametrize(
    ("content", "rule"),
    [
        (b"\xff\xfe", "not-yaml"),
        (b"[" * 5000, "not-yaml"),
        (b"- just\n- a list\n", ""),
        (b"42\n", ""),
        (b"%YAML 1.1", "not-yaml"),
        (b"kind: 7\napiVersion: [x]\nmetadata: text\n", ""),
        (b"apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: 3\nspec: [x]\n", "malformed"),
        (b"apiVersion: cluster.x-k8s.io/v1\nkind: MachineDeployment\nmetadata: {name: w}\n", "unread"),
        (b"apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: {a: b}\npatches: 3\n", ""),
        (b"apiVersion: v1\nkind: List\nitems: [3, {kind: Secret, apiVersion: v1, data: 3}]\n", ""),
    ],
)
@pytest.mark.parametrize("name", ["x.yaml", "kustomization.yaml"])
def test_arbitrary_file_content_does_not_crash_verify(name: str, content: bytes, rule: str, tmp_path: Path) -> None:
    (tmp_path / name).write_bytes(content)
    rules = {each.rule for each in verify_folder(str(tmp_path)).findings}
    assert rule in rules | {""} or name == "kustomization.yaml"


@pytest.mark.parametrize(
    "text",
    [
        'resources: ["a\\0b"]\n',
        'resources: ["a\\0b/x.yaml"]\n',
        'patches: [{path: !text "a\\0b"}]\n',
        'configMapGenerator: [{name: x, files: ["a\\0b"]}]\n',
    ],
)
def test_nul_character_in_a_kustomization_path_is_reported_as_a_build_error(text: str, tmp_path: Path) -> None:
    """A NUL in a path must give a finding and not a crash, although the operating system and Python reject it."""
    (tmp_path / "kustomization.yaml").write_text(text)
    (found,) = verify_folder(str(tmp_path)).findings
    assert found.rule == "build"
    assert "a\N{SYMBOL FOR NULL}b" in found.description


JSON = (
    '{\n\t"apiVersion": "cluster.x-k8s.io/v1beta2",\n\t"kind": "MachineDeployment",\n\t"metadata": {"name": "w"}\n}\n'
)


@pytest.mark.parametrize("text", [JSON, JSON.replace("\n", "\r\n"), "\ufeff" + JSON])
def test_json_manifests_are_read_and_other_json_files_are_skipped(text: str, tmp_path: Path) -> None:
    (tmp_path / "w.json").write_text(text, newline="")
    (tmp_path / "tsconfig.json").write_text("{ // a comment\n}")
    report = verify_folder(str(tmp_path))
    assert (report.checked_object_count, report.file_count) == (1, 1)
    assert {each.rule for each in report.findings} == {"max-surge", "max-unavailable"}


@pytest.mark.parametrize(
    ("text", "level"),
    [
        ("{% if x %}\na: 1\n{% endif %}\n", "warning"),
        ("a: {{ x }}\n", "warning"),
        ("{{ range . }}\n- a\n{{ end }}\n", "warning"),
        ("apiVersion: v1\nkind: X\nmetadata: {name: ${X}}\n", "warning"),
        ("a: @X@\n", "warning"),
        ("a: '{{ x }}'\nb: 1\nb: 2\n", "error"),
        ("a: 1\na: 2\n", "error"),
    ],
)
def test_invalid_yaml_in_a_template_file_is_a_warning_but_an_error_if_a_kustomization_lists_the_file(
    text: str, level: str, tmp_path: Path
) -> None:
    """Unrendered Ansible, helmfile or clusterctl templates are tolerated, but kustomize fails if it has to read one."""
    (tmp_path / "x.yaml").write_text(text)
    assert [(each.rule, str(each.severity)) for each in verify_folder(str(tmp_path)).findings] == [("not-yaml", level)]
    (tmp_path / "kustomization.yaml").write_text("resources: [x.yaml]\n")
    assert "error" in {str(each.severity) for each in verify_folder(str(tmp_path)).findings}
