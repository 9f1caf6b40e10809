"""Detection of the pools whose machines are replaced between two git trees, and of the fields that cause it."""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from guards.core.model import Pool
from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes.adapter import Adapter, Path
from guards.kube.capi.rows import skipped_checks
from guards.kube.capi.templates import talos_fingerprints
from guards.kube.fields import mapping
from workflows.plan.classes import of_class
from workflows.plan.commit import Change
from workflows.verify.objects import Object
from workflows.verify.rules import changes, parallel, pools
from workflows.verify.rules.class_changes import Seen
from workflows.verify.rules.pairs import cluster_name
from workflows.verify.rules.references import Reference, references_of
from workflows.verify.tree import Applied, Tree

WORKER_VERSION = ("spec", "template", "spec", "version")


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """The identity of a Cluster in a GitOps repository.

    `realm` identifies the management cluster that the manifest is applied to, because two management clusters may each
    have a Cluster with the same namespace and name.
    """

    realm: str
    namespace: str
    cluster: str


def rolled(after: Tree, before: Tree) -> dict[Place, list[Change]]:
    """Return the pools whose machines the change from `before` to `after` would replace, grouped by cluster.

    Raises Malformed.
    """
    found: dict[Place, list[Change]] = {}
    for (applier, item), (had, old) in changes.both(after, before):
        if item.is_empty or old.is_empty:
            continue
        if item.is_pool and (why := tuple(dict.fromkeys(_why(after, before, item, old)))):
            place = place_of(after, (applier, item))
            change = Change(place.cluster, place.namespace, written(item), version_of(old), why)
            found.setdefault(place, []).append(change)
        elif item.is_a(CLUSTER) and (made := of_class(Seen(after, applier, item), Seen(before, had, old))):
            found.setdefault(place_of(after, (applier, item)), []).extend(made)
    return found


def place_of(tree: Tree, applied: Applied) -> Place:
    applier, item = applied
    return Place(applier.realm, item.namespace or applier.namespace, cluster_name(tree, applied))


def version_of(pool: Object) -> str:
    """Return the Kubernetes version of a MachineDeployment or supported control plane."""
    return pool.root.text(*(pool.adapter.version_path if pool.adapter else WORKER_VERSION))


def written(item: Object) -> Pool:
    return replace(
        pools.written(item),
        kind=item.kind,
        name=item.name,
        version=version_of(item),
        skipped_checks=skipped_checks(item.plain),
    )


def _why(after: Tree, before: Tree, item: Object, old: Object) -> Iterator[str]:
    for path, former in _differing(item, old):
        was, now = old.root.text(*former) or "absent", item.root.text(*path) or "absent"
        yield f"{_short('.'.join(path))} {was} → {now}"
    yield from _templates(after, before, item, old)
    if item.adapter and is_comparable(item, old):
        yield from _config(item, old, item.adapter)


def is_comparable(item: Object, old: Object) -> bool:
    """Return whether the old and new manifests of a control plane can be compared field by field.

    This needs a provider adapter for its kind, and the same API version in both manifests. Adapters with
    `compares_origins`, such as those for Talos, also accept different versions.
    """
    return item.adapter is not None and (item.adapter.compares_origins or item.version == old.version)


def _differing(item: Object, old: Object) -> list[tuple[Path, Path]]:
    """Return (new path, old path) for each field of a pool's manifest that changed and triggers a rollout.

    The two paths can differ if the manifest's API version changed too.
    """
    if not (item.adapter and old.adapter):
        return [(path, path) for path in parallel.rolls(item, old)]
    paths = zip(_fields(item.adapter), _fields(old.adapter), strict=True)
    return [(path, was) for path, was in paths if path and item.root.text(*path) != old.root.text(*was)]


def _fields(adapter: Adapter) -> tuple[Path, ...]:
    template = adapter.infrastructure_path
    return adapter.version_path, (*template, "kind"), (*template, "name"), adapter.rollout_after_path


def _templates(after: Tree, before: Tree, item: Object, old: Object) -> Iterator[str]:
    """Compare each template that the pool now references under a new name with the old template, and yield the changed
    field paths.
    """
    names = {reference.kind: reference for reference in references_of(old)}
    for reference in references_of(item):
        was = names.get(reference.kind)
        if was and was.name != reference.name:
            new, former = _found(after, reference), _found(before, was)
            if new and former:
                yield from _paths(new, former, ("spec",), f"{new.kind} ")


def _found(tree: Tree, reference: Reference) -> Object | None:
    return next((item for _, item in tree.applied if reference.means(item)), None)


def _config(item: Object, old: Object, adapter: Adapter) -> Iterator[str]:
    """Yield the changed paths in the control plane's configuration.

    Like the provider, ignore differences in formatting.
    """
    root, exempt = adapter.config_path, (*adapter.never_rolls, *adapter.may_roll)
    new, former = (talos_fingerprints(_without(each, root, exempt)).values for each in (item, old))
    exempt_paths = tuple(_short(".".join(path)) for path in exempt)
    for name in sorted({*new, *former}):
        if new.get(name) != former.get(name):
            yield from (path for path in _paths(item, old, (*root, name), "") if not path.startswith(exempt_paths))


def _without(item: Object, root: Path, exempt: tuple[Path, ...]) -> dict[str, Any]:
    """Return a copy of the manifest's mapping at the path `root`, with the fields at the `exempt` paths removed."""
    plain = deepcopy(item.plain)
    for *parent, field in exempt:
        mapping(plain, *parent).pop(field, None)
    return mapping(plain, *root)


def _paths(new: Object, old: Object, root: tuple[str, ...], of: str) -> Iterator[str]:
    """Yield the paths of the fields below `root` that differ between two manifests.

    Values are omitted and each path ends at its first list index, because a Talos patch may hold secrets.
    """
    for path, _ in changes.differences(new, old):
        if f"{path}.".startswith(".".join(root)) or ".".join(root).startswith(f"{path}."):
            head, bracket, _ = path.partition("]")
            yield f"{of}{_short(head)}{bracket}"


def _short(path: str) -> str:
    return path.removeprefix("spec.").removeprefix("template.spec.")
