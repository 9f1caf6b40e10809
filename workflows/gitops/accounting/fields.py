"""Compare two versions of an object, field by field.

A leaf is a value without children, at a path such as `("spec", "replicas")`.

Editing a label or an annotation usually does nothing to machines. The exceptions are directives, which instruct
Cluster API or a GitOps tool, such as Argo CD's sync option `Replace=true`.
"""

from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Any

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.accounting.kinds import MACHINE_DOMAINS, is_in_domains
from workflows.gitops.edits.values import FieldPath
from workflows.gitops.objects import Object

_DIRECTIVE_DOMAINS = (*MACHINE_DOMAINS, "fluxcd.io", "argoproj.io", "helm.sh")
"""The domains of the labels and annotations on which a controller of machines, or an applier, may act."""
_UNDERSTOOD_DIRECTIVES = (
    # Cluster API
    "cluster.x-k8s.io/cluster-name",
    "cluster.x-k8s.io/deployment-name",
    "cluster.x-k8s.io/paused",
    "node.cluster.x-k8s.io/*",
    "*.node.cluster.x-k8s.io/*",
    "clusterctl.cluster.x-k8s.io/*",
    # Argo CD
    "argocd.argoproj.io/sync-wave",
    "argocd.argoproj.io/compare-options",
    "argocd.argoproj.io/manifest-generate-paths",
    "notifications.argoproj.io/*",
    # Flux and Helm
    "kustomize.toolkit.fluxcd.io/prune",
    "helm.sh/resource-policy",
    "helm.sh/chart",
)
"""The labels and annotations in those domains whose effect is harmless, or is predicted elsewhere."""
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_HARMLESS_SYNC_OPTIONS = ("Prune=", "Delete=", "PruneLast=", "SkipDryRunOnMissingResource=")
_UNAPPLIED_FIELDS = ("status", "sops")


def has_same_content(new_node: YamlNode, old_node: YamlNode) -> bool:
    """Return whether two nodes have the same content. Unlike `==`, this ignores locations, and tells 1 from true."""
    new, old = new_node.value, old_node.value
    if new is old:
        return True
    if type(new) is not type(old):
        return False
    if isinstance(new, dict):
        return new.keys() == old.keys() and all(has_same_content(node, old[key]) for key, node in new.items())
    if isinstance(new, list):
        return len(new) == len(old) and all(map(has_same_content, new, old, strict=True))
    return bool(new == old)


def plain_value_at(node: YamlNode, *path: str) -> Any:
    """Return the value at the path as plain Python data, or None if there is none."""
    child = node.at(*path)
    return child.to_python() if child else None


def walk_leaves(node: YamlNode, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    """Yield each scalar, empty list and empty mapping with its path."""
    # `entries` is empty unless the node is a mapping, and `items` is empty unless it is a list.
    children: list[tuple[str | int, YamlNode]] = [*node.entries().items(), *enumerate(node.items())]
    if not children:
        yield path, node.value
    for key, child in children:
        yield from walk_leaves(child, (*path, key))


def diff_leaves(new: YamlNode, old: YamlNode) -> dict[FieldPath, tuple[object, object]]:
    """Return the new and old value of each leaf that differs. A null differs from an absent field, as in Helm."""
    new_leaves = dict(walk_leaves(new))
    old_leaves = dict(walk_leaves(old))
    edits = {}
    for path in new_leaves | old_leaves:
        is_in_both = path in new_leaves and path in old_leaves
        if is_in_both and repr(new_leaves[path]) == repr(old_leaves[path]):  # `repr` tells 1 from true
            continue
        edits[path] = new_leaves.get(path), old_leaves.get(path)
    return edits


def locate_first_edit(new: YamlNode, old: YamlNode) -> SourceLocation:
    """Return where `new` first differs from `old`. A removed field is at its parent, and no edit is at `new`."""
    node, _ = new.find_nearest(*next(iter(diff_leaves(new, old)), ()))
    return node.place


def significant_edits(new: Object, old: Object) -> dict[FieldPath, tuple[object, object]]:
    """Return the edits without those that no controller acts on, such as a label of the user's own."""
    edits = diff_leaves(new.root, old.root)
    return {path: values for path, values in edits.items() if not _is_ignorable_edit(path, values)}


def _is_ignorable_edit(path: FieldPath, values: tuple[object, object]) -> bool:
    """`values` are the leaf's new and old value."""
    if is_label_or_annotation(path):
        return not _is_unpredictable_directive(str(path[-1]), values)
    if path[0] in _UNAPPLIED_FIELDS:
        return True
    # This covers `metadata.creationTimestamp`, but not an entry of `metadata.finalizers`.
    is_direct_metadata_field = path[0] == "metadata" and len(path) <= 2
    return is_direct_metadata_field and path[-1] != "namespace"


def is_label_or_annotation(path: FieldPath) -> bool:
    """Return whether the path leads to a label or annotation, including those in a pool's machine template."""
    parent_keys = path[-3:-1]
    if "values" in path[:2]:  # a chart can do anything with a HelmRelease's `spec.values`
        return False
    return parent_keys in (("metadata", "labels"), ("metadata", "annotations"))


def _is_unpredictable_directive(key: str, values: tuple[object, object]) -> bool:
    """Return whether editing this label or annotation may make a controller act in a way that `plan` cannot predict."""
    if key == _SYNC_OPTIONS:  # `Force` and `Replace` delete the object
        new_value, old_value = values
        changed_options = _parse_sync_options(new_value) ^ _parse_sync_options(old_value)
        return not all(option.startswith(_HARMLESS_SYNC_OPTIONS) for option in changed_options)

    domain = key.partition("/")[0]
    is_understood = any(fnmatchcase(key, pattern) for pattern in _UNDERSTOOD_DIRECTIVES)
    return is_in_domains(domain, _DIRECTIVE_DOMAINS) and not is_understood


def _parse_sync_options(annotation: object) -> set[str]:
    if not annotation:
        return set()
    return {option.strip() for option in str(annotation).split(",")} - {""}


def is_path_under(path: FieldPath, fields: Iterable[str]) -> bool:
    """Return whether the path is, or is below, one of these dotted fields. A `*` stands for one key or index."""
    for field in fields:
        patterns = field.split(".")
        if len(path) < len(patterns):
            continue
        if all(pattern in ("*", path_key) for pattern, path_key in zip(patterns, path, strict=False)):
            return True
    return False
