"""What the other scenarios, which all run under Pod Security `restricted`, do not show about it."""

import json
from pathlib import Path

import pytest
import yaml

from ci.cluster import argo, images, pods
from ci.cluster.settings import BIN, pins
from tests.system.cluster.gate.support.lab import CP, NewLab
from tests.system.cluster.gate.support.provision import RESTRICTED
from tests.system.cluster.support.management import SITE, Management, Object, wait_for
from workflows import sensor
from workflows.site import JetStream, load

pytestmark = pytest.mark.cluster("capi")

NAME = "pod-security"


def test_doctor_reports_the_missing_executor_setting_and_prints_the_one_that_the_labs_run_with(
    management: Management, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    """`doctor` finds the controller by its Deployment, which needs no replicas for that."""

    def apply(version: str, kind: str, **content: object) -> None:
        metadata = {"name": NAME, "namespace": NAME}
        management.apply(json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata} | content))

    def doctor(executor: Object) -> Object:
        apply("v1", "ConfigMap", data={"instanceID": NAME, "executor": json.dumps(executor)})
        rows = json.loads(management.workflows("doctor", "--site", str(site), "-o", "json").stdout)["checks"]
        (row,) = (each for each in rows if each["check"] == "pod-security")
        return dict(row)

    site = tmp_path / "rollout.yaml"
    site.write_text(
        yaml.safe_dump(yaml.safe_load(SITE.read_text()) | {"argo": {"namespace": NAME, "instanceID": NAME}})
    )
    apply("v1", "Namespace", metadata={"name": NAME, "labels": RESTRICTED})
    request.addfinalizer(lambda: management.kubectl("delete", "namespace", NAME, "--wait=false"))
    container = {
        "name": "main",
        "image": "localhost/workflow-controller",
        "args": ["--configmap", NAME, "--namespaced"],
    }
    pod = {"metadata": {"labels": {"app": NAME}}, "spec": {"containers": [container]}}
    apply("apps/v1", "Deployment", spec={"replicas": 0, "selector": {"matchLabels": {"app": NAME}}, "template": pod})

    row = doctor({})
    assert row["result"] == "bad", row
    printed = json.loads(row["next"].partition("executor: ")[2])
    assert printed == {"securityContext": argo.EXECUTOR["securityContext"]}
    assert doctor(printed)["result"] == "good"


@pytest.mark.deep
def test_generated_event_bus_is_refused_until_it_is_restricted_and_then_creates_its_store(
    management: Management, new_lab: NewLab, tmp_path: Path
) -> None:
    """Only the server runs, built under the name of its image. The images of its two sidecars are not available."""
    lab = new_lab({CP: 1}, triggered=True)
    version = pins()["NATS_VERSION"].removeprefix("v")
    archive, reference = tmp_path / "nats.tar", f"docker.io/library/nats:{version}"
    images.single_program(archive, reference, "nats-server", BIN / "nats-server", "/nats-server")
    pods.import_images([archive])

    def apply(*, restricted: bool) -> None:
        bus = sensor.event_bus(load(lab.site), JetStream(version=version, replicas=1, restricted=restricted))
        management.apply(json.dumps(bus | {"metadata": bus["metadata"] | {"name": "generated"}}))

    def is_ready() -> bool:  # the probe asks /healthz, which covers JetStream's store
        found = management.list("pods", lab.namespace, "eventbus-name=generated")
        statuses = (each for pod in found for each in pod["status"].get("containerStatuses", []))
        return any(each["name"] == "main" and each["ready"] for each in statuses)

    apply(restricted=False)
    refusals = "get", "events", "--field-selector=involvedObject.name=eventbus-generated-js"
    wait_for("the refusal", lambda: "violates PodSecurity" in lab.kubectl(*refusals), 60, 1)
    apply(restricted=True)
    wait_for("the NATS server", is_ready, 120, 1)
    assert "/data/jetstream/store" in lab.log()
    for_clients = management.get("eventbus", "generated", lab.namespace)["status"]["config"]["jetstream"]
    assert "maxage: 15m" in for_clients["streamConfig"].lower()
    lab.kubectl("delete", "eventbus", "generated")
