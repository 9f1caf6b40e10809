"""The files of a tree: each is read once, and each unreadable one is reported once, at its line."""

from pathlib import Path

import pytest

from guards.shared.located import SourceLocation, YamlNode
from tests.support.verify.trees import written
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree

MANIFEST = "apiVersion: g.io/v1\nkind: Pool\nmetadata: {name: x}\n"


def problems(sources: DocumentCache) -> list[tuple[int, str, str]]:
    """Return the line, level and text of every `not-yaml` finding."""
    found = [each for several in sources.findings_by_path.values() for each in several]
    assert {each.rule for each in found} <= {"not-yaml"}
    return [
        (each.place.line, str(each.severity), each.description.removesuffix("; nothing after it is verified"))
        for each in found
    ]


@pytest.mark.parametrize(
    ("text", "line", "level"),
    [
        ("a: 1\nb: {{ x }}\nc: 1\n", 2, "warning"),
        ("a: '{{ x }}'\na: 2\nb: '{{ x }}'\n", 2, "error"),
        ("a: 1\na: 2\n", 2, "error"),
    ],
)
def test_yaml_error_is_downgraded_to_a_warning_if_its_line_contains_template_syntax(
    text: str, line: int, level: str, tmp_path: Path
) -> None:
    """A YAML error on a line with `{{ }}` may vanish when the template is rendered. One on another line will not."""
    sources = DocumentCache(Worktree())
    path = f"{written(tmp_path, {'x.yaml': text})}/x.yaml"
    assert sources.read_documents(path) == sources.read_documents(path) == []
    assert [each[:2] for each in problems(sources)] == [(line, level)]


@pytest.mark.parametrize(
    ("style", "text", "line", "level"),
    [
        ("|", "a: 1\nb: {{ x }}\n", 9, "warning"),
        ("|", "a: 1\na: 2\n", 9, "error"),
        ("'", "a: {{ x }}", 7, "warning"),
    ],
)
def test_inline_patch_error_has_the_line_number_of_the_enclosing_file(
    style: str, text: str, line: int, level: str
) -> None:
    sources = DocumentCache(Worktree())
    assert sources.parse_inline(YamlNode(text, SourceLocation("kustomization.yaml", 7), style)) == []
    assert [each[:2] for each in problems(sources)] == [(line, level)]


def test_objects_and_inline_documents_keep_their_line_numbers(tmp_path: Path) -> None:
    sources = DocumentCache(Worktree())
    path = f"{written(tmp_path, {'x.yaml': f'---{chr(10)}{MANIFEST}'})}/x.yaml"
    assert [(item.name, item.place("metadata")) for item in sources.read_objects(path)] == [
        ("x", SourceLocation(path, 4))
    ]
    (found,) = sources.parse_inline(YamlNode("a:\n  b: 1\n", SourceLocation("kustomization.yaml", 7), "|"))
    assert found.find_nearest("a", "b")[0].place == SourceLocation("kustomization.yaml", 9)


def test_unreadable_json_file_is_treated_as_a_manifest_and_reported(tmp_path: Path) -> None:
    (tmp_path / "x.json").write_bytes(b"\xff")
    written(tmp_path, {"manifest.json": MANIFEST, "other.json": "{}"})
    sources = DocumentCache(Worktree())
    at = [f"{tmp_path}/{name}.json" for name in ("x", "manifest", "other", "gone")]
    assert [sources.is_manifest(path) for path in at] == [True, True, False, False]
    assert [sources.read_text(path) for path in at] == ["", MANIFEST, "{}", None]
    assert [sources.read_documents(path) is None for path in at] == [False, False, False, True]
    assert problems(sources) == [(1, "error", "cannot be read (not UTF-8 text)")]


def test_json_file_indented_with_tabs_is_parsed(tmp_path: Path) -> None:
    """A JSON file indented with tabs must be parsed: YAML forbids such indentation, but Argo CD accepts it."""
    written(tmp_path, {"x.json": '\t{\n\t\t"a": 1\n\t}\n'})
    (found,) = DocumentCache(Worktree()).read_documents(f"{tmp_path}/x.json") or []
    assert found.to_python() == {"a": 1}


def test_excessive_nesting_is_reported_at_the_line_where_it_begins() -> None:
    sources = DocumentCache(Worktree())
    sources.parse_inline(YamlNode("[" * 900 + "]" * 900, SourceLocation("x.yaml", 7), "|"))
    assert problems(sources) == [(8, "error", "is nested too deeply, at most 200 levels are read")]


@pytest.mark.parametrize(
    ("files", "found"),
    [
        ({}, {}),
        ({"kustomization.yml": "NAMEPREFIX: a-\n"}, {"kustomization.yml": {"namePrefix": "a-"}}),
        ({"Kustomization": "# nothing yet\n"}, {"Kustomization": {}}),
        ({"kustomization.yaml": "a: 1\na: 2\n", "kustomization.yml": "{}"}, {"kustomization.yml": {}}),
        ({"kustomization.yaml": "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\n"}, {}),
        ({"kustomization.yaml": "a: 1\n---\nb: 1\n", "Kustomization": "{}"}, {"kustomization.yaml": {"a": 1}, "Kustomization": {}}),
    ],
)  # fmt: skip
def test_kustomization_files_of_a_folder_are_found_under_every_valid_name(
    files: dict[str, str], found: dict[str, object], tmp_path: Path
) -> None:
    """A file named kustomization.yaml that holds a Flux Kustomization is a resource, not a kustomize file."""
    sources = DocumentCache(Worktree())
    seen = sources.read_kustomizations(str(written(tmp_path, files)))
    assert {Path(path).name: content.to_python() for path, content in seen.items()} == found
    assert {content.place.line for content in seen.values()} <= {1}
    first = sources.read_kustomization(str(tmp_path))
    assert (first and first.to_python()) == next(iter(found.values()), None)


def test_yaml_files_and_json_files_with_kubernetes_objects_count_as_manifests_but_jsonnet_does_not(
    tmp_path: Path,
) -> None:
    files = {"a.yaml": "a: 1", "b.json": MANIFEST, "package.json": "{}", "c.jsonnet": MANIFEST}
    paths = [str(written(tmp_path, files) / name) for name in files]
    assert DocumentCache(Worktree()).select_manifest_paths(paths) == paths[:2]
