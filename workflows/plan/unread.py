"""Detect changes whose effect `plan` cannot evaluate.

After such a change, `plan` never claims that no machine is replaced.
"""

from collections.abc import Container, Iterator
from itertools import islice
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.changes import Place, place_of
from workflows.verify.findings import Finding, Level, warning
from workflows.verify.inputs import content_of, inputs_of, is_incomplete
from workflows.verify.rules import appliers, topology
from workflows.verify.rules.appliers import OTHERS
from workflows.verify.rules.changes import both, diff, differences
from workflows.verify.rules.class_changes import Seen
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import inline_templates_of, referred, templates_of
from workflows.verify.tree import PLACEHOLDER, Tree
from workflows.yamls.located import Node

_HOLDS = ("topology.cluster.x-k8s.io/defer-upgrade", "topology.cluster.x-k8s.io/hold-upgrade-sequence")
"""The annotations that hold back the upgrade of a pool in a Cluster's `spec.topology`.

Removing one starts that upgrade.
"""


def unread_objects(after: Tree, before: Tree, since: str) -> Iterator[tuple[Place, Finding]]:
    """Yield a warning for each changed Cluster or pool whose effect on machines is unknown."""
    for (applier, item), (had, old) in both(after, before):
        if item.is_a(CLUSTER):
            new, former = _inputs(Seen(after, applier, item)), _inputs(Seen(before, had, old))
            fields, what = [key for key in new if key in former and new[key] != former[key]], "these fields"
        elif has_machines(item) and not item.is_pool:
            fields = [path for path, _ in differences(item, old) if path != "spec.replicas"]
            was = {other.key: other for _, other in referred(before, had, old)}
            parts = (part for _, part in referred(after, applier, item) if not part.is_a(CLUSTER))
            fields += [str(part) for part in parts if any(differences(part, was.get(part.key, part)))]
            what = "an unsupported control plane" if item.is_control_plane else "this kind"
        else:
            continue
        if fields:
            text = f"{fields[0]} differs from {since}; plan cannot evaluate {what}, so its machines may be replaced"
            found = warning("unread", item, item.place("spec"), text, next=diff(since, item.place()))
            yield place_of(after, (applier, item)), found


def unapplied(after: Tree, before: Tree) -> Iterator[tuple[Place, Finding]]:
    """Yield a warning for each changed Cluster or pool manifest that no GitOps source in the repository applies.

    Such a change can still replace machines if a person applies it by hand.
    """
    for (applier, item), (_, old) in both(after.of(reached=False), before):
        is_real = has_machines(item) and PLACEHOLDER not in item.name
        for field, place in islice(differences(item, old), 1) if is_real else ():
            text = f"{field} has changed, but nothing in this tree applies it; applying it may replace machines"
            yield place_of(after, (applier, item)), warning("unread", item, place, text)


def unlisted(after: Tree, before: Tree) -> list[Finding]:
    """Yield a warning for each new or changed Cluster or pool in a file that no kustomization lists."""
    specs = {(item.path, item.key): _plain(item.root, "spec") for item in before.written if has_machines(item)}
    changed = {
        item.root.place
        for item in after.written
        if has_machines(item) and specs.get((item.path, item.key)) != _plain(item.root, "spec")
    }
    return [found for found in appliers.unlisted(after) if found.place in changed]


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
    found["an inline template of its class"] = inline_templates_of(of_class)
    for (pool_class, part), reference in templates_of(of_class).items():
        if not pool_class and part != "infrastructure":
            template = topology.there(seen.tree, seen.applier, reference)
            found[f"the {part} template of its class"] = _plain(template.root, "spec") if template else reference.name
    return found


def _plain(node: Node, *path: str) -> Any:
    found = node.at(*path)
    return found.plain() if found else None


def has_unread_sources(tree: Tree) -> bool:
    return bool(_others(tree)) or any(is_incomplete(tree, each) for each in tree.subjects)


def unread_sources(after: Tree, before: Tree, relevant: Container[str]) -> Iterator[str]:
    """Yield the name of each GitOps source, such as an Argo CD Application, whose changes `plan` cannot evaluate.

    This applies to a source that could not be read completely and that the commits may have changed. `before` and
    `after` are the repository before and after the commits. A build error counts only if its source is `relevant`.
    """
    later = {applier.identity: applier for applier in after.appliers}
    incomplete = {applier.identity: applier for applier in after.subjects if is_incomplete(after, applier)}
    for applier in incomplete.values():
        if any(map(has_machines, applier.objects)):  # its variables may come from any file
            yield applier.label
    for old in before.subjects:
        is_broken = old.identity != "folder" and any(each.level is Level.ERROR for each in old.problems)
        if old.identity in incomplete or is_incomplete(before, old) or (is_broken and old.label in relevant):
            new = later.get(old.identity)
            if new is None or content_of(after, new) != content_of(before, old):
                yield old.label
    others = _others(after)
    yield from (name for name, content in _others(before).items() if others.get(name) != content)


def _others(tree: Tree) -> dict[str, Any]:
    """Return the inputs of each object that deploys manifests which `plan` cannot render, by name.

    Examples are a k3s HelmChart, a Fleet GitRepo and a Flux operator ResourceSet. The inputs are the object's spec and
    the content that it refers to. `plan` can only detect that they changed.
    """
    found = (item for _, item in tree.judged if (item.group, item.kind) in OTHERS)
    return {str(item): inputs_of(tree, item) for item in found}
