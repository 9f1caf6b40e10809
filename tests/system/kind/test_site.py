"""Tests that the example config for kind, in ci/cluster/site, matches the documented test cluster
and its instructions.
"""

import re
import shutil
from pathlib import Path

import pytest

from ci.cluster import lab
from ci.cluster.settings import ROOT
from workflows import export
from workflows.site import load
from workflows.yamls.plain import load as read

SITE = ROOT / "ci/cluster/site"


def test_example_config_names_the_machine_template_kind_that_the_test_cluster_uses() -> None:
    (cluster,) = load(SITE / "rollout.yaml").clusters
    (infrastructure,) = cluster.infrastructure
    assert f"kind: {infrastructure.templates}\n" in lab.manifest("talos", cluster.name)


@pytest.mark.thorough
def test_kind_readme_applies_the_crd_file_that_the_export_command_writes(tmp_path: Path) -> None:
    export(load(SITE / "rollout.yaml"), tmp_path)
    page = (SITE.parent / "README.md").read_text()
    (file,) = re.findall(r"kubectl apply -f ci/cluster/site/(\S+)", page)
    assert f"crd/{read((tmp_path / file).read_text())['metadata']['name']}" in page


@pytest.mark.thorough
def test_example_kustomization_lists_only_folders_that_the_export_command_creates(tmp_path: Path) -> None:
    shutil.copy(SITE / "kustomization.yaml", tmp_path)
    export(load(SITE / "rollout.yaml"), tmp_path)
    for folder in read((tmp_path / "kustomization.yaml").read_text())["resources"]:
        assert (tmp_path / folder / "kustomization.yaml").exists()
