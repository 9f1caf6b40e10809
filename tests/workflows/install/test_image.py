"""Only the wheel of a release has a default image, and no default name is one that a stranger could register."""

from pathlib import Path

import pytest
import yaml

from guards import __version__
from tests.support.cli.fixtures import Run
from workflows import export
from workflows.init import image
from workflows.install import config
from workflows.site import load
from workflows.terminal.problem import CommandError

RELEASED = f"registry.test/owner/guards:{__version__}@sha256:{'a' * 64}"
EARLIER = "ghcr.io/capi-rollout/guards"
TEMPLATES = "overlay/management/argo-workflows"


@pytest.fixture
def release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "released").write_text(f"{RELEASED}\n")
    monkeypatch.setattr(image, "RELEASED_IMAGE_FILE", tmp_path / "released")


def written(root: Path, **keys: object) -> Path:
    infrastructure = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    clusters = [{"name": "homelab", "infrastructure": infrastructure}]
    site = {"image": {"tag": "1"}, "bundle": True, "clusters": clusters} | keys
    (root / "site.yaml").write_text(yaml.safe_dump(site))
    return root / "site.yaml"


def exported_images(root: Path) -> set[str]:
    template = yaml.load((root / TEMPLATES / "capi-rollout-workflowtemplate.yaml").read_text(), yaml.CSafeLoader)
    return {each["script"]["image"] for each in template["spec"]["templates"] if "script" in each}


def test_the_source_has_no_released_image() -> None:
    assert image.read_released_image() is None


@pytest.mark.usefixtures("release")
def test_init_of_a_release_writes_its_image_with_the_digest(run: Run) -> None:
    assert run("init", "--cluster", "a", "--machines", "v1alpha3/MetalMachine", "--site", "new.yaml").exit_code == 0
    assert load("new.yaml").image.reference == RELEASED


@pytest.mark.thorough
def test_a_new_export_without_an_image_name_uses_a_reserved_domain(tmp_path: Path) -> None:
    assert not export(written(tmp_path), tmp_path).has_image
    assert exported_images(tmp_path) == {"registry.example.org/capi-rollout/guards:1"}


def test_the_earlier_default_is_a_placeholder_unless_it_has_a_digest() -> None:
    assert image.parse_image_reference(f"{EARLIER}:1").placeholder_warning
    assert not image.parse_image_reference(f"{EARLIER}:1@sha256:{'a' * 64}").placeholder_warning


@pytest.mark.thorough
def test_a_kustomization_that_renames_another_image_than_that_of_the_steps_leaves_a_placeholder(tmp_path: Path) -> None:
    export(written(tmp_path, image={"name": EARLIER, "tag": "1"}), tmp_path)
    path = tmp_path / TEMPLATES / "kustomization.yaml"
    path.write_text(f"{path.read_text()}  newName: registry.test/mine\n")
    found = export(written(tmp_path), tmp_path)
    assert not found.has_image
    assert "image.name" in found.placeholder


@pytest.mark.usefixtures("release")
@pytest.mark.parametrize(
    ("keys", "flags", "named"),
    [
        ({"image": {"name": "registry.test/owner/guards", "tag": "0.0.1"}}, {}, "a" * 64),
        ({}, {"image": image.parse_image_reference("registry.test/other:2")}, "registry.test/other"),
        ({}, {"cluster_name": "lab"}, "--cluster"),
        ({}, {"namespace": "elsewhere"}, "argo.namespace"),
        ({"bundle": False}, {}, "bundle"),
        ({"secrets": ["talos.sops.yaml"]}, {}, "--no-apply"),
    ],
)
def test_install_refuses_a_config_file_that_contradicts_its_flags_or_its_release(
    tmp_path: Path, keys: dict[str, object], flags: dict[str, object], named: str
) -> None:
    usual = {
        "image": None,
        "cluster_name": None,
        "namespace": None,
        "applies_manifests": True,
        "shortens_sync_period": True,
    }
    with pytest.raises(CommandError, match=named):
        config.load_existing(None, [], config.InstallFlags(written(tmp_path, **keys), **usual | flags))
