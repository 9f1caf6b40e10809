"""Files that Flux ignores in a source are left out of the kustomizations that it generates."""

import subprocess
from pathlib import Path

import pytest

from tests.support.verify.trees import REPOSITORY, flux, loaded
from tests.workflows.gitops.appliers.test_flux import repository
from tests.workflows.gitops.appliers.test_generators import THING, made

FILES = {"k/lab/a.yaml": "a", "k/lab/old/b.yaml": "b", "k/lab/.sops.yaml": "s"}


@pytest.mark.parametrize(
    ("at_the_root", "in_the_folder", "of_the_source", "applied"),
    [
        ("# a.yaml\n\n", "", "", "ab"),
        ("a.yaml ", "", "", "b"),
        ("a.yaml/", "", "", "ab"),
        ("old/", "", "", "a"),
        ("/old\nlab/old", "", "", "ab"),
        ("", "/old", "", "a"),
        ("k/*/*.yaml", "", "", "b"),
        ("k/lab/**/*.yaml", "", "", ""),
        ("k/lab/**/lab", "", "", "ab"),
        ("/*\n!/k/lab/old", "", "", "b"),
        ("*.yaml", "!a.yaml", "", "a"),
        ("", "!a.yaml", "/k/lab/a.yaml", "b"),
        ("", "", "!.sops.yaml", "sab"),
    ],
)
def test_last_matching_sourceignore_pattern_decides(
    at_the_root: str, in_the_folder: str, of_the_source: str, applied: str, tmp_path: Path
) -> None:
    source = repository("flux-system", REPOSITORY, f"{{}}, ignore: '{of_the_source}'")
    files = {path: THING.replace("x}", f"{name}}}") for path, name in FILES.items()}
    files |= {".sourceignore": at_the_root, "k/lab/.sourceignore": in_the_folder}
    (found,) = made(loaded(tmp_path, files | {"by.yaml": source + flux("x", "./k/lab")}))
    assert "".join(each.name for each in found.objects) == applied


def test_patched_ignore_field_of_a_flux_source_excludes_no_files_if_the_source_is_defined_twice(
    tmp_path: Path,
) -> None:
    source = repository("flux-system", REPOSITORY)
    patch = "{target: {kind: GitRepository}, patch: '- {op: add, path: /spec/ignore, value: a.yaml}'}"
    files = {"north/by.yaml": source + flux("x", "./lab"), "lab/a.yaml": THING}
    files["north/kustomization.yaml"] = f"resources: [by.yaml]\npatches: [{patch}]\n"
    assert made(loaded(tmp_path, files))[0].objects == []
    assert made(loaded(tmp_path, {"south/by.yaml": source}))[0].objects != []


@pytest.mark.parametrize(
    "patterns",
    [
        *("[^a]*.yaml", "[!a]*.yaml", "[a-b].yaml", "?.yaml", "*.yaml\n!a.yaml", "old/", "**/old/*", "k/lab/**"),
        *(r"\#x.yaml", "#x.yaml", "# a.yaml\nb.yaml", r"\!x.yaml", r"\a.yaml", "a.yaml  ", "a.yaml\r\nb.yaml\r\n"),
        *("a.yaml\\\nb.yaml", "[z-y].yaml\nb.yaml", "[[a].yaml", "[a.yaml", "!\nb.yaml", "/\nb.yaml"),
        *("/*", "k/*", "k/lab/*", "k/lab/*/", "/*\n!/k", "*/", "k/*/old"),
    ],
)
def test_sourceignore_patterns_match_the_same_files_as_in_git(patterns: str, tmp_path: Path) -> None:
    paths = [f"k/lab/{name}.yaml" for name in ("a", "ab", "b", "#x", "!x", "old/c")]
    files = {path: THING.replace("x}", f"n{number}}}") for number, path in enumerate(paths)}
    files |= {".sourceignore": patterns, "by.yaml": repository("flux-system", REPOSITORY) + flux("x", "./k/lab")}
    (found,) = made(loaded(tmp_path, files))
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    command = ["git", "ls-files", "--others", "--exclude-per-directory=.sourceignore", "k"]
    kept = subprocess.check_output(command, cwd=tmp_path, text=True).split()
    assert {each.name for each in found.objects} == {f"n{paths.index(path)}" for path in kept}
