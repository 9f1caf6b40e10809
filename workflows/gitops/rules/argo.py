"""The `verify` rules for this tool's own Argo manifests: the WorkflowTemplate's mutex and the triggers of runs."""

import json
from collections.abc import Iterator

from guards.kube.access import MACHINE_DEPLOYMENT, WORKFLOW_TEMPLATE_KIND
from guards.shared.located import YamlNode
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.gitops.appliers.model import Applier
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree
from workflows.manifests.kinds import EVENT_SOURCE, SENSOR

EXPORT_COMMAND = "capi-rollout export"
_MUTEXES_PATH = ("spec", "synchronization", "mutexes")
_LEGACY_MUTEX_PATH = ("spec", "synchronization", "mutex")
_LEGACY_WORKER_EVENT = "md-upsert"  # the name that older EventSources give to the event of a MachineDeployment change
_WORKER_TRIGGER_REASON = "only the control plane triggers runs; submit a run for a MachineDeployment change"
CLUSTER_PARAMETERS = ("workflow.parameters.clusterNamespace", "workflow.parameters.clusterName}")
"""The texts that a mutex name must contain. The brace keeps `clusterName` from matching `clusterNamespace`."""


def check_mutex(tree: Tree) -> Iterator[VerifyFinding]:
    """Check that the WorkflowTemplate has a mutex for each cluster, so that two runs never roll out the same one."""
    for _, manifest in tree.checked_objects:
        if manifest.is_kind(WORKFLOW_TEMPLATE_KIND) and WORKFLOW_TEMPLATE in manifest.name:
            yield from _check_template_mutex(manifest)


def _check_template_mutex(template: Object) -> Iterator[VerifyFinding]:
    mutexes = template.root.items(*_MUTEXES_PATH)
    if template.root.at(*_LEGACY_MUTEX_PATH):
        text = "the lock is in `mutex`, which Argo Workflows 4 ignores, must be in `mutexes`"
        yield make_error("lock", template, template.place(*_LEGACY_MUTEX_PATH), text, next=EXPORT_COMMAND)
    elif not mutexes:
        text = "has no synchronization.mutexes, must have one: two runs could roll one cluster at the same time"
        yield make_error("lock", template, template.place(*_MUTEXES_PATH), text, next=EXPORT_COMMAND)
    elif not any(_is_per_cluster(mutex) for mutex in mutexes):
        text = f"the lock's name is {mutexes[0].text('name')!r}, must hold clusterNamespace and clusterName of the run"
        yield make_error("lock", template, template.place(*_MUTEXES_PATH, 0, "name"), text, next=EXPORT_COMMAND)
    elif not any(mutex.text("namespace") for mutex in mutexes):
        text = "the lock has no namespace, should have: runs in two namespaces would not share it"
        yield make_warning("lock", template, template.place(*_MUTEXES_PATH, 0), text, next=EXPORT_COMMAND)


def _is_per_cluster(mutex: YamlNode) -> bool:
    return all(part in mutex.text("name").replace(" ", "") for part in CLUSTER_PARAMETERS)


def check_worker_triggers(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each trigger on MachineDeployment changes. Only a control-plane change may start a run."""
    event_path = ("spec", "resource", _LEGACY_WORKER_EVENT)
    for _, manifest in tree.checked_objects:
        if manifest.is_kind(EVENT_SOURCE) and manifest.root.at(*event_path):
            text = f"has the event {_LEGACY_WORKER_EVENT}, must not: {_WORKER_TRIGGER_REASON}"
            yield make_error("md-upsert", manifest, manifest.place(*event_path), text, next=EXPORT_COMMAND)

    for applier, manifest in tree.checked_objects:
        if manifest.is_kind(SENSOR) and _mentions_rollout_template(manifest):
            yield from _check_sensor(tree, applier, manifest)


def _check_sensor(tree: Tree, applier: Applier, sensor: Object) -> Iterator[VerifyFinding]:
    for dependency in sensor.root.items("spec", "dependencies"):
        event_name = dependency.text("eventName")
        if event_name == _LEGACY_WORKER_EVENT or _watches_workers(tree, applier, dependency):
            text = f"depends on the event {event_name}, must not: {_WORKER_TRIGGER_REASON}"
            yield make_error("md-upsert", sensor, dependency.place, text, next=EXPORT_COMMAND)


def _mentions_rollout_template(sensor: Object) -> bool:
    """Return whether the name of this tool's WorkflowTemplate occurs as a whole string anywhere in the Sensor."""
    return f'"{WORKFLOW_TEMPLATE}"' in json.dumps(sensor.plain_data)


def _watches_workers(tree: Tree, applier: Applier, dependency: YamlNode) -> bool:
    """Return whether a Sensor dependency refers to an EventSource that watches MachineDeployments."""
    sources = tree.resolve_reference(
        applier, dependency.text("eventSourceName"), lambda manifest: manifest.is_kind(EVENT_SOURCE)
    )
    resource_path = ("spec", "resource", dependency.text("eventName"), "resource")
    return any(source.root.text(*resource_path) == MACHINE_DEPLOYMENT.plural for _, source in sources)
