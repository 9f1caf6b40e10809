"""Tests of the example cluster's overlay as Argo CD gets it: the exported files together with the user's own."""

from pathlib import Path
from typing import Any

import pytest
import yaml

Object = dict[str, Any]
FOLDER = Path(__file__).parents[4] / "overlay/management/homelab"
WAVE = "argocd.argoproj.io/sync-wave"
LISTED = yaml.safe_load((FOLDER / "kustomization.yaml").read_text())["resources"]
OBJECTS = [document for name in LISTED for document in yaml.safe_load_all((FOLDER / name).read_text())]
BY_NAME = {(document["kind"], document["metadata"]["name"]): document for document in OBJECTS}


def references(node: Any) -> list[tuple[str, str]]:
    """Return the (kind, name) of every object reference nested in the node."""
    if isinstance(node, list):
        return [each for value in node for each in references(value)]
    if not isinstance(node, dict):
        return []
    own = [(node["kind"], node["name"])] if {"kind", "name"} <= set(node) else []
    return own + [each for value in node.values() for each in references(value)]


def wave(document: Object) -> int:
    return int(document["metadata"]["annotations"][WAVE])


def test_example_overlay_contains_all_objects_of_a_cluster() -> None:
    kinds = [kind for kind, _ in BY_NAME]
    assert {kind: kinds.count(kind) for kind in kinds} == {
        "ServerClass": 2,
        "MetalMachineTemplate": 2,
        "Cluster": 1,
        "MetalCluster": 1,
        "TalosConfigTemplate": 1,
        "MachineDeployment": 1,
        "TalosControlPlane": 1,
    }
    assert BY_NAME["TalosControlPlane", "homelab-control-plane"]["spec"]["replicas"] == 3
    assert BY_NAME["MachineDeployment", "homelab-workers"]["spec"]["replicas"] > 1


def test_kustomization_lists_every_file_in_the_folder() -> None:
    assert sorted(LISTED) == sorted(path.name for path in FOLDER.glob("*.yaml") if path.name != "kustomization.yaml")


@pytest.mark.parametrize("name", BY_NAME, ids=lambda name: "/".join(name))
def test_example_manifests_refer_only_to_objects_that_exist_in_the_same_or_an_earlier_sync_wave(
    name: tuple[str, str],
) -> None:
    document = BY_NAME[name]
    for reference in references(document["spec"]):
        assert reference in BY_NAME, f"{name} refers to {reference}, which the overlay does not hold"
        assert wave(BY_NAME[reference]) <= wave(document)


def test_helper_finds_the_object_references_in_a_cluster_and_in_a_machine_deployment() -> None:
    assert references(BY_NAME["Cluster", "homelab"]["spec"]) == [
        ("MetalCluster", "homelab"),
        ("TalosControlPlane", "homelab-control-plane"),
    ]
    assert len(references(BY_NAME["MachineDeployment", "homelab-workers"]["spec"])) == 2


def test_objects_that_argo_cd_may_mark_degraded_are_in_last_sync_wave() -> None:
    """A Degraded object in an earlier wave fails the sync. See tests/system/gitops/test_health.py for the Cluster."""
    waves = {kind: wave(document) for (kind, _), document in BY_NAME.items()}
    assert waves == {
        "ServerClass": -2,
        "MetalMachineTemplate": -2,
        "TalosConfigTemplate": -2,
        "MachineDeployment": -1,
        "TalosControlPlane": 0,
        "Cluster": 0,
        "MetalCluster": 0,
    }


def test_cluster_objects_are_protected_from_argo_cd_prune_and_delete() -> None:
    for kind in ("Cluster", "MetalCluster"):
        options = BY_NAME[kind, "homelab"]["metadata"]["annotations"]["argocd.argoproj.io/sync-options"]
        assert set(options.split(",")) == {"Prune=false", "Delete=false"}


def test_example_talos_patches_parse_and_set_the_installer_image() -> None:
    """An invalid or empty patch would otherwise surface only after a machine has been wiped."""
    (config,) = (document for document in OBJECTS if document["kind"] == "TalosConfigTemplate")
    control_plane = BY_NAME["TalosControlPlane", "homelab-control-plane"]["spec"]["controlPlaneConfig"]["controlplane"]
    for spec in (config["spec"]["template"]["spec"], control_plane):
        patches = [yaml.safe_load(patch) for patch in spec["strategicPatches"]]
        assert len(patches) == 2
        assert patches[0]["machine"]["install"]["image"].startswith("ghcr.io/siderolabs/installer:v")
