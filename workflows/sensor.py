"""The Argo Events trigger, which starts exactly one Workflow for each `metadata.generation` of a control plane.

The EventSource reports ADD events as well as updates. After a restart, Argo Events replays every object as added, and
that is the only way to learn of changes made while it was down.

Duplicate events are harmless. The Workflow's name contains the control plane's UID and generation, so a second create
fails with AlreadyExists.

A change reaches a run in three steps. An event name ties them together, and there is one for each namespace and kind
of control plane. An `Adapter` describes such a kind, and the `Site` is the content of rollout.yaml.

1. The EventSource *watches* the control planes, and publishes each change on the EventBus (`_resource_watch`).
2. A *dependency* of the Sensor subscribes to the event. Its Lua filter drops the changes that need no run
   (`_build_dependency`).
3. A *trigger* of the Sensor creates the Workflow. It holds a manifest with placeholders (`_build_trigger`), which its
   *parameters* overwrite with values from the changed object (`_trigger_parameters`).
"""

import os
from collections.abc import Iterator, Sequence

from guards.kube.argo.triggered import TRIGGER_ARGUMENTS, build_triggered_run
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.fields import get_list, get_str
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, run_metadata
from workflows.manifests import events
from workflows.manifests.metadata import EVENT_SOURCE_ACCOUNT, SENSOR_ACCOUNT, SYNC_WAVE, Manifest, build_metadata
from workflows.manifests.sizes import MAX_EVENTS_OBJECT_BYTES, assign_batch_names, split_by_size
from workflows.site import JetStream, Site
from workflows.site.model import as_site

TRIGGER_NAME = "capi-rollout"

_RETENTION = "maxAge: 15m\nduplicates: 5m\n"
"""How long an exported EventBus keeps an event, which contains a whole control plane and any inline secret.

The Sensor reads an event at once, unless it is down. If its Node fails, Kubernetes replaces it after about six minutes.
NATS refuses a stream whose window for duplicates is longer than `maxAge`, so that is set too.
"""

# Depending on its provider, a control plane names its Cluster in a label (`Adapter.labelled`) or in an owner reference.
# So the Lua function `cluster`, which says whether it belongs to a Cluster, has two versions.
_LUA_HAS_CLUSTER_LABEL = f"""\
local function cluster(metadata)
  local name = metadata.labels ~= nil and metadata.labels["{CLUSTER_LABEL}"]
  return name and name ~= ""
end
"""
_LUA_HAS_CLUSTER_OWNER = """\
local function cluster(metadata)
  for _, owner in ipairs(metadata.ownerReferences or {}) do
    if owner.kind == "Cluster" then return true end
  end
  return false
end
"""

_NEW_GENERATION_FILTER = """\
local new = event.body.metadata
if new.deletionTimestamp ~= nil then return false end
if not cluster(new) then return false end
local old = event.oldBody
if old == nil then return true end
if not cluster(old.metadata) then return true end
return new.generation ~= old.metadata.generation
"""
"""The Sensor's Lua filter, which passes an event only if the control plane has a new `metadata.generation`.

Status updates do not change the generation. A deletion does, but must not start a run.

An ADD event has no `oldBody`, and passes. A control plane is ignored until it belongs to a Cluster, so the update that
links it to one passes too, although its generation is the same.
"""

WORKFLOW_NAME_TEMPLATE = (
    'capi-{{ .Input.body.metadata.name | trunc 30 | trimSuffix "-" | trimSuffix "." }}'
    "-{{ .Input.body.metadata.uid | trunc 8 }}"
    "-g{{ .Input.body.metadata.generation | int64 }}"
)
"""The Go template with which the Sensor names a Workflow. It must match `naming.triggered_workflow_name`.

Without `int64`, Go would print a large generation as 1.234567e+06.
"""

_ARGUMENT_EVENT_PATHS = {
    "clusterName": "body.metadata.labels." + CLUSTER_LABEL.replace(".", r"\."),
    "clusterNamespace": "body.metadata.namespace",
    "tcpGeneration": "body.metadata.generation",
}
"""The path in the Argo Events payload from which the Sensor fills each Workflow argument, by argument name."""

_CLUSTER_FROM_LABEL = f'{{{{ index .Input.body.metadata.labels "{CLUSTER_LABEL}" }}}}'
_CLUSTER_FROM_OWNER = (
    '{{ range .Input.body.metadata.ownerReferences }}{{ if eq .kind "Cluster" }}{{ .name }}{{ end }}{{ end }}'
)
"""A Go template that reads the Cluster's name from the owner references of the object in the event.

`_CLUSTER_FROM_LABEL` reads the name from the cluster-name label instead.
"""

_PLACEHOLDER_VALUE = "set-by-the-sensor"
"""The value of those fields of the Sensor's Workflow that a trigger parameter overwrites."""

_WatchedEvents = dict[str, tuple[str, Adapter]]
"""The namespace and the control-plane provider that each event watches, by event name."""


def trigger(site: Site | str | os.PathLike[str]) -> list[Manifest]:
    """Return the Argo Events objects that start a run for each control-plane change, as new dicts.

    They are in the order to apply: the EventBus (if the config file defines one), the Sensor and the EventSource.
    A site with many namespaces has several of each (docs/configuration.md).
    The list is empty if `events.enabled` is false or no cluster has a supported control plane. There is no Hera
    variant, because Hera's Argo Events models drop required fields.
    """
    site = as_site(site)
    if not site.has_trigger:
        return []

    jetstream = site.events.event_bus.jetstream
    watched_events = _list_watched_events(site)
    watches_by_source = _watches_by_source(watched_events)
    source_by_event = {}
    for source_name, watches in watches_by_source.items():
        source_by_event.update(dict.fromkeys(watches, source_name))

    manifests = [event_bus(site, jetstream)] if jetstream else []
    manifests += _build_sensors(site, watched_events, source_by_event)
    manifests += [_build_event_source(site, source_name, watches) for source_name, watches in watches_by_source.items()]
    return manifests


def trigger_object_names(site: Site) -> list[tuple[str, str]]:
    """Return the kind and name of each Sensor and EventSource."""
    names = []
    for manifest in trigger(site):
        if manifest["kind"] != "EventBus":
            names.append((manifest["kind"], manifest["metadata"]["name"]))
    return names


def runs_namespace(sensor: Manifest) -> str:
    """Return the namespace in which an applied Sensor creates its runs, or "" if it does not name one."""
    triggers = get_list(sensor, "spec", "triggers")
    if not triggers:
        return ""
    return get_str(triggers[0], "template", "k8s", "source", "resource", "metadata", "namespace")


def _watches_by_source(watched_events: _WatchedEvents) -> dict[str, dict[str, events.ResourceWatch]]:
    """Return the control-plane watches of each EventSource, keyed by EventSource name.

    They are split over several EventSources if one would be too large.
    """
    watches = {}
    serialized = {}
    for event_name, (namespace, adapter) in watched_events.items():
        watches[event_name] = _resource_watch(namespace, adapter)
        serialized[event_name] = [event_name, watches[event_name].to_manifest()]  # to measure its size

    watches_by_source = {}
    for name, batch in assign_batch_names(TRIGGER_NAME, split_by_size(serialized.items(), MAX_EVENTS_OBJECT_BYTES)):
        watches_by_source[name] = {event_name: watches[event_name] for event_name in batch}
    return watches_by_source


def _build_event_source(site: Site, name: str, watches: dict[str, events.ResourceWatch]) -> Manifest:
    return events.EventSource(
        # The Sensor misses events that are sent before it subscribes, so the EventSource is in a later sync wave.
        # This only narrows the gap, because Argo CD does not wait for the subscription.
        metadata=build_metadata(name, site.trigger_namespace, annotations={SYNC_WAVE: "2"}),
        spec=events.EventSourceSpec(
            event_bus_name=site.events.event_bus.name,
            template=events.PodTemplate(service_account_name=EVENT_SOURCE_ACCOUNT),
            resource=watches,
        ),
    ).to_manifest()


def _build_sensors(site: Site, watched_events: _WatchedEvents, source_by_event: dict[str, str]) -> Iterator[Manifest]:
    """Yield the Argo Events Sensors that create a Workflow whenever a control plane's `metadata.generation` changes.

    The Sensors set only the Workflow's metadata and three arguments: `clusterName`, `clusterNamespace` and
    `tcpGeneration`.
    """
    dependencies = {}
    triggers = {}
    serialized = {}  # what each event adds to the size of its Sensor
    for event_name, (namespace, adapter) in watched_events.items():
        dependencies[event_name] = _build_dependency(
            event_name, source_by_event[event_name], adapter, site.untriggered_in(namespace)
        )
        triggers[event_name] = _build_trigger(site, event_name, adapter)
        serialized[event_name] = [dependencies[event_name].to_manifest(), triggers[event_name].to_manifest()]

    for name, batch in assign_batch_names(TRIGGER_NAME, split_by_size(serialized.items(), MAX_EVENTS_OBJECT_BYTES)):
        yield events.Sensor(
            metadata=build_metadata(name, site.trigger_namespace, annotations={SYNC_WAVE: "1"}),
            spec=events.SensorSpec(
                event_bus_name=site.events.event_bus.name,
                template=events.PodTemplate(service_account_name=SENSOR_ACCOUNT),
                dependencies=[dependencies[event_name] for event_name in batch],
                triggers=[triggers[event_name] for event_name in batch],
            ),
        ).to_manifest()


def event_bus(site: Site, jetstream: JetStream) -> Manifest:
    """Return the JetStream EventBus, for installations without an existing one.

    Its sync wave makes Argo CD wait for it before applying the Sensor.
    """
    volume = None
    if jetstream.volume_size:
        volume = events.Persistence(volume_size=jetstream.volume_size)
    jetstream_class = events.RestrictedJetStream if jetstream.restricted else events.JetStream
    # Argo Events asks for three copies of the stream, which a single server refuses.
    stream_config = _RETENTION + ("replicas: 1\n" if jetstream.replicas == 1 else "")
    return events.EventBus(
        # The bus shares wave 0 with the Roles. In an earlier wave, a Degraded bus would fail the sync before the Roles
        # are applied, and `submit` would not work either.
        metadata=build_metadata(site.events.event_bus.name, site.trigger_namespace, annotations={SYNC_WAVE: "0"}),
        spec=events.EventBusSpec(
            jetstream=jetstream_class(
                version=jetstream.version, replicas=jetstream.replicas, stream_config=stream_config, persistence=volume
            )
        ),
    ).to_manifest()


def _list_watched_events(site: Site) -> _WatchedEvents:
    """Map each Argo Events event name to the namespace and the control-plane provider (adapter) that it watches.

    Each namespace has its own event, because watching all namespaces would need a ClusterRole.
    """
    watched_events = {}
    namespaces = site.namespaces
    for namespace in namespaces:
        suffix = "" if len(namespaces) == 1 else f"-{namespace}"
        for adapter in site.watched_adapters_in(namespace):
            watched_events[f"{adapter.event}-upsert{suffix}"] = (namespace, adapter)
    return watched_events


def _resource_watch(namespace: str, adapter: Adapter) -> events.ResourceWatch:
    return events.ResourceWatch(
        namespace=namespace,
        group=adapter.kind.group,
        version=adapter.version,
        resource=adapter.kind.plural,
        event_types=["ADD", "UPDATE"],
    )


def _build_dependency(
    event_name: str, source: str, adapter: Adapter, skipped_clusters: Sequence[str]
) -> events.Dependency:
    """Return the Sensor's subscription to one event. Its filter drops the clusters in `skipped_clusters`."""
    skip_statements = "".join(_skip_statement(adapter, name) for name in skipped_clusters)
    cluster_function = _LUA_HAS_CLUSTER_LABEL if adapter.labelled else _LUA_HAS_CLUSTER_OWNER
    filters = events.Filters(script=cluster_function + skip_statements + _NEW_GENERATION_FILTER)
    return events.Dependency(name=event_name, event_source_name=source, event_name=event_name, filters=filters)


def _skip_statement(adapter: Adapter, cluster: str) -> str:
    """Return the Lua that drops a cluster's events. A Kubernetes name needs no escaping."""
    if adapter.labelled:
        return f'if (event.body.metadata.labels or {{}})["{CLUSTER_LABEL}"] == "{cluster}" then return false end\n'
    return (
        "for _, owner in ipairs(event.body.metadata.ownerReferences or {}) do\n"
        f'  if owner.kind == "Cluster" and owner.name == "{cluster}" then return false end\n'
        "end\n"
    )


def _build_trigger(site: Site, event_name: str, adapter: Adapter) -> events.Trigger:
    arguments = dict.fromkeys(TRIGGER_ARGUMENTS, _PLACEHOLDER_VALUE)
    run = build_triggered_run(_PLACEHOLDER_VALUE, site.argo.namespace, arguments, site.argo.instance_id)
    return events.Trigger(
        retry_strategy=events.RetryStrategy(steps=3, duration="2s", factor=2),
        template=events.TriggerTemplate(
            name=f"submit-{event_name}",
            conditions=event_name,
            k8s=events.CreateOperation(
                source=events.ResourceSource(resource=run), parameters=_trigger_parameters(event_name, adapter)
            ),
        ),
    )


def _trigger_parameters(event_name: str, adapter: Adapter) -> list[events.TriggerParameter]:
    """Return the Sensor's trigger parameters, which copy values from the event into the new Workflow.

    They refer to the Workflow's arguments by index, because Argo Events cannot select them by name.
    """
    cluster_name_template = _CLUSTER_FROM_LABEL if adapter.labelled else _CLUSTER_FROM_OWNER
    templates = run_metadata(
        cluster_name_template, namespace="{{ .Input.body.metadata.namespace }}", scope=Scope.ALL.value
    )

    parameters = [_template_parameter(event_name, WORKFLOW_NAME_TEMPLATE, "metadata", "name")]
    for section, entries in (("labels", templates["labels"]), ("annotations", templates["annotations"])):
        for key, template in entries.items():
            if "{{" in template:  # the Workflow has the constant ones already
                parameters.append(_template_parameter(event_name, template, "metadata", section, key))
    for index, argument in enumerate(TRIGGER_ARGUMENTS):
        if argument == "clusterName" and not adapter.labelled:
            source = events.ParameterSource(dependency_name=event_name, data_template=_CLUSTER_FROM_OWNER)
        else:
            source = events.ParameterSource(dependency_name=event_name, data_key=_ARGUMENT_EVENT_PATHS[argument])
        parameters.append(events.TriggerParameter(src=source, dest=f"spec.arguments.parameters.{index}.value"))
    return parameters


def _template_parameter(event_name: str, template: str, *path: str) -> events.TriggerParameter:
    """Return a trigger parameter that stores the result of a Go template in the field at `path`.

    A dot within a key is escaped, because Argo Events would read it as a path separator.
    """
    dest = ".".join(key.replace(".", r"\.") for key in path)
    return events.TriggerParameter(
        src=events.ParameterSource(dependency_name=event_name, data_template=template), dest=dest
    )
