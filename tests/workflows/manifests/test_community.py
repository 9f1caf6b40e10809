"""`controlPlaneProvider: talos-community` and `imageFactory` in the exported manifests."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows.exporter.overlay import render_overlay
from workflows.site import SiteError, load

COMMUNITY = {"controlPlaneProvider": "talos-community"}
NVME = {"extensions": ["siderolabs/nvme-cli"]}


def export(folder: Path, top: dict[str, Any], image: Any = None, workers_image: Any = None) -> dict[str, Any]:
    """Export a one-cluster config and return the last object of each kind. `image` becomes `defaults.imageFactory`."""
    defaults = {"version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal"}
    workers = {"name": "w", "replicas": 2} | ({} if workers_image is None else {"imageFactory": workers_image})
    cluster = {
        "name": "lab",
        "overlay": "lab",
        "controlPlane": {"name": "cp", "replicas": 3},
        "workers": [workers],
        "infrastructure": {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"},
    }
    defaults |= {} if image is None else {"imageFactory": image}
    path = folder / "rollout.yaml"
    path.write_text(yaml.safe_dump({"image": {"tag": "1"}, "defaults": defaults, "clusters": [cluster], **top}))
    files = render_overlay(load(path))
    wanted = (text for name, text in files.items() if name.parent.name == "lab" or "event-source" in name.name)
    return {each["kind"]: each for text in wanted for each in yaml.safe_load_all(text)}


def configs(objects: dict[str, Any]) -> tuple[Any, Any]:
    control_plane = objects["TalosControlPlane"]["spec"]["controlPlaneConfig"]["controlplane"]
    return control_plane, objects["TalosConfigTemplate"]["spec"]["template"]["spec"]


@pytest.mark.thorough
def test_switching_to_the_community_provider_changes_api_versions_without_causing_a_rollout(tmp_path: Path) -> None:
    before, after = export(tmp_path, {}), export(tmp_path, COMMUNITY)
    for kind in ("TalosControlPlane", "TalosConfigTemplate"):
        assert [each[kind]["apiVersion"].split("/")[1] for each in (before, after)] == ["v1alpha3", "v1beta1"]
        assert before[kind]["metadata"] == after[kind]["metadata"]
    assert before["MachineDeployment"] == after["MachineDeployment"]
    assert configs(before) == configs(after)
    old, new = before["TalosControlPlane"]["spec"], after["TalosControlPlane"]["spec"]
    assert old.pop("infrastructureTemplate")["name"] == "metal"
    reference = {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "MetalMachineTemplate", "name": "metal"}
    assert new == old | {"machineTemplate": {"spec": {"infrastructureRef": reference}}}


@pytest.mark.thorough
def test_image_factory_settings_are_exported_for_each_pool(tmp_path: Path) -> None:
    board = {"overlay": {"name": "rpi_generic", "image": "ghcr.io/siderolabs/sbc-raspberrypi"}, "bootloader": "grub"}
    plain, objects = export(tmp_path, COMMUNITY), export(tmp_path, COMMUNITY, NVME | {"extraKernelArgs": []}, board)
    assert [each["imageFactory"] for each in configs(objects)] == [NVME, board]
    name = objects["TalosConfigTemplate"]["metadata"]["name"]
    assert name != plain["TalosConfigTemplate"]["metadata"]["name"]
    assert objects["MachineDeployment"]["spec"]["template"]["spec"]["bootstrap"]["configRef"]["name"] == name


@pytest.mark.thorough
def test_empty_image_factory_settings_are_omitted_from_the_exported_manifests(tmp_path: Path) -> None:
    assert export(tmp_path, COMMUNITY, {"extensions": []}, {}) == export(tmp_path, COMMUNITY)


@pytest.mark.parametrize(
    ("top", "image", "named"),
    [
        ({}, NVME, "pool cp: imageFactory needs controlPlaneProvider: talos-community"),
        (COMMUNITY, {"bootloader": "lilo"}, "imageFactory.bootloader"),
        (COMMUNITY, {"extensions": [""]}, "imageFactory.extensions"),
        (COMMUNITY, {"overlay": {}}, "imageFactory.overlay"),
    ],
)
def test_invalid_or_unsupported_image_factory_setting_is_a_config_error(
    tmp_path: Path, top: Any, image: Any, named: str
) -> None:
    with pytest.raises(SiteError, match=named):
        export(tmp_path, top, image)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("patch", "conflicts"),
    [
        ({"machine": {"install": {"image": "ghcr.io/siderolabs/installer:v1.12.6"}}}, True),
        ("cluster: {}\n---\nmachine: {install: {image: installer:v1}}\n", True),
        ({"machine": {"install": {"disk": "/dev/sda"}, "kubelet": {"image": "kubelet:v1"}}}, False),
    ],
)
def test_export_fails_if_a_patch_sets_the_installer_image_of_a_pool_that_uses_image_factory(
    tmp_path: Path, patch: Any, conflicts: bool
) -> None:
    """A patch that sets the installer image could otherwise replace every machine without installing the imageFactory
    extensions.
    """
    defaults = {"version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal", "strategicPatches": [patch]}
    top = COMMUNITY | {"defaults": defaults}
    assert "imageFactory" not in configs(export(tmp_path, top, workers_image={}))[1]
    if conflicts:
        with pytest.raises(SiteError, match=r"pool w: imageFactory .*machine\.install\.image"):
            export(tmp_path, top, workers_image=NVME)
    else:
        assert configs(export(tmp_path, top, workers_image=NVME))[1]["imageFactory"] == NVME
