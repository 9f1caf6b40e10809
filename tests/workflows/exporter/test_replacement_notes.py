"""`export` and `install` warn, with the values and the pools, when their files would cost machines."""

from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from workflows.cli import app
from workflows.exporter.changes import Change
from workflows.exporter.overlay import render_overlay
from workflows.exporter.pool_files import CLUSTER_FILES
from workflows.exporter.replacement_notes import replacement_warnings
from workflows.site import Site, load

EXAMPLE = (Path(__file__).parents[3] / "rollout.yaml").read_text()
CP, WORKERS = "TalosControlPlane default/homelab-control-plane", "MachineDeployment default/homelab-workers"
REPLACES, REMOVES = "warning: this export replaces every machine of", "warning: this export removes"
GATE_FIRST = "if a rollout is pending, install the gate first, or a machine goes at once"
INSTALLER = "ghcr.io/siderolabs/installer"

pytestmark = pytest.mark.thorough


def config(folder: Path, old: str = "", new: str = "") -> Site:
    assert old in EXAMPLE
    (folder / "rollout.yaml").write_text(EXAMPLE.replace(old, new))
    return load(folder / "rollout.yaml")


def pool_files(site: Site) -> dict:
    return {path: text for path, text in render_overlay(site).items() if path.name in CLUSTER_FILES}


def warnings(old: dict, new: dict) -> list[str]:
    changes = [Change(path, text, new.get(path)) for path, text in old.items() if text != new.get(path)]
    return [line for line in replacement_warnings(changes) if line.startswith("warning: ")]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("version: v1.36.1", "version: v1.36.2", [f"{REPLACES} {WORKERS}, {CP}: version v1.36.1 → v1.36.2"]),
        ("talosVersion: v1.13", "talosVersion: v1.12", [f"{REPLACES} {WORKERS}, {CP}: talosVersion v1.13 → v1.12"]),
        (
            "installer:v1.13.9",
            "installer:v1.13.10",
            [f"{REPLACES} {WORKERS}, {CP}: the images in strategicPatches {INSTALLER}:v1.13.9 → {INSTALLER}:v1.13.10"],
        ),
        ('hugepages: "1024"', 'hugepages: "a-secret"', [f"{REPLACES} {WORKERS}: strategicPatches has changed"]),
        (
            "advertisedSubnets: [192.168.10",
            "advertisedSubnets: [192.168.11",
            [f"{REPLACES} {CP}: strategicPatches has changed"],
        ),
        (
            "machineTemplate: homelab-control-plane",
            "machineTemplate: new",
            [f"{REPLACES} {CP}: machineTemplate MetalMachineTemplate/homelab-control-plane → MetalMachineTemplate/new"],
        ),
        ("replicas: 4", "replicas: 3", [f"{REMOVES} machines of {WORKERS}: replicas 4 → 3"]),
        ("replicas: 4", "replicas: 5", []),
        ("\nclusters:", "\nbackstop: false\nclusters:", []),
        ("    overlay: homelab", "    controlPlaneProvider: talos-community\n    overlay: homelab", []),
    ],
)
def test_edit_of_the_config_file_is_reported_if_it_costs_machines(tmp_path, old, new, expected):
    assert warnings(pool_files(config(tmp_path)), pool_files(config(tmp_path, old, new))) == expected


def test_first_export_of_pools_into_a_folder_says_that_the_gate_comes_first(tmp_path):
    def notes(*edit):
        config(tmp_path, *edit)
        output = CliRunner().invoke(app, ["export", "--site", str(tmp_path / "rollout.yaml")]).stderr
        return [note for note in output.splitlines() if "install the gate first" in note]

    assert len(notes()) == 1
    assert notes() == []
    (note,) = notes("overlay: homelab", "overlay: moved")
    assert note.endswith("kubectl diff -k overlay/management/moved")


def test_renamed_pool_is_reported_as_removed(tmp_path):
    renamed = config(tmp_path, "- name: homelab-workers", "- name: general")
    (warning,) = warnings(pool_files(config(tmp_path)), pool_files(renamed))
    assert warning.startswith(f"{REMOVES} every machine of {WORKERS}: ")


@pytest.mark.parametrize(
    ("old", "edited", "expected"),
    [
        ("version: v1.36.1", "version: v1.36.2", [f"{REPLACES} {WORKERS}, {CP}: version v1.36.2 → v1.36.1"]),
        (
            "      version:",
            "      failureDomain: a\n      version:",
            [f"{REPLACES} {WORKERS}: failureDomain a → absent"],
        ),
        (
            "        configRef:",
            "        dataSecretName: a\n        configRef:",
            [f"{REPLACES} {WORKERS}: dataSecretName a → absent"],
        ),
        (
            "apiGroup: bootstrap.",
            "apiGroup: other.",
            [f"{REPLACES} {WORKERS}: the API group of bootstrap other.cluster.x-k8s.io → bootstrap.cluster.x-k8s.io"],
        ),
        ("maxSurge: 0", "maxSurge: 1", [f"warning: this export resets the strategy of {WORKERS}, {CP}: {GATE_FIRST}"]),
        (
            "  replicas: 4",
            "  paused: true\n  replicas: 4",
            [f"warning: this export ends the pause of {WORKERS}: {GATE_FIRST}"],
        ),
        ("  replicas: 4", "  replicas: 4  # a comment", []),
    ],
)
def test_each_difference_of_the_old_files_is_reported(tmp_path, old, edited, expected):
    new = pool_files(config(tmp_path))
    assert warnings({path: text.replace(old, edited) for path, text in new.items()}, new) == expected


@pytest.mark.parametrize("text", ["<<<<<<< HEAD\nkind: [", "- a list", yaml.safe_dump({"spec": {"replicas": "many"}})])
def test_pool_that_cannot_be_read_may_lose_machines(tmp_path, text):
    new = pool_files(config(tmp_path))
    (warning,) = warnings(dict.fromkeys(new, text), new)
    assert "may replace machines" in warning
    assert "machine-deployment.yaml" in warning
