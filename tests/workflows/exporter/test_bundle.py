"""Tests of the exported overlay/install kustomization, which installs everything with one `kubectl apply -k`."""

from pathlib import Path

import pytest

from tests.support.export.kustomized import build, identity
from tests.support.verify.trees import report
from workflows import export
from workflows.exporter.files import HandWritten
from workflows.site import Site, load

pytestmark = pytest.mark.thorough


@pytest.fixture
def bundled(repository: Path) -> Site:
    return load(repository / "tests/support/defaults/rollout.yaml").model_copy(update={"bundle": True})


def test_install_bundle_is_complete_and_applies_rollout_permits_before_admission_policy_bindings(
    bundled: Site, kustomize: str, tmp_path: Path
) -> None:
    export(bundled, tmp_path)
    built = build(kustomize, tmp_path / "overlay/install")
    parts = [build(kustomize, tmp_path / "overlay/management" / name) for name in ("argo-workflows", "capi-rollout")]
    assert {identity(each): each for each in built} == {identity(each): each for part in parts for each in part}
    kinds = [each["kind"] for each in built]
    assert kinds.index("RolloutPermit") < kinds.index("ValidatingAdmissionPolicyBinding") < kinds.index("Sensor")


@pytest.mark.deep
def test_enabling_install_bundle_causes_no_new_verify_finding(bundled: Site, tmp_path: Path) -> None:
    export(bundled.model_copy(update={"bundle": False}), tmp_path)
    before = report(tmp_path).findings
    export(bundled, tmp_path)
    assert report(tmp_path).findings == before


def test_bundle_kustomization_is_deleted_when_bundle_is_disabled(bundled: Site, tmp_path: Path) -> None:
    export(bundled, tmp_path)
    export(bundled.model_copy(update={"bundle": False}), tmp_path)
    assert not (tmp_path / "overlay/install/kustomization.yaml").exists()


@pytest.mark.parametrize("name", ["kustomization.yaml", "kustomization.yml", "Kustomization"])
def test_export_never_overwrites_a_user_written_install_kustomization(bundled: Site, tmp_path: Path, name: str) -> None:
    own = tmp_path / "overlay/install" / name
    own.parent.mkdir(parents=True)
    own.write_text("resources: []\n")
    with pytest.raises(HandWritten):
        export(bundled, tmp_path)
    export(bundled.model_copy(update={"bundle": False}), tmp_path)
    assert own.read_text() == "resources: []\n"
