"""Line endings and byte order marks change no result. Size and nesting have limits."""

from pathlib import Path

import pytest

from guards.shared.yaml_reading import MAX_YAML_DEPTH
from tests.support.verify.trees import CLUSTER, committed, flux, report, said, written
from workflows.gitops.range_analysis import analyze_git_range
from workflows.gitops.repository import files

TREE = {
    "flux.yaml": flux("lab", "./lab", ", postBuild: {substituteFrom: [{kind: ConfigMap, name: values}]}"),
    "kustomization.yaml": "resources: [flux.yaml]\ngeneratorOptions: {disableNameSuffixHash: true}\n"
    "configMapGenerator: [{name: values, envs: [values.env]}]\n",
    "values.env": "SIZE=3\n",
    "lab/all.yaml": CLUSTER.replace("replicas: 3", "replicas: ${SIZE}").replace('"0%"', "1"),
    "lab/sample.yaml": "not a manifest\n",
    ".sourceignore": "sample.yaml\n",
}


@pytest.mark.deep
@pytest.mark.parametrize(("mark", "newline"), [("", "\r\n"), ("\ufeff", "\n"), ("\ufeff", "\r\n")])
def test_crlf_and_byte_order_mark_do_not_change_findings(mark: str, newline: str, tmp_path: Path) -> None:
    expected = report(committed(written(tmp_path, TREE))).findings
    written(tmp_path, {path: mark + text.replace("\n", newline) for path, text in TREE.items()})
    error, *doubts = report(tmp_path).findings
    assert ([each.rule for each in expected], (error,)) == (["max-surge"], expected)
    found = analyze_git_range(str(tmp_path), "HEAD")
    assert (found.rollouts_by_cluster, found.reductions_by_cluster) == ({}, {})
    # Flux may read its ignore file differently now, and with it the file that it ignores.
    assert [each.rule for each in found.notices] == [each.rule for each in doubts] == ["unread"] * 2
    assert not any(name in each.cause for each in found.notices for name in ("all.yaml", "values.env", "flux.yaml"))


@pytest.mark.parametrize(("levels", "refused"), [(MAX_YAML_DEPTH, False), (MAX_YAML_DEPTH + 1, True), (100_000, True)])
def test_yaml_nested_deeper_than_the_limit_is_reported_as_invalid(levels: int, refused: bool, tmp_path: Path) -> None:
    found = said(written(tmp_path, {"a.yaml": "[" * levels + "]" * levels}))
    assert found == ({("not-yaml", "error")} if refused else set())


@pytest.mark.thorough
def test_file_size_limit_also_applies_to_files_read_from_git_commits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files, "MAX_FILE_BYTES", len(CLUSTER))
    committed(written(tmp_path, {"all.yaml": CLUSTER}))
    committed(written(tmp_path, {"large.yaml": "#" * (len(CLUSTER) + 1)}))
    assert [each.rule for each in analyze_git_range(str(tmp_path), "HEAD~1..").notices] == ["not-yaml"]


@pytest.mark.parametrize(("text", "cause"), [("a:\n\tb: 1\n", "a tab"), ("a:\xa01\nb: 2\n", "U+00A0")])
def test_yaml_syntax_error_caused_by_a_tab_or_non_breaking_space_names_that_character(
    text: str, cause: str, tmp_path: Path
) -> None:
    (found,) = report(written(tmp_path, {"a.yaml": text})).findings
    assert found.rule == "not-yaml"
    assert cause in found.description
