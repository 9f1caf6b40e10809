"""The EventBus may be in another namespace than the runs."""

import json
from pathlib import Path

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.manifests import rbac
from workflows.sensor import runs_namespace, trigger
from workflows.site import Site, load

pytestmark = pytest.mark.thorough
BUS = {"name": "default", "namespace": "argo-events"}
OF_THE_TRIGGER = {"capi-rollout-sensor", "capi-rollout-event-source"}


def configured(folder: Path, **keys: object) -> Site:
    content = (
        yaml.safe_load((ROOT / "tests/support/defaults/rollout.yaml").read_text())
        | {"events": {"eventBus": BUS}}
        | keys
    )
    (folder / "rollout.yaml").write_text(yaml.safe_dump(content))
    return load(folder / "rollout.yaml")


def test_trigger_is_beside_the_bus_and_creates_runs_in_their_own_namespace(tmp_path: Path) -> None:
    site = configured(tmp_path, events={"eventBus": BUS | {"jetstream": {"version": "2.10.29"}}})
    bus, sensor, source = trigger(site)
    assert {part["metadata"]["namespace"] for part in (bus, sensor, source)} == {"argo-events"}
    assert runs_namespace(sensor) == "argo"


def test_only_the_accounts_of_the_trigger_move_and_no_role_does(tmp_path: Path) -> None:
    objects = rbac.build_manifests(configured(tmp_path))
    moved = {(item["kind"], item["metadata"]["name"]) for item in objects if "argo-events" in item["metadata"].values()}
    assert moved == {("ServiceAccount", name) for name in OF_THE_TRIGGER}
    subjects = [subject for item in objects for subject in item.get("subjects", ())]
    assert {subject["name"] for subject in subjects if subject["namespace"] == "argo-events"} == OF_THE_TRIGGER


@pytest.mark.deep
def test_doctor_finds_the_trigger_and_its_rights_beside_the_bus(run: Run, folder: Path) -> None:
    management = Installation(configured(folder))
    result = run("doctor", "-o", "json", "--kubeconfig", str(kubeconfig(folder / "config", management.url)))
    management.close()
    checks = ("namespaces", "accounts", "trigger", "argo-instance")
    assert {row["result"] for row in json.loads(result.stdout)["checks"] if row["check"] in checks} == {"good"}
    assert "Sensor argo-events/capi-rollout is ready" in result.stdout


@pytest.mark.parametrize(
    "namespace", ["argo-events", pytest.param("programs", marks=pytest.mark.deep)], ids=["usual", "of the controller"]
)
def test_install_uses_the_bus_of_argo_events(install: Run, cluster: Installation, namespace: str) -> None:
    cluster.the("EventBus", "default")["metadata"]["namespace"] = namespace
    assert install("--no-apply", "--yes").exit_code == 0
    sensor = yaml.safe_load(Path("overlay/management/capi-rollout/sensor-capi-rollout.yaml").read_text())
    assert sensor["metadata"]["namespace"] == namespace


@pytest.mark.deep
def test_bus_of_an_application_is_only_mentioned(run: Run, cluster: Installation) -> None:
    cluster.the("EventBus", "default")["metadata"]["namespace"] = "shop"
    assert "To use a bus in shop" in run("init").stderr
    assert not load("rollout.yaml").events.enabled


def test_sensor_of_another_installation_is_never_replaced(
    run: Run, install: Run, cluster: Installation, folder: Path
) -> None:
    cluster.objects += trigger(configured(folder, argo={"namespace": "other"}))
    cluster.the("EventBus", "default")["metadata"]["namespace"] = "argo-events"
    assert run("init", "--site", "new.yaml").exit_code == 0
    assert not load("new.yaml").events.enabled

    configured(folder, image={"name": "registry.test/lab/guards", "tag": "1"})
    result = install("--no-apply", "--yes")
    assert result.exit_code == Exit.REFUSED
    assert "the installation in other" in result.stderr
    assert "starts runs in other" in run("doctor").stdout
