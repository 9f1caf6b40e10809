"""Tests of the sidecar that provides the talosctl binary: which configs and steps get it, and that
its command works.
"""

import filecmp
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.naming import TALOSCTL_PATH
from workflows import export, template
from workflows.site import Site

IMAGE = {"name": "mirror.example.org/talosctl", "tag": "v1.12.6", "digest": f"sha256:{'a' * 64}"}


def changed(site: Site, **changes: Any) -> Site:
    return Site.model_validate(site.model_dump(by_alias=True) | {"preconditions": {"talosctl": IMAGE}} | changes)


def sidecars(manifest: dict[str, Any]) -> dict[str, Any]:
    """Return the sidecar container of each WorkflowTemplate step that has one, by the step's subcommand."""
    steps = (each for each in manifest["spec"]["templates"] if "sidecars" in each)
    return {each["script"]["command"][-1]: each["sidecars"][0] for each in steps}


@pytest.mark.thorough
def test_the_steps_that_evaluate_preconditions_get_the_sidecar(site: Site) -> None:
    found = sidecars(template.build(changed(site, approval={"beforeWorkers": True})))
    assert set(found) == {"preflight", "control-plane", "workers", "wait", "python"}  # the last is its trial
    assert {each["image"] for each in found.values()} == {f"{IMAGE['name']}:v1.12.6@{IMAGE['digest']}"}


@pytest.mark.thorough
def test_talosctl_sidecar_has_a_restricted_security_context_and_mounts_no_secret(site: Site) -> None:
    sidecar = sidecars(template.build(changed(site)))["workers"]
    assert sidecar["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": True,
    }
    assert [each["name"] for each in sidecar["volumeMounts"]] == ["talosctl"]


@pytest.mark.thorough
def test_no_talosctl_sidecar_if_turned_off_or_in_watch_mode_or_with_only_kubeadm_clusters(site: Site) -> None:
    machines = site.model_dump(by_alias=True)["clusters"][0]["infrastructure"]
    kubeadm = {"name": "lab", "namespace": "lab", "controlPlaneProvider": "kubeadm", "infrastructure": machines}
    for each in (
        changed(site, preconditions={"talosctl": False}),
        changed(site, enforce=False),
        changed(site, clusters=[kubeadm]),
    ):
        assert sidecars(template.build(each)) == {}


@pytest.mark.thorough
def test_sidecar_command_copies_the_talosctl_binary(site: Site, tool: Callable[[str], str], tmp_path: Path) -> None:
    paths = {"/talosctl": tool("talosctl"), TALOSCTL_PATH: str(tmp_path / "copy")}
    command = sidecars(template.build(changed(site)))["preflight"]["command"]
    subprocess.run([paths.get(each, each) for each in command], check=True, env={})
    assert filecmp.cmp(*paths.values(), shallow=False)


@pytest.mark.thorough
def test_kustomize_image_override_applies_to_the_talosctl_sidecar(site: Site, kustomize: str, tmp_path: Path) -> None:
    export(changed(site), tmp_path)
    folder = tmp_path / "overlay/management/argo-workflows"
    subprocess.run(
        [kustomize, "edit", "set", "image", f"{IMAGE['name']}=other.example.org/t:v1"], cwd=folder, check=True
    )
    built = subprocess.run([kustomize, "build", str(folder)], capture_output=True, check=True).stdout
    images = {each["image"] for found in yaml.safe_load_all(built) for each in sidecars(found).values()}
    assert images == {"other.example.org/t:v1"}
