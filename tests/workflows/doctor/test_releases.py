"""What the commands say of an old, an insecure and an invented next release, and of an invented next API version."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from guards.exits import Exit
from guards.shared import releases
from guards.shared.releases import Component
from guards.shared.versions import Version
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.doctor.checks.programs import check_release
from workflows.doctor.rows import ResultRow
from workflows.site import load

CONTROLLERS = {
    "cluster-api-controller": releases.CLUSTER_API,
    "workflow-controller": releases.ARGO_WORKFLOWS,
    "argo-events": releases.ARGO_EVENTS,
}


def row_of(image: str, version: str) -> ResultRow:
    pod = {"spec": {"containers": [{"image": f"registry.example/{image}:v{version}"}]}}
    deployment = {"metadata": {"name": "manager"}, "spec": {"template": pod}, "status": {"readyReplicas": 1}}
    return check_release([deployment], image, "v1")


@pytest.mark.parametrize("component", releases.COMPONENTS, ids=lambda each: each.name)
def test_the_next_release_of_each_component_is_newer_and_not_too_old(component: Component) -> None:
    assert not component.is_newer(component.newest)
    for version in (Version(*component.newest.add_minors(1), 0), Version(component.newest[0] + 1, 0, 0)):
        assert (component.is_newer(version), component.required_upgrade(version)) == (True, None)
    assert component.is_newer(Version(*component.newest.minor, 99)) is component.newest.has_patch


@pytest.mark.parametrize(("image", "component"), CONTROLLERS.items())
def test_next_minor_release_is_a_warning_that_names_the_newest_known_one(image: str, component: Component) -> None:
    assert row_of(image, f"{component.newest}.99").severity == "good"
    for patch in ("0", "0-rc1"):
        row = row_of(image, f"{component.newest.add_minors(1)}.{patch}")
        assert (row.severity, row.upgrade_message) == ("unknown", "")
        assert "not known" in row.message
        assert f" {component.newest};" in row.message


@pytest.mark.parametrize(
    ("version", "severity", "named"),
    [
        ("3.7.17", "bad", "3.7.17"),
        ("3.7.18", "unknown", "no longer maintained"),
        ("3.7.99", "unknown", "no longer maintained"),
        ("4.0.16", "unknown", "4.0.17"),
        ("4.0.17", "good", ""),
        ("4.1.4", "unknown", "4.1.8"),
        ("4.1.7", "unknown", "4.1.8"),
        ("4.1.8", "good", ""),
    ],
)
def test_argo_without_a_security_fix_is_a_warning(version: str, severity: str, named: str) -> None:
    row = row_of("workflow-controller", version)
    assert (row.severity, named in row.message) == (severity, True)
    assert bool(row.upgrade_message) is (severity == "bad")


@pytest.fixture
def cluster(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", installed.url)))
    yield installed
    installed.close()


def serve_only(cluster: Installation, group: str, version: str, *kinds: str) -> None:
    versions = [{"groupVersion": f"{group}/{version}", "version": version}]
    resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True, "verbs": ["get"]} for kind in kinds]
    listing: dict[str, Any] = {"kind": "APIResourceList", "groupVersion": f"{group}/{version}", "resources": resources}
    cluster.replies[f"/apis/{group}"] = 200, {"apiVersion": "v1", "kind": "APIGroup", "versions": versions}
    cluster.replies[f"/apis/{group}/{version}"] = 200, {"apiVersion": "v1"} | listing


CAPI = ("cluster.x-k8s.io", "v1beta3", "Cluster", "Machine", "MachineSet", "MachineDeployment", "MachineHealthCheck")
ARGO = ("argoproj.io", "v1", "Workflow", "WorkflowTemplate", "CronWorkflow", "EventSource", "EventBus", "Sensor")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("api", "check", "component"),
    [
        (CAPI, "cluster-api", releases.CLUSTER_API),
        pytest.param(ARGO, "argo-workflows", releases.ARGO_WORKFLOWS, marks=pytest.mark.deep),
        pytest.param(ARGO, "argo-events", releases.ARGO_EVENTS, marks=pytest.mark.deep),
    ],
)
def test_doctor_fails_on_an_unknown_api_version(
    run: Run, cluster: Installation, api: tuple[str, ...], check: str, component: Component
) -> None:
    serve_only(cluster, *api)
    done = run("doctor", "-o", "json")
    (row,) = (row for row in json.loads(done.stdout)["checks"] if row["check"] == check)
    assert (done.exit_code, row["result"]) == (Exit.REFUSED, "bad")
    assert f"{api[0]}/{api[1]} is not known" in row["seen"]
    assert f"{component.name} {component.newest}" in row["seen"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("api", "command"),
    [
        (CAPI, "status"),
        (CAPI, "plan"),
        (CAPI, "install --no-connect --yes"),
        (ARGO, "submit"),
        (ARGO, "install --no-connect --yes"),
    ],
)
def test_command_that_needs_the_objects_says_not_known_and_changes_nothing(
    run: Run, cluster: Installation, api: tuple[str, ...], command: str
) -> None:
    serve_only(cluster, *api)
    done = run(*command.split())
    assert done.exit_code == Exit.CONTRACT, done.stderr
    assert "is not known" in " ".join(done.stderr.split())
    assert {request.split()[0] for request in cluster.seen if "accessreviews" not in request} == {"GET"}


@pytest.mark.deep
def test_status_still_shows_the_machines_under_an_unknown_argo(run: Run, cluster: Installation) -> None:
    serve_only(cluster, *ARGO)
    done = run("status")
    assert done.exit_code == 0, done.stderr
    assert "is not known" in " ".join((done.stdout + done.stderr).split())
