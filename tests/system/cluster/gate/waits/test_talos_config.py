"""Tests that a typo in a Talos config patch removes no machine, and that no patch value leaks into
logs or API objects.
"""

import re

import pytest

from ci.cluster import images, pods
from ci.cluster.settings import BIN, pins
from guards.talos.talosctl import TALOSCTL_ENV_VAR
from tests.system.cluster.gate.support.lab import CP, ENDED, Lab, NewLab
from tests.system.cluster.support.management import Run, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

PLANTED = "hunter2-planted"
CAUSE = "strategicPatches[0]: unknown key machine.instal;"


def commit(lab: Lab, key: str) -> Run:
    """Change the control plane's Talos config patch, and return the run that the change triggers."""
    earlier = {run.name for run in lab.runs()}
    patch = f"machine:\n  {key}:\n    image: registry.example.org/{PLANTED}\n  env:\n    TOKEN: {PLANTED}\n"
    lab.change(CP, {"controlPlaneConfig": {"controlplane": {"strategicPatches": [patch]}}})
    run: Run = wait_for("a triggered run", lambda: next((r for r in lab.runs() if r.name not in earlier), None), 90, 1)
    return run


def published(lab: Lab) -> str:
    """Return everything that the runs have written, including the logs of every container."""
    objects = lab.kubectl("get", "workflows,pods,leases,rolloutpermits,events", "-o", "json")
    ended = [each for each in lab.management.list("pods", lab.namespace) if each["status"]["phase"] in ENDED]
    return objects + lab.log() + "".join(lab.kubectl("logs", "--all-containers", p["metadata"]["name"]) for p in ended)


def test_typo_in_a_talos_patch_removes_no_machine_and_the_corrected_patch_rolls_out(
    new_lab: NewLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    pods.import_images([images.talosctl_archive()])
    monkeypatch.setenv(TALOSCTL_ENV_VAR, str(BIN / "talosctl"))
    image = {"name": images.TALOSCTL, "tag": pins()["TALOSCTL_VERSION"]}
    lab = new_lab({CP: 3}, triggered=True, settings={"preconditions": {"talosctl": image}})
    lab.finish(wait_for("the run for the new lab", lab.runs, 90, 1)[0])
    before = set(lab.machines(CP))

    run = commit(lab, "instal")
    lab.finish(run, 3, "talos-config")
    assert f"TalosControlPlane {CP}" in run.message
    assert CAUSE in run.message
    lab.assert_held(5)
    assert (lab.seen.grants, lab.seen.departures) == ([], [])

    plan = lab.management.workflows("plan", "--site", str(lab.site))
    assert plan.returncode != 0
    assert CAUSE in " ".join(plan.stdout.split())
    assert PLANTED not in plan.stdout + plan.stderr + published(lab)
    explained = lab.cli("explain")
    assert re.match(r"Run \S+ was refused: .* \[talos-config\]\n", explained.replace("\n    ", " ")), explained
    assert "machine.instal" in explained
    assert " submit --" not in explained
    assert PLANTED not in explained

    run = commit(lab, "install")
    lab.until(run, "a new machine", lambda: set(lab.machines(CP)) - before, 400)
    assert len(lab.seen.departures) == 1
    assert lab.seen.violations() == []
    assert PLANTED not in published(lab)
