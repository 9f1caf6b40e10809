"""Infer which management cluster each root is applied to.

A root is a top-level Argo CD Application or Flux Kustomization, which a user applies manually to an unstated cluster.
Roots in different folders belong to different clusters. Roots in one folder share a cluster, unless they each define an
object that a cluster has only once. In that case each file is assigned to the first cluster that has none of its
objects.

Duplicate machine pools do not imply separate clusters: a copied cluster folder with one pool left unrenamed is more
common than two management clusters that share only a pool. Likewise, one file applied by two roots usually means a
redundant root.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import APPLIERS, Key, Object

ONCE = {*APPLIERS, *((kind.group, kind.name) for kind in (CLUSTER, WORKFLOW_TEMPLATE_KIND)), ("", "ConfigMap")}
"""Kinds whose objects are never defined twice for one cluster. Among ConfigMaps, this holds only for argocd-cm."""
Brought = dict[tuple[str, Key], str]
"""Maps (destination cluster, object key) to the kustomization or file that defines the object."""


@dataclass(frozen=True, eq=False)
class Root:
    item: Object
    home: str
    """The folder of this top-level Argo CD Application or Flux Kustomization."""
    start: str
    """The file or kustomization folder that a user applies manually."""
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

    They do if two share a name, or if those that deploy further Applications or Kustomizations are in several folders.
    """
    keys = {root.item.key for root in roots}
    return len(keys) < len(roots) or len({root.home for root in roots if root.brings}) > 1


def _signs(home: str, starts: dict[str, list[Root]]) -> dict[str, str]:
    """Return a management cluster identifier for each manually applied file or kustomization in the folder `home`.

    The first cluster uses the folder's name, so that adding a cluster does not change its identifier.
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
    """Return whether two top-level Applications or Kustomizations define the same once-per-cluster object in different
    places.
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
