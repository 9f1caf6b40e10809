"""The `verify` rules for this tool's own Argo manifests: the WorkflowTemplate's mutex and the triggers of runs."""

import json
from collections.abc import Iterator

from guards.kube.access import MACHINE_DEPLOYMENT, WORKFLOW_TEMPLATE_KIND
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import EVENT_SOURCE, SENSOR, Object
from workflows.verify.tree import Tree
from workflows.yamls.located import Node

EXPORT = "capi-rollout export"
LOCK = ("spec", "synchronization", "mutexes")
OLD_LOCK = ("spec", "synchronization", "mutex")
OLD_EVENT = "md-upsert"
NAMES_THE_CLUSTER = ("workflow.parameters.clusterNamespace", "workflow.parameters.clusterName}")
"""The texts that a mutex name must contain. The brace keeps `clusterName` from matching `clusterNamespace`."""


def lock(tree: Tree) -> Iterator[Finding]:
    """Check that the WorkflowTemplate has a mutex for each cluster, so that two runs never roll out the same one."""
    for _, item in tree.judged:
        if item.is_a(WORKFLOW_TEMPLATE_KIND) and WORKFLOW_TEMPLATE in item.name:
            yield from _check_template_mutex(item)


def _check_template_mutex(item: Object) -> Iterator[Finding]:
    locks = item.root.items(*LOCK)
    if item.root.at(*OLD_LOCK):
        text = "the lock is in `mutex`, which Argo Workflows 4 ignores, must be in `mutexes`"
        yield finding("lock", item, item.place(*OLD_LOCK), text, next=EXPORT)
    elif not locks:
        text = "has no synchronization.mutexes, must have one: two runs could roll one cluster at the same time"
        yield finding("lock", item, item.place(*LOCK), text, next=EXPORT)
    elif not any(_is_per_cluster(mutex) for mutex in locks):
        text = f"the lock's name is {locks[0].text('name')!r}, must hold clusterNamespace and clusterName of the run"
        yield finding("lock", item, item.place(*LOCK, 0, "name"), text, next=EXPORT)
    elif not any(mutex.text("namespace") for mutex in locks):
        text = "the lock has no namespace, should have: runs in two namespaces would not share it"
        yield warning("lock", item, item.place(*LOCK, 0), text, next=EXPORT)


def _is_per_cluster(entry: Node) -> bool:
    return all(part in entry.text("name").replace(" ", "") for part in NAMES_THE_CLUSTER)


def md_upsert(tree: Tree) -> Iterator[Finding]:
    """Yield an error for each trigger on MachineDeployment changes. Only a control-plane change may start a run."""
    why = "only the control plane triggers runs; submit a run for a MachineDeployment change"
    for _, item in tree.judged:
        if item.is_a(EVENT_SOURCE) and (event := item.root.at("spec", "resource", OLD_EVENT)):
            yield finding("md-upsert", item, event.place, f"has the event {OLD_EVENT}, must not: {why}", next=EXPORT)

    for applier, item in tree.judged:
        if item.is_a(SENSOR) and f'"{WORKFLOW_TEMPLATE}"' in json.dumps(item.plain):
            for entry in item.root.items("spec", "dependencies"):
                if entry.text("eventName") == OLD_EVENT or _watches_workers(tree, applier, entry):
                    text = f"depends on the event {entry.text('eventName')}, must not: {why}"
                    yield finding("md-upsert", item, entry.place, text, next=EXPORT)


def _watches_workers(tree: Tree, applier: Applier, dependency: Node) -> bool:
    """Return whether a Sensor dependency refers to an EventSource that watches MachineDeployments."""
    sources = tree.meant(applier, dependency.text("eventSourceName"), lambda item: item.is_a(EVENT_SOURCE))
    return any(
        source.root.text("spec", "resource", dependency.text("eventName"), "resource") == MACHINE_DEPLOYMENT.plural
        for _, source in sources
    )
