"""The Argo Events trigger: it watches only TalosControlPlanes and creates one Workflow per generation.

The Workflow sets only fields that a submitter may set.
"""

import copy
import re
from typing import Any

import pytest
import yaml
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from pydantic import ValidationError

from guards.kube.argo.triggered import build_triggered_run
from guards.shared.naming import WORKFLOW_TEMPLATE, triggered_workflow_name
from tests.workflows.manifests.reading import TAG
from workflows.manifests import events
from workflows.sensor import WORKFLOW_NAME_TEMPLATE, event_bus
from workflows.site import JetStream, Site

Sensor = dict[str, Any]
UID = "2b1c5f0e-5f0c-4a3e-9a55-3d9d1f6e7a10"
WAVE = "argocd.argoproj.io/sync-wave"


@pytest.fixture
def sensor(files: Any) -> Sensor:
    return copy.deepcopy(files["capi-rollout/sensor-capi-rollout.yaml"][0]["spec"])


@pytest.fixture
def event_source(files: Any) -> dict[str, Any]:
    return copy.deepcopy(files["capi-rollout/event-source-capi-rollout.yaml"][0]["spec"])


def sprig(template: str, event: dict[str, Any]) -> str:
    """Render a Go template that uses `index`, `trunc`, `trimSuffix` or `int64`. Raises KeyError for other functions."""
    functions = {
        "trunc": lambda argument, value: str(value)[: int(argument)],
        "trimSuffix": lambda argument, value: str(value).removesuffix(argument.strip('"')),
        "int64": lambda _, value: int(value),
    }

    def field(path: str) -> Any:
        value: Any = {"Input": event}
        for key in path.strip(".").split("."):
            value = value[key]
        return value

    def expression(match: re.Match[str]) -> str:
        first, *pipeline = (part.strip() for part in match[1].split("|"))
        indexed = re.fullmatch(r'index (\S+) "(.+)"', first)
        value = field(indexed[1])[indexed[2]] if indexed else field(first)
        for call in pipeline:
            name, _, argument = call.partition(" ")
            value = functions[name](argument, value)
        return str(value)

    return re.sub(r"\{\{(.*?)\}\}", expression, template)


def event(name: str, uid: str, generation: float) -> dict[str, Any]:
    """Return a control-plane event as Argo Events parses it, with numbers as floats."""
    return {"body": {"metadata": {"name": name, "uid": uid, "generation": float(generation)}}}


PART = r"[a-z0-9]([-a-z0-9]{0,38}[a-z0-9])?"
NAMES = st.from_regex(rf"{PART}(\.{PART}){{0,5}}|[a-z0-9][-a-z0-9]{{26,28}}[a-z0-9]\.{PART}", fullmatch=True)
"""A strategy for valid TalosControlPlane names (DNS subdomains), often with a dot at the truncation point."""
WORKFLOW = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")


@pytest.mark.thorough
@given(
    name=NAMES,
    uid=st.uuids().map(str),
    generation=st.integers(min_value=1, max_value=10**9),
)
@example("a" * 29 + ".b", UID, 1)
@example("a" * 28 + "--b", UID, 1)
@example("a" * 29 + "-b", UID, 1)
@settings(suppress_health_check=[HealthCheck.too_slow], deadline=None)  # slow hosts must not fail it
def test_sensor_template_and_python_code_derive_the_same_valid_workflow_name(
    name: str, uid: str, generation: int
) -> None:
    made = sprig(WORKFLOW_NAME_TEMPLATE, event(name, uid, generation))

    assert made == triggered_workflow_name(name, uid, generation)
    assert WORKFLOW.fullmatch(made)
    assert len(made) <= 63


@pytest.mark.thorough
@given(NAMES)
@example("a" * 28 + "--b")
@settings(suppress_health_check=[HealthCheck.too_slow], deadline=None)
def test_triggered_workflow_name_is_unchanged_from_previous_release(name: str) -> None:
    """A run from the previous release must keep its name, so that a duplicate gets AlreadyExists instead of running."""
    before = f"capi-{name[:30].removesuffix('-')}-{UID[:8]}-g7"

    assert triggered_workflow_name(name, UID, 7) == before or not WORKFLOW.fullmatch(before)


def test_large_control_plane_generation_number_appears_as_a_plain_integer_in_the_workflow_name(sensor: Sensor) -> None:
    (name, *_) = sensor["triggers"][0]["template"]["k8s"]["parameters"]

    made = sprig(name["src"]["dataTemplate"], event("homelab-control-plane", UID, 1_234_567))

    assert (name["dest"], made) == ("metadata.name", "capi-homelab-control-plane-2b1c5f0e-g1234567")


def test_sensor_fills_each_workflow_argument_from_the_matching_event_field(
    sensor: Sensor, template: dict[str, Any]
) -> None:
    k8s = sensor["triggers"][0]["template"]["k8s"]
    arguments = k8s["source"]["resource"]["spec"]["arguments"]["parameters"]
    filled = {row["dest"]: row["src"]["dataKey"] for row in k8s["parameters"] if "dataKey" in row["src"]}

    assert {
        argument["name"]: filled[f"spec.arguments.parameters.{place}.value"] for place, argument in enumerate(arguments)
    } == {
        "clusterName": r"body.metadata.labels.cluster\.x-k8s\.io/cluster-name",
        "clusterNamespace": "body.metadata.namespace",
        "tcpGeneration": "body.metadata.generation",
    }
    assert len(filled) == len(arguments)
    parameters = [parameter["name"] for parameter in template["spec"]["arguments"]["parameters"]]
    assert {argument["name"] for argument in arguments} <= set(parameters)


def filled(k8s: dict[str, Any], event: dict[str, Any]) -> dict[str, Any]:
    """Return the Workflow that Argo Events would create: the source, with each event value written to its `dest`."""
    workflow = copy.deepcopy(k8s["source"]["resource"])
    for fill in k8s["parameters"]:
        *path, last = keys(fill["dest"])
        node = workflow
        for key in path:
            node = node[int(key)] if isinstance(node, list) else node[key]
        node[last] = from_event(fill["src"], event)
    return workflow


def from_event(source: dict[str, str], event: dict[str, Any]) -> str:
    if "dataTemplate" in source:
        return sprig(source["dataTemplate"], event)
    value: Any = event
    for key in keys(source["dataKey"]):
        value = value[key]
    return str(value)


def keys(path: str) -> list[str]:
    """Split a gjson or sjson path into keys. A dot within a key is escaped with a backslash."""
    return [key.replace("\\", "") for key in re.split(r"(?<!\\)\.", path)]


def test_argo_events_sensor_and_periodic_resync_create_identical_workflows(sensor: Sensor) -> None:
    metadata = {
        "name": "homelab-control-plane",
        "namespace": "lab",
        "uid": UID,
        "generation": 7,
        "labels": {"cluster.x-k8s.io/cluster-name": "homelab"},
    }

    made = filled(sensor["triggers"][0]["template"]["k8s"], {"body": {"metadata": metadata}})

    name = triggered_workflow_name("homelab-control-plane", UID, 7)
    values = {"clusterName": "homelab", "clusterNamespace": "lab", "tcpGeneration": "7"}
    assert made == build_triggered_run(name, "argo", values)


def test_trigger_creates_a_workflow_with_the_labels_and_annotations_that_the_template_defines(
    template: dict[str, Any],
) -> None:
    """Argo does not apply workflowMetadata to a queued Workflow, so the trigger must set the same labels and
    annotations itself.
    """
    made = build_triggered_run("x", "argo", {"clusterName": "homelab", "clusterNamespace": "lab", "tcpGeneration": "7"})
    by_argo = template["spec"]["workflowMetadata"]
    values = {"clusterName": "homelab", "clusterNamespace": "lab", "scope": "all"}

    def substituted(entries: dict[str, str]) -> dict[str, str]:
        return {key: TAG.sub(lambda tag: values[tag[1].split(".")[-1]], text) for key, text in entries.items()}

    assert made["metadata"]["labels"] == substituted(by_argo["labels"])
    assert made["metadata"]["annotations"] == substituted(by_argo["annotations"])
    assert made["metadata"]["annotations"]["workflows.argoproj.io/title"] == "lab/homelab: all"


def test_triggered_workflow_sets_only_fields_allowed_by_strict_template_referencing(sensor: Sensor) -> None:
    k8s = sensor["triggers"][0]["template"]["k8s"]
    workflow = k8s["source"]["resource"]

    assert k8s["operation"] == "create"
    assert set(workflow) == {"apiVersion", "kind", "metadata", "spec"}
    assert set(workflow["metadata"]) == {"name", "namespace", "labels", "annotations"}
    assert set(workflow["spec"]) == {"workflowTemplateRef", "arguments"}
    assert workflow["spec"]["workflowTemplateRef"] == {"name": WORKFLOW_TEMPLATE}


def test_event_source_watches_only_talos_control_planes(event_source: dict[str, Any], sensor: Sensor) -> None:
    watched = event_source["resource"]

    assert watched == {
        "tcp-upsert": {
            "namespace": "default",
            "group": "controlplane.cluster.x-k8s.io",
            "version": "v1alpha3",
            "resource": "taloscontrolplanes",
            "eventTypes": ["ADD", "UPDATE"],
        }
    }
    assert [dependency["eventName"] for dependency in sensor["dependencies"]] == list(watched)


@pytest.mark.parametrize("which", ["files", "rich_files"])
def test_exported_argo_events_trigger_does_not_watch_machine_deployments(
    which: str, request: pytest.FixtureRequest
) -> None:
    exported = request.getfixturevalue(which)
    trigger = {name: text for name, text in exported.items() if name.startswith("capi-rollout/")}

    assert len(trigger) == (7 if which == "files" else 9)
    assert "md-upsert" not in repr(trigger)
    assert "machinedeployments" not in repr(trigger["capi-rollout/event-source-capi-rollout.yaml"])


def test_sensor_retries_failed_workflow_creation(sensor: Sensor) -> None:
    (trigger,) = sensor["triggers"]

    assert trigger["atLeastOnce"] is True, "without it Argo Events never retries"
    assert trigger["retryStrategy"]["steps"] == 3
    assert "dlqTrigger" not in trigger, "it would fire for every duplicate"


def test_each_cluster_namespace_has_its_own_event_source_entry_and_sensor_trigger(rich_files: Any) -> None:
    """Each namespace is watched separately, because one watch of all namespaces would need a ClusterRole."""
    source = rich_files["capi-rollout/event-source-capi-rollout.yaml"][0]["spec"]["resource"]
    sensor = rich_files["capi-rollout/sensor-capi-rollout.yaml"][0]["spec"]
    events = ["tcp-upsert-default", "tcp-upsert-lab"]

    assert {name: watched["namespace"] for name, watched in source.items()} == dict(
        zip(events, ["default", "lab"], strict=True)
    )
    assert [dependency["name"] for dependency in sensor["dependencies"]] == events
    assert [trigger["template"]["conditions"] for trigger in sensor["triggers"]] == events
    for trigger, name in zip(sensor["triggers"], events, strict=True):
        assert {fill["src"]["dependencyName"] for fill in trigger["template"]["k8s"]["parameters"]} == {name}


@pytest.mark.thorough
def test_no_trigger_is_exported_when_events_are_disabled(watch_site: Any, parsed: Any) -> None:
    document = watch_site.model_dump(by_alias=True)
    document["events"]["enabled"] = False
    exported = parsed(type(watch_site).model_validate(document))

    assert {name for name in exported if name.startswith("capi-rollout/")} == {
        "capi-rollout/rbac.yaml",
        "capi-rollout/kustomization.yaml",
    }
    assert exported["capi-rollout/kustomization.yaml"][0]["resources"] == ["rbac.yaml"]
    assert "sensor" not in repr(exported["capi-rollout/rbac.yaml"])


def test_argo_events_models_reject_unknown_keys(event_source: dict[str, Any], sensor: Sensor, rich_files: Any) -> None:
    bus = rich_files["capi-rollout/event-bus-capi-rollout.yaml"][0]["spec"]
    models = {events.EventSourceSpec: event_source, events.SensorSpec: sensor, events.EventBusSpec: bus}
    for model, spec in models.items():
        assert model.model_validate(spec).model_dump(by_alias=True, exclude_none=True) == spec
        with pytest.raises(ValidationError, match="Extra inputs are not permitted"):
            model.model_validate({**spec, "replica": 1})
    event_source["resource"]["tcp-upsert"]["filter"] = {"afterStart": True}
    with pytest.raises(ValidationError, match="Extra inputs are not permitted"):
        events.EventSourceSpec.model_validate(event_source)


def test_event_bus_is_exported_only_when_configured(files: Any, rich_files: Any) -> None:
    file = "capi-rollout/event-bus-capi-rollout.yaml"
    (bus,) = rich_files[file]

    assert file not in files
    assert (bus["metadata"]["name"], bus["metadata"]["namespace"]) == ("rollouts", "argo")
    assert bus["spec"]["jetstream"] == {  # no other user: it could not read the volumes of an existing bus
        "version": "2.10.29",
        "replicas": 3,
        "streamConfig": "maxAge: 15m\nduplicates: 5m\n",  # an event has a whole control plane, with its inline secrets
        "persistence": {"accessMode": "ReadWriteOnce", "volumeSize": "1Gi"},
    }
    for name in ("event-source", "sensor"):
        (user,) = rich_files[f"capi-rollout/{name}-capi-rollout.yaml"]
        assert user["spec"]["eventBusName"] == "rollouts"


def test_event_bus_with_one_server_asks_for_one_copy_of_its_stream(site: Site) -> None:
    bus = event_bus(site, JetStream(version="2.10.29", replicas=1))
    assert yaml.safe_load(bus["spec"]["jetstream"]["streamConfig"])["replicas"] == 1


def test_sync_waves_order_event_bus_then_sensor_then_event_source(rich_files: Any) -> None:
    """A Sensor misses events published before it subscribed, and it needs the EventBus to subscribe."""
    waves = [
        int(rich_files[f"capi-rollout/{name}-capi-rollout.yaml"][0]["metadata"]["annotations"][WAVE])
        for name in ("event-bus", "sensor", "event-source")
    ]

    assert waves == sorted(set(waves))
    roles = [int(each["metadata"].get("annotations", {}).get(WAVE, 0)) for each in rich_files["capi-rollout/rbac.yaml"]]
    assert max(roles) <= waves[0], "a bus that is Degraded must not keep the Roles from being applied"
