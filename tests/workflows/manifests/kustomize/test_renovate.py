"""Renovate finds the image pin without configuration.

The tests use a model of Renovate, whose limits are in renovate.py.
"""

import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.workflows.manifests.kustomize.renovate import Dependency, bumped, found
from workflows import export
from workflows.exporter.files import OtherImage
from workflows.manifests.kustomize import build_image_entry
from workflows.site import Image, Site

PATH = Path("overlay/management/argo-workflows/kustomization.yaml")
OLD, NEW = "sha256:" + "0123456789abcdef" * 4, "sha256:" + "fedcba9876543210" * 4
NAME = "registry.example.org/capi-rollout/guards"


@pytest.fixture(params=[None, OLD], ids=["tag", "tag@digest"])
def pinned(request: pytest.FixtureRequest, site: Site, tmp_path: Path) -> tuple[Site, Path]:
    """Return a config that pins the image by tag, or by tag and digest, and the folder with its export."""
    chosen = site.model_copy(update={"image": Image(name=NAME, tag="0.1.0", digest=request.param)})
    export(chosen, tmp_path)
    return chosen, tmp_path


def images(kustomize: str, root: Path) -> list[str]:
    done = subprocess.run([kustomize, "build", str(root / PATH.parent)], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    parts = (part for template in yaml.safe_load_all(done.stdout) for part in template["spec"]["templates"])
    return [part["script"]["image"] for part in parts if "script" in part]


@pytest.mark.thorough
def test_exactly_one_file_pins_the_image_and_renovate_reads_it(pinned: tuple[Site, Path]) -> None:
    site, root = pinned
    texts = {str(path.relative_to(root)): path.read_text() for path in root.rglob("*.yaml")}

    seen = {path: dependencies for path, text in texts.items() if (dependencies := found(path, text))}

    tag = "0.1.0" + (f"@{site.image.digest}" if site.image.digest else "")
    assert seen == {str(PATH): [Dependency(NAME, "0.1.0", site.image.digest, tag)]}


@pytest.mark.thorough
def test_export_fails_instead_of_reverting_a_renovate_image_update(pinned: tuple[Site, Path]) -> None:
    """The config file still has the old version, so export reports the mismatch and how to resolve it."""
    site, root = pinned
    text = (root / PATH).read_text()
    (dependency,) = found(str(PATH), text)
    (root / PATH).write_text(bumped(text, dependency, "0.3.0", site.image.digest and NEW))

    with pytest.raises(OtherImage, match=r"pins registry\.example\.org/capi-rollout/guards at 0\.3\.0"):
        export(site, root)

    updated = Image(name=NAME, tag="0.3.0", digest=site.image.digest and NEW)
    exported = export(site.model_copy(update={"image": updated}), root)
    assert (exported.todos, exported.notes) == ((), ())
    (after,) = found(str(PATH), (root / PATH).read_text())
    assert (after.version, after.digest) == ("0.3.0", site.image.digest and NEW)


@pytest.mark.thorough
def test_every_step_uses_the_new_image_after_renovate_updates_the_pin(
    pinned: tuple[Site, Path], kustomize: str
) -> None:
    _, root = pinned
    text = (root / PATH).read_text()
    (dependency,) = found(str(PATH), text)
    (root / PATH).write_text(bumped(text, dependency, "0.3.0", NEW))

    assert images(kustomize, root) == [f"{NAME}:0.3.0@{NEW}"] * 8


def test_renovate_skips_a_kustomize_image_entry_with_separate_tag_and_digest_fields() -> None:
    """Renovate skips an entry with both `newTag` and `digest`, which is why `export` writes tag and digest in one
    field.
    """
    both: dict[str, Any] = {"images": [{"name": NAME, "newTag": "0.1.0", "digest": OLD}]}
    one = {"images": [build_image_entry(Image(name=NAME, tag="0.1.0", digest=OLD))]}

    assert found(str(PATH), yaml.safe_dump(both)) == []
    assert [each.digest for each in found(str(PATH), yaml.safe_dump(one))] == [OLD]
