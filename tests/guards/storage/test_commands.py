"""The commands and the other tools with a config file that has `storage`."""

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import Run, folder, run  # noqa: F401 - the fixtures
from tests.support.cli.installation import Installation
from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
from tests.support.export.hooked import written
from tests.support.verify.trees import committed
from workflows import Site, export
from workflows.manifests.hooks.pods import find_container_images

pytestmark = pytest.mark.thorough
STORAGE = [{"kind": "rook", "disks": "kept"}, {"kind": "cloudnativepg", "disks": "wiped"}]
STORAGE += [{"kind": "linstor", "disks": "wiped"}]


@pytest.fixture
def installed(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:  # noqa: F811
    wiped = [entry | {"disks": "wiped"} for entry in STORAGE]  # Sidero keeps no disk
    cluster = Installation(Site.load(written(folder, storage=wiped)))
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", cluster.url)))
    yield cluster
    cluster.close()


def test_commands_work_before_connect_has_run(run: Run, installed: Installation, folder: Path) -> None:  # noqa: F811
    assert run("export").exit_code == 0
    committed(folder)
    for command in ("verify .", "plan --git HEAD", "status", "submit --dry-run client", "rehearse"):
        result = run(*command.split())
        assert result.exit_code == 0, f"{command}: {result.output}"
    plan = " ".join(run("plan").stdout.split())
    assert "storage-cloudnativepg: steps: beforeMachine" in plan
    assert "storage-linstor: disks wiped, copies are never discarded" in plan
    assert "matches the export" in " ".join(run("doctor").stdout.split())


def test_image_override_reaches_every_container_and_argo_accepts_the_template(
    tool: Callable[[str], str],  # noqa: F811
    tmp_path: Path,
) -> None:
    site = Site.load(written(tmp_path, storage=STORAGE))
    export(site, tmp_path)
    overlay, other = tmp_path / "overlay/management/argo-workflows", "other.example.org/guards:v1"
    subprocess.run([tool("kustomize"), "edit", "set", "image", f"{site.image.name}={other}"], cwd=overlay, check=True)
    subprocess.run([tool("kustomize"), "build", "-o", tmp_path / "built.yaml", overlay], check=True)
    built = yaml.safe_load_all((tmp_path / "built.yaml").read_text())
    (template,) = (each for each in built if "synchronization" in each["spec"])  # not the drill's
    steps = [each for each in template["spec"]["templates"] if "-storage-" in each["name"]]
    assert [image for each in steps for image in find_container_images(each)] == [other] * 8
    subprocess.run([tool("argo"), "lint", "--offline", "--strict", tmp_path / "built.yaml"], check=True)
