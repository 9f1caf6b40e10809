"""A cluster with `workers: []` has only a control plane."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fixtures import Run
from tests.support.verify.trees import committed

pytestmark = pytest.mark.thorough

OVERLAY = "overlay/management/homelab"
WORKER_FILES = ["talos-config-template.yaml", "machine-deployment.yaml"]


def edit_cluster(folder: Path, **keys: Any) -> dict[str, Any]:
    """Set keys of the config's cluster, and return its entry from before."""
    path = folder / "rollout.yaml"
    config = yaml.safe_load(path.read_text())
    before = config["clusters"][0]
    config["clusters"][0] = before | keys
    path.write_text(yaml.safe_dump(config))
    return before


def test_only_the_control_plane_is_exported_verified_and_planned(run: Run, folder: Path) -> None:
    control_plane = edit_cluster(folder, workers=[])["controlPlane"]
    assert run("export").exit_code == Exit.DONE
    resources = yaml.safe_load((folder / OVERLAY / "kustomization.yaml").read_text())["resources"]
    assert resources == ["talos-control-plane.yaml"]
    assert {path.name for path in (folder / OVERLAY).iterdir()} == {"kustomization.yaml", *resources}
    assert run("export", "--check").exit_code == Exit.DONE
    verified = run("verify", ".")
    assert verified.exit_code == Exit.DONE, verified.output

    committed(folder)
    edit_cluster(folder, controlPlane=control_plane | {"version": "v1.36.2"})
    assert run("export").exit_code == Exit.DONE
    committed(folder)
    planned = run("plan", "--git", "HEAD~1..")
    assert planned.exit_code == Exit.DONE, planned.output
    assert "homelab-control-plane" in planned.stdout
    assert "MachineDeployment" not in planned.stdout


@pytest.mark.deep
def test_export_names_the_files_of_the_first_workers_and_warns_when_the_last_go(run: Run, folder: Path) -> None:
    workers = edit_cluster(folder, workers=[])["workers"]
    run("export")
    edit_cluster(folder, workers=workers)
    added = run("export")
    assert added.exit_code == Exit.DONE, added.output
    assert all(name in added.stderr.partition("is yours and lacks")[2] for name in WORKER_FILES)

    edit_cluster(folder, workers=[])
    assert run("verify", ".").exit_code == Exit.REFUSED, "the export is stale"
    removed = run("export")
    assert "removes every machine of MachineDeployment default/homelab-workers" in " ".join(removed.stderr.split())
    assert not any((folder / OVERLAY / name).exists() for name in WORKER_FILES)
