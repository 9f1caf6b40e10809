"""Guess which management cluster each top-level Argo CD Application or Flux Kustomization belongs to.

A user applies these top-level objects by hand, so the repository does not name their cluster. By default, those in the
same folder are assumed to belong to the same cluster.

Some objects, such as `argocd-cm`, exist only once in a cluster. If two top-level objects both define one, they must
belong to different clusters. Each of their files is then assigned to the first cluster where it causes no such clash.

Other duplicates are treated as likely mistakes, not as signs of a second cluster. For example, a pool is defined twice
when someone copies a cluster's folder without renaming the pool. And if two top-level objects apply the same file, one
of them is usually redundant.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import APPLIERS, Key, Object

ONCE = {*APPLIERS, *((kind.group, kind.name) for kind in (CLUSTER, WORKFLOW_TEMPLATE_KIND)), ("", "ConfigMap")}
"""The kinds of objects that a management cluster never defines twice under one name. Among ConfigMaps, only argocd-cm
counts.

Two files that define the same such object must be meant for different management clusters.
"""
Brought = dict[tuple[str, Key], str]
"""A mapping that shows where each object is defined.

The key is the object's destination cluster and its (group, kind, namespace, name). The value is a kustomization or a
file.
"""


@dataclass(frozen=True, eq=False)
class Root:
    """A top-level Application or Kustomization, which a user applies by hand."""

    item: Object
    home: str
    """The folder of this top-level Argo CD Application or Flux Kustomization."""
    start: str
    """The path that a user passes to `kubectl apply` to create this top-level Application or Kustomization.

    It is a file or a kustomization folder.
    """
    appliers: list[Applier]
    """All Argo CD Applications or Flux Kustomizations in this tree: the top-level one, and those that it deploys
    directly or indirectly.
    """
    brings: bool
    """Whether this top-level Application or Kustomization deploys further Applications,
    Kustomizations or HelmReleases.
    """


def sites(roots: list[Root]) -> dict[Root, str]:
    """Map each top-level Application or Kustomization to an identifier of its management cluster.

    The identifier is "" if the clusters cannot be distinguished.
    """
    several = _span_several_clusters(roots)
    groups: dict[str, dict[str, list[Root]]] = {}
    for root in roots:
        groups.setdefault(root.home if several else "", {}).setdefault(root.start, []).append(root)
    site_of: dict[Root, str] = {}
    for home, starts in groups.items():
        for start, sign in _cluster_ids(home, starts).items():
            site_of |= dict.fromkeys(starts[start], sign)
    return site_of


def _span_several_clusters(roots: list[Root]) -> bool:
    """Return whether the top-level Applications or Kustomizations belong to more than one management cluster.

    That is assumed if two of them have the same name, or if more than one folder holds an app-of-apps (one that deploys
    further Applications or Kustomizations).
    """
    keys = {root.item.key for root in roots}
    return len(keys) < len(roots) or len({root.home for root in roots if root.brings}) > 1


def _cluster_ids(home: str, starts: dict[str, list[Root]]) -> dict[str, str]:
    """Map each manually applied file or kustomization in the folder `home` to an ID of its guessed management cluster.

    The repository does not name these clusters. The first one's ID is the folder's name, so it stays the same when a
    second cluster is added.
    """
    if len(starts) == 1:
        return dict.fromkeys(starts, home)
    brought = {start: dict(_definitions(roots)) for start, roots in sorted(starts.items())}
    if not _contradict(list(brought.values())):
        return dict.fromkeys(starts, home)
    clusters: dict[str, set[tuple[str, Key]]] = {home: set()}
    signs = {}
    for start, objects in brought.items():
        signs[start] = next((sign for sign, there in clusters.items() if there.isdisjoint(objects)), start)
        clusters.setdefault(signs[start], set()).update(objects)
    return signs


def _definitions(roots: list[Root]) -> Iterator[tuple[tuple[str, Key], str]]:
    for root in roots:
        yield ("", root.item.key), root.start
        for applier in root.appliers:
            if applier.suspended:
                continue
            for build in applier.builds:
                for item in build.objects:
                    if item.judged or _is_singleton(item.key):
                        source = build.folder if build.folders else item.path
                        yield (applier.realm, applier.key(item)), source


def _contradict(brought: list[Brought]) -> bool:
    """Return whether these top-level Applications or Kustomizations must belong to different management clusters.

    They must if each has its own definition of an object that exists only once per cluster, such as the ConfigMap
    argocd-cm.
    """
    seen: Brought = {}
    for definitions in brought:
        once = {key: place for key, place in definitions.items() if _is_singleton(key[1])}
        if any(seen.get(key, place) != place for key, place in once.items()):
            return True
        seen |= once
    return False


def _is_singleton(key: Key) -> bool:
    group, kind, _, name = key
    return (group, kind) in ONCE and (kind != "ConfigMap" or name == SETTINGS)
