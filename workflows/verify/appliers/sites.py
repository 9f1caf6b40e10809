"""Guess which management cluster each top-level Argo CD Application or Flux Kustomization belongs to.

These top-level objects are called roots. A user applies them by hand, so the repository does not name their cluster. By
default, roots in the same folder share a cluster, and roots in different folders do not.

Two roots cannot share a cluster if both define an object that a cluster has only once, such as `argocd-cm`. The file of
each such root is assigned to the first cluster that has none of its objects yet.

A duplicate machine pool is not taken as a sign of two clusters. More often, a cluster's folder was copied and one pool
was not renamed. The same goes for two roots that apply the same file: one of them is usually redundant.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import APPLIERS, Key, Object

ONCE = {*APPLIERS, *((kind.group, kind.name) for kind in (CLUSTER, WORKFLOW_TEMPLATE_KIND)), ("", "ConfigMap")}
"""The kinds that help to tell clusters apart: if two files define the same object of such a kind, they are assumed to
be for different clusters.

Among ConfigMaps, only argocd-cm counts.
"""
Brought = dict[tuple[str, Key], str]
"""Maps (destination cluster, object key) to the kustomization or file that defines the object."""


@dataclass(frozen=True, eq=False)
class Root:
    item: Object
    home: str
    """The folder of this top-level Argo CD Application or Flux Kustomization."""
    start: str
    """The path that a user passes to `kubectl apply` to create this top-level Application or Kustomization.

    It is a file or a kustomization folder.
    """
    appliers: list[Applier]
    """This top-level Argo CD Application or Flux Kustomization, and all those that it deploys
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
    several = _are_several(roots)
    groups: dict[str, dict[str, list[Root]]] = {}
    for root in roots:
        groups.setdefault(root.home if several else "", {}).setdefault(root.start, []).append(root)
    return {
        root: sign
        for home, starts in groups.items()
        for start, sign in _signs(home, starts).items()
        for root in starts[start]
    }


def _are_several(roots: list[Root]) -> bool:
    """Return whether the top-level Applications or Kustomizations belong to more than one management cluster.

    That is assumed if two of them have the same name, or if more than one folder holds an app-of-apps (one that deploys
    further Applications or Kustomizations).
    """
    keys = {root.item.key for root in roots}
    return len(keys) < len(roots) or len({root.home for root in roots if root.brings}) > 1


def _signs(home: str, starts: dict[str, list[Root]]) -> dict[str, str]:
    """Infer which management cluster each entry point in the folder `home` belongs to, and return a cluster ID for
    each.

    An entry point is a file or kustomization that a user applies by hand. The first cluster's ID is the folder's name,
    so that it stays the same when a second cluster is added.
    """
    if len(starts) == 1:
        return dict.fromkeys(starts, home)
    brought = {start: dict(_brought(roots)) for start, roots in sorted(starts.items())}
    if not _contradict(list(brought.values())):
        return dict.fromkeys(starts, home)
    clusters: dict[str, set[tuple[str, Key]]] = {home: set()}
    signs = {}
    for start, objects in brought.items():
        signs[start] = next((sign for sign, there in clusters.items() if there.isdisjoint(objects)), start)
        clusters.setdefault(signs[start], set()).update(objects)
    return signs


def _brought(roots: list[Root]) -> Iterator[tuple[tuple[str, Key], str]]:
    for root in roots:
        yield ("", root.item.key), root.start
        for applier in root.appliers:
            for build in applier.builds if not applier.suspended else ():
                for item in build.objects:
                    if item.judged or _is_there_once(item.key):
                        yield (applier.realm, applier.key(item)), build.folder if build.folders else item.path


def _contradict(brought: list[Brought]) -> bool:
    """Return whether two top-level Applications or Kustomizations cannot belong to the same management cluster.

    That is so if they define, in different places, an object that a cluster has only once, such as argocd-cm.
    """
    seen: Brought = {}
    for each in brought:
        once = {key: place for key, place in each.items() if _is_there_once(key[1])}
        if any(seen.get(key, place) != place for key, place in once.items()):
            return True
        seen |= once
    return False


def _is_there_once(key: Key) -> bool:
    group, kind, _, name = key
    return (group, kind) in ONCE and (kind != "ConfigMap" or name == SETTINGS)
