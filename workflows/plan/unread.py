"""Detect changes whose effect `plan` cannot evaluate.

After such a change, `plan` never claims that no machine is replaced.
"""

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from itertools import islice
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.changes import Place, is_comparable, place_of
from workflows.verify.appliers.model import Applier
from workflows.verify.files import below
from workflows.verify.findings import Finding, Level, warning
from workflows.verify.objects import Object
from workflows.verify.rules import topology
from workflows.verify.rules.appliers import OTHERS
from workflows.verify.rules.changes import both, diff, differences
from workflows.verify.rules.class_changes import Seen
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import referred, templates_of
from workflows.verify.tree import PLACEHOLDER, Tree, name_of
from workflows.yamls.located import Node

_HOLDS = ("topology.cluster.x-k8s.io/defer-upgrade", "topology.cluster.x-k8s.io/hold-upgrade-sequence")
"""The annotations that hold back the upgrade of a pool in a Cluster's `spec.topology`.

Removing one starts that upgrade.
"""
_VALUES = (".yaml", ".yml", ".json")
_ROOT = re.compile(r"^(\$[\w-]+/|\.{0,2}/)+")
_VARIABLE = re.compile(r"\{\{.*?\}\}")


def unread_objects(after: Tree, before: Tree, since: str) -> Iterator[tuple[Place, Finding]]:
    """Yield a warning for each changed Cluster or pool whose effect on machines is unknown."""
    for (applier, item), (had, old) in both(after, before):
        if item.is_a(CLUSTER):
            new, former = _inputs(Seen(after, applier, item)), _inputs(Seen(before, had, old))
            fields, what = [key for key in new if key in former and new[key] != former[key]], "these fields"
        elif adapter := item.adapter:
            paths = adapter.may_roll if is_comparable(item, old) else (*adapter.may_roll, adapter.config_path)
            fields = [".".join(path) for path in paths if _plain(item.root, *path) != _plain(old.root, *path)]
            what = "that"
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
            keys = ("variables",) if evaluated else ("variables", "class")
            holds = pool.entries("metadata", "annotations").keys() & _HOLDS
            found[f"pool {pool.text('name')}"] = [holds, *(_plain(pool, key) for key in keys)]
    if of_class is None:
        return found | {"its ClusterClass": spec.text("classRef", "name") or spec.text("class")}
    parts = ("patches",), ("variables",), ("workers", "machinePools")
    found["its ClusterClass"] = [_plain(of_class.root, "spec", *path) for path in parts]
    for (pool_class, part), reference in templates_of(of_class).items():
        if not pool_class and part != "infrastructure":
            template = topology.there(seen.tree, seen.applier, reference)
            found[f"the {part} template of its class"] = _plain(template.root, "spec") if template else reference.name
    return found


def _plain(node: Node, *path: str) -> Any:
    found = node.at(*path)
    return found.plain() if found else None


def is_incomplete(tree: Tree, applier: Applier) -> bool:
    """Return whether an Argo CD Application or Flux Kustomization may apply manifests that could not be read, such as
    from charts, plugins, remote bases or other repositories.
    """
    is_elsewhere = any(each.by is applier.by for each in tree.elsewhere)
    return is_elsewhere or any(each.rule == "unread" for each in applier.problems)


def has_unread_sources(tree: Tree) -> bool:
    return bool(_others(tree)) or any(is_incomplete(tree, each) for each in tree.subjects)


def unread_sources(after: Tree, before: Tree) -> Iterator[str]:
    """Yield the name of each GitOps source, such as an Argo CD Application, whose changes `plan` cannot evaluate.

    This applies to a source that could not be read completely and that the commits may have changed. `before` and
    `after` are the repository before and after the commits.
    """
    later = {applier.identity: applier for applier in after.appliers}
    incomplete = {applier.identity: applier for applier in after.subjects if is_incomplete(after, applier)}
    for applier in incomplete.values():
        if any(map(has_machines, applier.objects)):  # its variables may come from any file
            yield applier.label
    for old in before.subjects:
        is_broken = old.identity != "folder" and any(each.level is Level.ERROR for each in old.problems)
        if old.identity in incomplete or is_incomplete(before, old) or is_broken:
            new = later.get(old.identity)
            if new is None or _content(after, new) != _content(before, old):
                yield old.label
    others = _others(after)
    yield from (name for name, content in _others(before).items() if others.get(name) != content)


def _others(tree: Tree) -> dict[str, Any]:
    """Return the inputs of each object that deploys manifests which `plan` cannot render, by name.

    Examples are a k3s HelmChart, a Fleet GitRepo and a Flux operator ResourceSet. The inputs are the object's spec and
    the content that it refers to. `plan` can only detect that they changed.
    """
    found = (item for _, item in tree.judged if (item.group, item.kind) in OTHERS)
    return {str(item): _inputs_of(tree, item) for item in found}


def _content(tree: Tree, applier: Applier) -> tuple[Any, dict[str, str | None]]:
    by = applier.by
    charts = tree.charts.folders - tree.charts.used if by is None else {build.folder for build in applier.builds}
    inside = (path for chart in charts & tree.charts.folders for path in below(chart, [*tree.templates, *tree.paths]))
    return by and _inputs_of(tree, by), {path: tree.sources.text(path) for path in {*applier.files, *inside}}


def _inputs_of(tree: Tree, by: Object) -> tuple[Any, set[str], dict[str, str | None]]:
    """Return the inputs of a GitOps object such as an Argo CD Application.

    The result has three parts: its spec, the contents of the objects that it references, and the text of the values
    files that it references.
    """
    nodes = list(_nodes(by.root.at("spec") or by.root))
    named = (each for node in nodes if node.text("kind") for each in _named(tree, node))
    patterns = {_VARIABLE.sub("*", _ROOT.sub("", node.text())) for node in nodes if node.text().endswith(_VALUES)}
    paths = (path for pattern in patterns for path in tree.paths if fnmatchcase(f"/{path}", f"*/{pattern}"))
    return _plain(by.root, "spec"), set(named), {path: tree.sources.text(path) for path in paths}


def _named(tree: Tree, reference: Node) -> Iterator[str]:
    for applier in tree.subjects[:1]:
        for _, item in tree.around(applier, name_of).get(reference.text("name"), []):
            if item.kind == reference.text("kind"):
                yield repr([_plain(item.root, key) for key in ("spec", "data", "stringData")])


def _nodes(node: Node) -> Iterator[Node]:
    yield node
    for child in (*node.entries().values(), *node.items()):
        yield from _nodes(child)
