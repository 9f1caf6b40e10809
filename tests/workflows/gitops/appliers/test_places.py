"""Resolving a repository's paths and URLs to locations in the verified tree."""

from pathlib import Path

import pytest

from tests.support.verify.trees import (
    KUSTOMIZED,
    REPOSITORY,
    application,
    committed,
    flux,
    git,
    said,
    written,
)
from workflows.gitops.appliers.places import RepoPaths, normalize_repo_url


def test_repository_path_resolves_when_verifying_root_subfolder_or_parent(tmp_path: Path) -> None:
    paths = [f"{tmp_path}/gitops/clusters/a/x.yaml"]
    top = str(tmp_path / "gitops")
    assert RepoPaths(top, paths, top, ()).find_folder("clusters/a") == f"{top}/clusters/a"
    assert RepoPaths(f"{top}/clusters", paths, None, ()).find_folder("./clusters/a/") == f"{top}/clusters/a"
    assert RepoPaths(str(tmp_path), paths, None, ()).find_folder("clusters/a") == f"{top}/clusters/a"
    assert RepoPaths(top, paths, top, ()).find_folder("a/b") is None
    assert RepoPaths(top, paths, top, ()).match_folders("clusters/*") == [("clusters/a", f"{top}/clusters/a")]
    assert RepoPaths(top, paths, top, ()).match_file(paths[0], "**/x.yaml") == "clusters/a/x.yaml"
    assert (
        RepoPaths(f"{top}/clusters/a", paths, None, ()).match_file(paths[0], "./clusters/a/x*") == "clusters/a/x.yaml"
    )


def test_repository_path_resolves_to_the_only_local_folder_whose_path_ends_with_it(tmp_path: Path) -> None:
    """Suffix matching is needed because the verified folder may be a partial copy of the repository, or be nested
    deeper.
    """
    paths = [f"{tmp_path}/{each}/x.yaml" for each in ("in/a/lab", "in/b/lab", "in/b/deep")]
    places = RepoPaths(f"{tmp_path}/", paths, None, ())
    assert [places.find_folder(each) for each in ("lab", "a/lab", "deep/", "eep", "gone")] == [
        *(None, f"{tmp_path}/in/a/lab", f"{tmp_path}/in/b/deep", None, None),
    ]
    assert (places.find_folder("."), places.find_folder("in")) == (str(tmp_path), f"{tmp_path}/in")
    assert RepoPaths(str(tmp_path), [], None, ()).find_folder(".") is None, "there is nothing in it"


def test_verify_follows_a_symlink_when_it_looks_up_a_folder_in_the_repository(tmp_path: Path) -> None:
    (tmp_path / "real").mkdir()
    (tmp_path / "lab").symlink_to("real")
    assert RepoPaths(str(tmp_path), [f"{tmp_path}/real/x.yaml"], None, ()).find_folder("lab") == f"{tmp_path}/real"


def test_looking_up_a_file_in_the_repository_returns_none_if_its_folder_does_not_exist(tmp_path: Path) -> None:
    places = RepoPaths(str(tmp_path), [f"{tmp_path}/values/x.yaml"], str(tmp_path), ())
    assert places.find_file("./values/any.yaml") == f"{tmp_path}/values/any.yaml"
    assert places.find_file("top.yaml") == f"{tmp_path}/top.yaml"
    assert places.find_file("gone/x.yaml") is None


def test_path_is_not_reported_as_missing_if_the_repository_root_is_unknown(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "broken").symlink_to("gone")
    known, unknown = (RepoPaths(str(tmp_path), [], top, ()) for top in (str(tmp_path), None))
    assert [known.is_missing(each) for each in ("docs", "broken", "gone")] == [False, False, True]
    assert not unknown.is_missing("gone")


@pytest.mark.parametrize(
    ("pattern", "folders", "files"),
    [
        ("a/*", ["a/b"], ["a/b", "a/b/c"]),
        ("./a/*/", ["a/b"], ["a/b", "a/b/c"]),
        ("*/c", ["b/c"], ["b/c", "a/b/c"]),
        ("**/c", ["b/c"], ["b/c", "a/b/c"]),
        ("a/?/[bc]", ["a/b/c"], ["a/b/c"]),
        ("a/[^c]", ["a/b"], []),
        ("a.b", [], []),
        ("*a" * 40 + "b", [], []),  # would take forever with naive backtracking
    ],
)
def test_generator_wildcard_matches_one_segment_for_folders_and_any_depth_for_files(
    pattern: str, folders: list[str], files: list[str]
) -> None:
    """File patterns match across folders because Argo CD passes them to git."""
    paths = ["a", "aXb", "a/b", "b/c", "a/b/c", "a" * 250]
    places = RepoPaths("/r", [f"/r/{each}/x" for each in paths], "/r", ())
    assert [path for path, _ in places.match_folders(pattern)] == sorted(folders)
    assert [each for each in paths if places.match_file(f"/r/{each}", pattern)] == files


SOURCE = (
    "---\napiVersion: source.toolkit.fluxcd.io/v1\nkind: GitRepository\n"
    f"metadata: {{name: flux-system}}\nspec: {{url: '{REPOSITORY}'}}\n"
)


@pytest.mark.thorough
def test_application_or_flux_path_missing_from_the_verified_repository_is_an_error(tmp_path: Path) -> None:
    """A source path that does not exist is an error, because Argo CD and Flux fail on it.

    If it may exist in another commit or repository, the finding is only a warning.
    """
    tree = committed(written(tmp_path, KUSTOMIZED | {"docs/x.txt": ""}))
    git(tree, "remote", "add", "origin", REPOSITORY.removesuffix(".git"))
    cases = {
        application(source="path: gone"): {("build", "error")},
        application(source="path: gone\n    targetRevision: v1.0"): {("unread", "warning")},
        application(source="path: docs"): {("unread", "warning")},
        flux("lab", "./gone") + SOURCE: {("build", "error"), ("unread", "warning")},  # the source is new
        flux("lab", "./gone") + SOURCE.replace("spec: {", "spec: {ref: {tag: v1}, "): {("unread", "warning")},
        flux("lab", "./gone"): {("unread", "warning")},
    }
    assert {text: said(written(tree, {"by.yaml": text})) for text in cases} == cases


def test_url_variants_of_one_repository_normalize_to_one_address() -> None:
    same = (
        "https://Example.org/o/r.git",
        "git@example.org:o/r",
        "ssh://git@example.org:22/o/r.git",
        "https://u:p@example.org/o/r/",
        "https://example.org:8443/o/r.git/",
        "example.org:o/r",
    )
    assert {normalize_repo_url(each) for each in same} == {"example.org/o/r"}
    assert normalize_repo_url("https://example.org/8/r@2") == "example.org/8/r@2"
