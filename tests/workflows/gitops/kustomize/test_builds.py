"""The built-in kustomize implementation gives the same output as `kubectl kustomize`, if kubectl is on PATH."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.verify.layout import LAYOUTS
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.objects import Object
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree

KUSTOMIZED = [
    ("patches", "lab"),
    *(
        pytest.param(*each, marks=pytest.mark.deep)
        for each in (
            ("kustomize", "overlays/home"),
            ("patches", "argocd"),
            ("single", "management/homelab"),
            ("clusters", "clusters/south"),
            ("flux", "machines/workers"),
        )
    ),
]


def built(folder: Path) -> tuple[list[Object], list[VerifyFinding]]:
    build = KustomizeBuilder(DocumentCache(Worktree())).build(str(folder))
    return build.objects, build.findings


@pytest.mark.thorough
@pytest.mark.skipif(shutil.which("kubectl") is None, reason="no kubectl on PATH")
@pytest.mark.parametrize(("name", "folder"), KUSTOMIZED)
def test_build_equals_kubectl_kustomize_output(name: str, folder: str, tmp_path: Path) -> None:
    root = LAYOUTS[name].written(tmp_path) / folder
    command = ("kubectl", "kustomize", str(root))
    real = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    ours = {item.key: item.plain_data for item in built(root)[0]}
    assert {key_of(each): each for each in yaml.safe_load_all(real)} == ours


def key_of(plain: dict[str, object]) -> tuple[str, ...]:
    metadata = plain["metadata"]
    assert isinstance(metadata, dict)
    group = str(plain["apiVersion"]).rpartition("/")[0]
    return group, str(plain["kind"]), metadata.get("namespace", ""), metadata["name"]


MEANT = "kind: X, metadata: {name: any}"
"""The kind and name that a merge patch needs even if it has a target."""
BASE = {
    "c.yaml": "nameReference: []\nreplicas: []\ncommonLabels: []\n",
    "base.yaml": "apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {name: w}\nspec: {a: [1]}\n",
}


def test_build_applies_name_prefix_suffix_and_labels_and_a_delete_patch_removes_the_object(tmp_path: Path) -> None:
    (tmp_path / "base.yaml").write_text(BASE["base.yaml"])
    kustomization = "resources: [base.yaml]\nnamePrefix: a-\nnameSuffix: -b\nlabels: [{pairs: {x: y}}]\n"
    (tmp_path / "kustomization.yaml").write_text(kustomization)
    (item,), _ = built(tmp_path)
    assert (item.name, item.label("x")) == ("a-w-b", "y")
    (tmp_path / "kustomization.yaml").write_text(
        f"{kustomization}patches: [{{patch: '{{{MEANT}, $patch: delete}}', target: {{name: w}}}}]"
    )
    assert built(tmp_path) == ([], [])
