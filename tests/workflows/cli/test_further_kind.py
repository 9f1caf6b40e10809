"""A new control-plane kind needs only one adapter and its registration to work with every command."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.cli.fixtures import ROOT

pytestmark = pytest.mark.thorough
KIND = "AcmeControlPlane"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("acme")


@pytest.fixture(scope="module")
def done(site: Path) -> dict[str, Any]:
    ran = subprocess.run(
        [sys.executable, "-m", "tests.workflows.cli.acme", site], cwd=ROOT, capture_output=True, text=True
    )
    assert ran.returncode == 0, ran.stderr
    return json.loads(ran.stdout)


def exported(site: Path, kind: str) -> str:
    documents = (
        each for file in site.glob("overlay/**/*.yaml") for each in yaml.load_all(file.read_text(), yaml.CSafeLoader)
    )
    return json.dumps([each for each in documents if each.get("kind") == kind])


def test_init_detects_a_newly_registered_control_plane_kind(done: dict[str, Any], site: Path) -> None:
    assert done["init"]["exit"] == 0, done["init"]
    (cluster,) = yaml.safe_load((site / "rollout.yaml").read_text())["clusters"]
    assert cluster["controlPlaneProvider"] == "acme"
    assert "enforce" not in cluster


def test_rbac_trigger_and_policy_are_exported_for_new_control_plane_kind(done: dict[str, Any], site: Path) -> None:
    assert done["export"]["exit"] == 0, done["export"]
    for kind in ("Role", "EventSource"):
        assert "acmecontrolplanes" in exported(site, kind)
        assert "taloscontrolplanes" not in exported(site, kind)
    policy = exported(site, "ValidatingAdmissionPolicy")
    assert "pre-terminate.delete.hook.machine.cluster.x-k8s.io/acme" in policy


def test_doctor_finds_that_the_gate_holds_a_newly_added_control_plane_kind(done: dict[str, Any]) -> None:
    rows = json.loads(done["doctor"]["stdout"])["checks"]
    assert [each["result"] for each in rows if each["check"] == "gate-provider"] == ["good"]
    assert [each["result"] for each in rows if each["check"] == "clusters" and KIND in each["seen"]] == ["good"]


def test_plan_and_verify_support_a_new_control_plane_kind_once_its_adapter_is_registered(done: dict[str, Any]) -> None:
    assert KIND in [pool["kind"] for pool in json.loads(done["plan"]["stdout"])["pools"]]
    (cluster,) = json.loads(done["plan --git"]["stdout"])["clusters"]
    assert [pool["kind"] for pool in cluster["pools"]] == [KIND]
    findings = json.loads(done["verify"]["stdout"])["findings"]
    assert [each["rule"] for each in findings if each["object"].startswith(KIND)] == ["max-surge"]


def test_brake_and_release_commands_work_for_a_newly_registered_control_plane_kind(done: dict[str, Any]) -> None:
    assert [(done[each]["exit"], done[each]["paused"]) for each in ("brake", "release")] == [(0, True), (0, False)]
