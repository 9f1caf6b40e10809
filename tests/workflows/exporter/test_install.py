"""The examples of docs/install.md and docs/gitops.md, built over the exported overlay."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.export.examples import EXAMPLES
from tests.support.verify.trees import report
from workflows.gitops.loading import load_tree
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.gitops.tree import Tree

pytestmark = pytest.mark.thorough


@pytest.fixture
def tree(repository: Path, tmp_path: Path) -> Callable[[str], Tree]:
    """Return a function that builds a GitOps tree from the exported overlay and one documented example."""

    def write(example: str) -> Tree:
        shutil.copytree(repository / "overlay", tmp_path / "overlay")
        (tmp_path / "apps.yaml").write_text(EXAMPLES[example])
        return load_tree(DocumentCache(Worktree()), str(tmp_path), None, set(), None)

    return write


@pytest.mark.parametrize("example", EXAMPLES)
def test_install_example_applies_every_folder_and_passes_verify(example: str, tree: Callable[[str], Tree]) -> None:
    built = tree(example)
    assert report(Path(built.folder)).findings == ()
    applied = {item.kind for _, item in built.applied_objects}
    assert {"WorkflowTemplate", "Sensor", "EventSource", "Role", "MachineDeployment", "TalosControlPlane"} <= applied


def test_flux_example_sets_the_apply_policy_merge_so_that_flux_keeps_a_pools_pause_annotation(
    tree: Callable[[str], Tree],
) -> None:
    policy = {
        item.kind: item.root.text("metadata", "annotations", "kustomize.toolkit.fluxcd.io/ssa")
        for _, item in tree("Flux").applied_objects
    }
    assert (policy["TalosControlPlane"], policy["MachineDeployment"]) == ("Merge", "Merge")
