"""Differential tests on random trees: real kustomize and `verify` accept the same trees and build the same objects.

To repeat one: `python -m tests.workflows.gitops.kustomize.random_trees SEED FOLDER`, then `kustomize build FOLDER/overlay`.
"""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.workflows.gitops.kustomize import machines
from tests.workflows.gitops.kustomize.random_trees import tree, write
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.gitops.repository.kustomization_form import KUSTOMIZATION_SCHEMA
from workflows.gitops.verification import verify_folder

pytestmark = pytest.mark.cluster("tools")

SEEDS = 300
BATCH = 30
OURS = ("x-k8s.io", "sidero.dev")
"""The API group suffixes of the objects that are compared between `verify`'s build and real kustomize's.

Other kinds have merge keys, templates and selectors that `verify` does not follow, and it validates none of them. The
content hash in the names of generated ConfigMaps is not computed either.
"""


def real(program: Callable[[str], str], folder: Path) -> list[dict[str, Any]] | str:
    """Return the objects that real kustomize builds, or its error output."""
    done = subprocess.run([program("kustomize"), "build", folder], capture_output=True, text=True, check=False)
    return list(yaml.load_all(done.stdout, yaml.CSafeLoader)) if done.returncode == 0 else done.stderr


def read(folder: Path) -> tuple[Build, list[VerifyFinding]]:
    sources = DocumentCache(Worktree())
    build = KustomizeBuilder(sources).build(str(folder))
    problems = [*build.findings, *(each for several in sources.findings_by_path.values() for each in several)]
    return build, [each for each in problems if each.severity is Severity.ERROR]


def custom(items: list[dict[str, Any]]) -> dict[tuple[str, ...], dict[str, Any]]:
    kept = [item for item in items if any(group in item.get("apiVersion", "") for group in OURS)]
    return {tuple(str(part) for part in _name(item)): item for item in kept}


def _name(item: dict[str, Any]) -> tuple[Any, ...]:
    metadata = item.get("metadata") or {}
    return item.get("apiVersion"), item.get("kind"), metadata.get("namespace", ""), metadata.get("name")


@pytest.mark.parametrize(
    "first", [0, *(pytest.param(first, marks=pytest.mark.deep) for first in range(BATCH, SEEDS, BATCH))]
)
def test_verify_and_real_kustomize_give_the_same_result_for_randomly_generated_kustomizations(
    first: int, program: Callable[[str], str], tmp_path: Path
) -> None:
    wrong, built = {}, 0
    for seed in range(first, first + BATCH):
        folder = write(tree(seed), tmp_path / str(seed)) / "overlay"
        theirs, (ours, problems) = real(program, folder), read(folder)
        built += not isinstance(theirs, str)
        if isinstance(theirs, str):
            if not problems:
                wrong[seed] = f"kustomize refuses it: {theirs.strip().splitlines()[-1]}"
        elif problems:
            wrong[seed] = f"kustomize builds it, verify says {problems[0].message}"
        elif custom(theirs) != custom([item.plain_data for item in ours.objects]):
            wrong[seed] = "kustomize makes something else"
    assert wrong == {}
    assert 0 < built < BATCH, "both kinds are there"


def test_kustomization_schema_has_the_same_keys_as_kustomize_source(go_module: Callable[[str], Path]) -> None:
    types = go_module("sigs.k8s.io/kustomize/api@v0.21.1") / "types"
    struct = re.search(r"type Kustomization struct \{(.*?)\n\}", (types / "kustomization.go").read_text(), re.DOTALL)
    assert struct is not None
    keys = set(re.findall(r'json:"(\w+)[,"]', struct[1]))
    assert keys | {"apiVersion", "kind"} == KUSTOMIZATION_SCHEMA.keys()


@pytest.mark.parametrize("seeds", [12, pytest.param(150, marks=pytest.mark.deep)])
def test_findings_for_sources_equal_findings_for_kustomize_output(
    seeds: int, program: Callable[[str], str], tmp_path_factory: pytest.TempPathFactory
) -> None:
    """The seeds are fixed, because Hypothesis's examples change with its version and with the constants in the code."""
    for seed in range(seeds):
        judged_alike(seed, program, tmp_path_factory)


@pytest.mark.deep
@settings(max_examples=500)
@given(seed=st.integers(0, 2**48))
def test_verify_finds_the_same_problems_in_a_random_kustomization_as_in_its_real_kustomize_output(
    seed: int, program: Callable[[str], str], tmp_path_factory: pytest.TempPathFactory
) -> None:
    judged_alike(seed, program, tmp_path_factory)


def judged_alike(seed: int, program: Callable[[str], str], tmp_path_factory: pytest.TempPathFactory) -> None:
    """Assert that a random cluster tree and its kustomize output give the same findings, apart from their locations."""
    root = tmp_path_factory.mktemp("tree")
    folder = write(machines.tree(seed), root) / "overlay"
    theirs = real(program, folder)
    if isinstance(theirs, str):
        assert {"build", "not-yaml"} & {each.rule for each in verify_folder(str(root)).findings}, (
            f"seed {seed}: {theirs}"
        )
        return
    built = tmp_path_factory.mktemp("built")
    (built / "all.yaml").write_text(yaml.safe_dump_all(theirs))
    assert said(root) == said(built), f"seed {seed}"


def said(folder: Path) -> list[tuple[str, str, str, str]]:
    """Return `verify`'s findings for the folder, without locations and without the rules about files and builds."""
    names = {"build", "unread", "namespace", "not-yaml", "plaintext-secret", "unlisted"}
    found = [each for each in verify_folder(str(folder)).findings if each.rule not in names]
    return sorted((each.rule, str(each.severity), each.subject, _placeless(each.description)) for each in found)


def _placeless(text: str) -> str:
    return " ".join(word for word in text.split() if ".yaml:" not in word)


@pytest.mark.deep
def test_randomly_generated_kustomize_repositories_trigger_many_different_verify_rules(tmp_path: Path) -> None:
    """The comparison with real kustomize would prove nothing if the random trees never had findings."""
    folders = [write(machines.tree(seed), tmp_path / str(seed)) for seed in range(60)]
    rules = {each[0] for folder in folders for each in said(folder)}
    assert rules >= {
        "waves",
        "max-surge",
        "max-unavailable",
        "strategy",
        "control-plane-size",
        "reference",
        "malformed",
    }
