"""Minimal, strict models of the exported Argo Events objects. Keys that are not declared here are rejected.

Hera's own models lose data: EventSource and Sensor are serialized without apiVersion and kind, and the Workflow inside
a trigger becomes `{}`. The fields follow argo-events 1.9, and a test validates every export against its schema.
"""

from typing import Literal

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from workflows.manifests.metadata import Manifest
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context


class _Part(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, alias_generator=to_camel, populate_by_name=True)

    def to_manifest(self) -> Manifest:
        """Return the model as a manifest, in field order and without fields that are None."""
        return self.model_dump(by_alias=True, exclude_none=True)


class _Object(_Part):
    api_version: Literal["argoproj.io/v1alpha1"] = "argoproj.io/v1alpha1"


class Container(_Part):
    security_context: Manifest = Field(default_factory=restricted_container_context)


class PodTemplate(_Part):
    """The template of the pod that Argo Events creates."""

    service_account_name: str
    security_context: Manifest = Field(default_factory=restricted_pod_context)
    container: Container = Container()


# EventSource


class ResourceWatch(_Part):
    """An Argo Events EventSource entry that watches one control-plane kind in one namespace.

    It deliberately has no `filter`. With the filter `afterStart`, Argo Events would drop the events that are replayed
    after the EventSource restarts.
    """

    namespace: str
    group: str
    version: str
    resource: str
    event_types: list[Literal["ADD", "UPDATE"]]


class EventSourceSpec(_Part):
    event_bus_name: str
    replicas: Literal[1] = 1
    template: PodTemplate
    resource: dict[str, ResourceWatch]
    """The Kubernetes resources to watch, keyed by event name."""


class EventSource(_Object):
    kind: Literal["EventSource"] = "EventSource"
    metadata: Manifest
    spec: EventSourceSpec


# Sensor


class Filters(_Part):
    script: str
    """A Lua filter that passes the event if it returns true. A script error counts as false."""


class Dependency(_Part):
    """A Sensor's subscription to one event of an EventSource."""

    name: str
    event_source_name: str
    event_name: str
    filters: Filters


class ParameterSource(_Part):
    """The source of a trigger parameter: a path in the event, or a Go template over the event."""

    dependency_name: str
    data_template: str | None = None
    data_key: str | None = None


class TriggerParameter(_Part):
    """Copies a value from the event to the path `dest` in the created object. A list item is addressed by index."""

    src: ParameterSource
    dest: str


class ResourceSource(_Part):
    resource: Manifest


class CreateOperation(_Part):
    """The action of a trigger: create the object in `source`, after filling in `parameters`."""

    operation: Literal["create"] = "create"
    source: ResourceSource
    parameters: list[TriggerParameter]


class TriggerTemplate(_Part):
    name: str
    conditions: str
    k8s: CreateOperation = Field(alias="k8s")  # to_camel would make it k8S


class RetryStrategy(_Part):
    steps: int
    duration: str
    factor: int


class Trigger(_Part):
    """An Argo Events Sensor trigger.

    It deliberately has no dead-letter trigger (`dlqTrigger`). A duplicate event is harmless but fails to create its
    Workflow, so each one would fire the dead-letter trigger.
    """

    at_least_once: Literal[True] = True
    """Always true, because Argo Events otherwise ignores the retry strategy."""
    retry_strategy: RetryStrategy
    template: TriggerTemplate


class SensorSpec(_Part):
    event_bus_name: str
    replicas: Literal[1] = 1
    template: PodTemplate
    dependencies: list[Dependency]
    triggers: list[Trigger]


class Sensor(_Object):
    kind: Literal["Sensor"] = "Sensor"
    metadata: Manifest
    spec: SensorSpec


# EventBus


class Persistence(_Part):
    access_mode: Literal["ReadWriteOnce"] = "ReadWriteOnce"
    volume_size: str


class JetStream(_Part):
    version: str
    replicas: int
    stream_config: str
    """YAML that Argo Events merges into its defaults. It applies only when the bus creates its stream."""
    persistence: Persistence | None = None


class RestrictedJetStream(JetStream):
    """A JetStream bus whose pods meet the `restricted` Pod Security Standard."""

    security_context: Manifest = Field(default_factory=restricted_pod_context)
    container_template: Container = Container()
    reloader_container_template: Container = Container()
    metrics_container_template: Container = Container()


class EventBusSpec(_Part):
    jetstream: JetStream | RestrictedJetStream


class EventBus(_Object):
    kind: Literal["EventBus"] = "EventBus"
    metadata: Manifest
    spec: EventBusSpec
