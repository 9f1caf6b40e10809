"""A Talos machine type must fit its pool, as "Talos patches" in docs/configuration.md promises."""

import pytest
import yaml

from tests.guards.judge.commits import Commit
from tests.guards.judge.test_agreement import export_rejects, objects_of, run_rejects
from tests.support.talos.samples import DISK, strategic
from tests.support.verify.trees import report, written

pytestmark = pytest.mark.thorough

SOURCES = {
    "generateType": lambda value: strategic(DISK, generateType=value),
    "last patch": lambda value: strategic(DISK, "machine: {type: worker}", f"machine: {{type: {value}}}"),
    "data": lambda value: {
        "generateType": "none",
        "data": f"version: v1alpha1\nmachine: {{type: {value}, install: {{disk: /dev/sda}}}}\ncluster: {{}}",
    },
}


@pytest.fixture(autouse=True)
def _without_talosctl(monkeypatch):
    monkeypatch.setenv("CAPI_ROLLOUT_TALOSCTL", "off")


def verify_rejects(folder, objects):
    findings = report(written(folder, {"all.yaml": yaml.safe_dump_all(objects)})).findings
    return any(finding.severity == "error" and finding.rule.startswith("talos") for finding in findings)


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize(
    ("is_control_plane", "wrong", "right"), [(True, "init", "controlplane"), (False, "controlplane", "join")]
)
def test_wrong_type_is_refused_without_talosctl(tmp_path, source, is_control_plane, wrong, right):
    for value, is_refused in ((wrong, True), (right, False)):
        commit = Commit("", talos=SOURCES[source](value), on_control_plane=is_control_plane)
        assert verify_rejects(tmp_path, objects_of(commit)) is is_refused
        assert bool(run_rejects(commit, None, enabled="talosctl")) is is_refused


@pytest.mark.parametrize("is_control_plane", [True, False])
def test_export_refuses_the_type_worker_only_for_a_control_plane(is_control_plane):
    commit = Commit("", talos=SOURCES["last patch"]("worker"), on_control_plane=is_control_plane)
    assert export_rejects(commit) is is_control_plane


@pytest.mark.parametrize(("value", "is_refused"), [("init", True), ("controlplane", False)])
def test_legacy_init_config_is_allowed_and_excuses_no_other(tmp_path, value, is_refused):
    objects = objects_of(Commit("", talos=SOURCES["generateType"](value), on_control_plane=True))
    objects[0]["spec"]["controlPlaneConfig"]["init"] = SOURCES["generateType"]("init")
    assert verify_rejects(tmp_path, objects) is is_refused
