"""Which edits of a Cluster and of its ClusterClass are understood."""

import re
from collections.abc import Iterator
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.accounting import fields
from workflows.plan.accounting.model import Doubt
from workflows.plan.changes import place_of
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.values import Path
from workflows.verify.objects import AUTOSCALER, Object
from workflows.verify.rules import topology
from workflows.verify.rules.changes import both
from workflows.verify.rules.class_changes import Seen
from workflows.verify.rules.references import inline_templates_of, templates_of
from workflows.verify.tree import Tree
from workflows.yamls.located import Node

_HOLDS = ("topology.cluster.x-k8s.io/defer-upgrade", "topology.cluster.x-k8s.io/hold-upgrade-sequence")
"""The annotations that hold back the upgrade of a pool in a Cluster's `spec.topology`.

Removing one starts that upgrade.
"""
_IN_PLACE = (
    *("metadata", "deletion", "nodeDrainTimeout", "nodeVolumeDetachTimeout", "nodeDeletionTimeout"),
    *("minReadySeconds", "readinessGates", "strategy.rollingUpdate", "rollout.strategy.rollingUpdate"),
    *("machineHealthCheck.nodeStartupTimeout", "healthCheck.checks.nodeStartupTimeoutSeconds"),
)
_OF_A_POOL = (*_IN_PLACE, "replicas", "variables", "version", "class", "failureDomain", "rollout.after")
_REFERENCES = ("ref", "templateRef", "template")
OF_A_CLUSTER = (
    *(f"spec.{name}" for name in ("paused", "availabilityGates", "controlPlaneRef")),
    *(f"spec.infrastructureRef.{name}" for name in ("apiVersion", "apiGroup", "namespace")),
    *(f"spec.topology.{name}" for name in ("version", "variables", "class", "classRef", "classNamespace")),
    *(f"spec.topology.controlPlane.{name}" for name in (*_IN_PLACE, "replicas", "variables", "rollout")),
    *(f"spec.topology.workers.machineDeployments.*.{name}" for name in _OF_A_POOL),
    "spec.topology.workers.machinePools.*.replicas",
)
OF_A_CLASS = (
    *(f"spec.{name}" for name in ("patches", "variables", "availabilityGates")),
    *(f"spec.controlPlane.{name}" for name in (*_IN_PLACE, *_REFERENCES, "machineInfrastructure")),
    *(
        f"spec.workers.machineDeployments.*.{name}"
        for name in (*_IN_PLACE, "template", "bootstrap", "infrastructure", "failureDomain")
    ),
)
"""The fields that replace no machine, or whose effect `rolled`, `removed` or `of_classes` finds."""


def edits(item: Object, old: Object) -> dict[Path, tuple[Any, Any]]:
    """Compare the pools of a Cluster or a ClusterClass by name, and leave out those that only one version has."""
    path = (*topology.TOPOLOGY, "workers") if item.is_a(CLUSTER) else ("spec", "workers")
    roots = [item.root, old.root]
    for field in ("machineDeployments", "machinePools"):
        pools = [{each.text("name") or each.text("class"): each for each in root.items(*path, field)} for root in roots]
        shared = [{name: each for name, each in own.items() if all(name in other for other in pools)} for own in pools]
        roots = [_with(root, (*path, field), own) for root, own in zip(roots, shared, strict=True)]
    found = fields.meaningful(Object(roots[0]), Object(roots[1]))
    return {path: values for path, values in found.items() if any(each not in (None, {}) for each in values)}


def _with(node: Node, path: tuple[str, ...], content: dict[str, Node]) -> Node:
    if not path:
        return Node(content, node.place)
    below = node.at(path[0]) or Node({}, node.place)
    return Node(node.entries() | {path[0]: _with(below, path[1:], content)}, node.place)


def size_is_live(old: Object, path: Path) -> bool:
    """Return whether a pool without `replicas` had the size that an autoscaler or a person gave it."""
    return "topology" in path or old.annotation(f"{AUTOSCALER}-max-size") is not None


def made_from(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the Cluster's ClusterClass, and those of its templates that the Cluster's pools use."""
    if of_class := topology.class_of(tree, applier, cluster):
        yield of_class
        used = {"", *(pool.text("class") for pool in topology.pools_of(cluster))}
        references = (each for (name, _), each in templates_of(of_class).items() if name in used)
        yield from filter(None, (topology.there(tree, applier, each) for each in references))


def of_classes(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield a doubt for each Cluster with an input that may start a rollout, and the objects that have its inputs."""
    for pair in (each for each in both(after, before) if each.now[1].is_a(CLUSTER)):
        new, former = _inputs(Seen(after, *pair.now)), _inputs(Seen(before, *pair.was))
        item = pair.now[1]
        for name in [key for key in new | former if _differs(key, new, former)][:1]:
            text = f"{name} has changed, and plan does not evaluate that"
            doubt = Doubt(str(item), item.place("spec"), text, frozenset(), None, place_of(after, pair.now), True)
            yield doubt, [item, *made_from(after, *pair.now)]


def _differs(key: str, new: dict[str, Any], former: dict[str, Any]) -> bool:
    """A pool that only one version has is added or removed. Any other input counts also then."""
    if key.startswith("pool ") and not (key in new and key in former):
        return False
    return bool(new.get(key) != former.get(key))


def _inputs(seen: Seen) -> dict[str, Any]:
    """Return the Cluster's fields whose change can start a rollout, but whose effect `plan` cannot predict."""
    cluster = seen.cluster
    found = {"spec.controlPlaneRef": [cluster.root.text("spec", "controlPlaneRef", key) for key in ("kind", "name")]}
    spec = cluster.root.at(*topology.TOPOLOGY)
    return found | _topology_inputs(seen, spec) if spec else found


def _topology_inputs(seen: Seen, spec: Node) -> dict[str, Any]:
    of_cluster = seen.tree, seen.applier, seen.cluster
    of_class = topology.class_of(*of_cluster)
    found = {"topology.variables": _plain(spec, "variables")}
    found["topology.controlPlane"] = [_plain(spec, "controlPlane", key) for key in ("variables", "rollout")]
    if not any(topology.control_plane(*of_cluster)):
        found["topology.version"] = spec.text("version")
    for field in ("machineDeployments", "machinePools"):
        for pool in spec.items("workers", field):
            evaluated = field == "machineDeployments" and of_class
            keys = ("variables", "version") if evaluated else ("variables", "version", "class")
            holds = pool.entries("metadata", "annotations").keys() & _HOLDS
            found[f"pool {pool.text('name')}"] = [holds, *(_plain(pool, key) for key in keys)]
    if of_class is None:
        return found | {"its ClusterClass": spec.text("classRef", "name") or spec.text("class")}
    parts = ("patches",), ("variables",), ("workers", "machinePools")
    found["its ClusterClass"] = [_plain(of_class.root, "spec", *path) for path in parts]
    if re.search(r"builtin\.[\w.]*\b(replicas|metadata)", repr(found["its ClusterClass"])):
        found["a size or a label that its ClusterClass uses"] = [_plain(seen.cluster.root, "metadata"), spec.plain()]
    found["an inline template of its class"] = inline_templates_of(of_class)
    for (pool_class, part), reference in templates_of(of_class).items():
        if not pool_class and part != "infrastructure":
            template = topology.there(seen.tree, seen.applier, reference)
            found[f"the {part} template of its class"] = _plain(template.root, "spec") if template else reference.name
    return found


def _plain(node: Node, *path: str) -> Any:
    found = node.at(*path)
    return found.plain() if found else None
