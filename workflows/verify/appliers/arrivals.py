"""Walk a repository's Argo CD Applications, Flux Kustomizations and HelmReleases.

The walk starts at the top-level ones, which nothing else applies, and continues with the child objects that they apply.

One file may be applied to several clusters, with different patches and ConfigMaps. It is then read once for each use,
and each use is an `Arrival` object.
"""

import json
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property

from workflows.verify.appliers import applicationsets, argocd, flux
from workflows.verify.appliers.context import Context
from workflows.verify.appliers.model import Applier, Elsewhere
from workflows.verify.appliers.sites import Root, sites
from workflows.verify.objects import APPLIERS, Object
from workflows.yamls.located import Place
from workflows.yamls.reading import TooMany

MOST = 20_000
"""The maximum number of Applications, Kustomizations and HelmReleases that `verify` reads in one repository: 100
clusters with 200 each.
"""


@dataclass(frozen=True, eq=False)
class Arrival:
    item: Object
    around: list[Object]
    """The other objects that are applied together with this Application, Kustomization or HelmRelease."""
    home: str = ""
    """For a top-level Argo CD Application or Flux Kustomization, the folder that identifies its management cluster.

    Empty if another object applies this one, or if the repository has only one cluster.
    """
    start: str = ""
    """The file or kustomization folder that a user applies by hand to create this Application or Kustomization.

    Empty if another Application or Kustomization applies this one.
    """

    @property
    def place(self) -> Place:
        return self.item.root.place

    @cached_property
    def content(self) -> str:
        return json.dumps(self.item.plain)


Brought = list[tuple[Applier, list[Arrival]]]
"""A list that pairs each Application, Kustomization or HelmRelease with the nested Applications, Kustomizations and
HelmReleases that it deploys.
"""


def is_applier(item: Object) -> bool:
    return (item.group, item.kind) in APPLIERS


def named(first: list[Applier], context: Context) -> list[Applier]:
    """Return all Applications, Flux Kustomizations and HelmReleases in the repository, each with the objects that it
    applies.

    The search starts from `first`: the manifests as read from the files, before Argo CD or Flux patches them.
    """
    arrivals = [
        Arrival(item, each.objects, *_begins(each, item)) for each in first for item in each.objects if is_applier(item)
    ]
    reader = _Reader(context)
    brought = {
        below.place
        for each in arrivals
        for _, children in reader.read(each)
        for below in children
        if below.place != each.place
    }
    trees: dict[Arrival, list[tuple[Applier, Arrival]]] = {}
    reached: set[Place] = set()
    for start in sorted(arrivals, key=lambda each: each.place in brought):
        if start.place not in brought or start.place not in reached:  # appliers can form a cycle
            trees[start] = list(reader.reach(start))
            reached |= {each.place for _, each in trees[start]}
    context.elsewhere = reader.elsewhere(each for found in trees.values() for _, each in found)
    roots = [
        Root(at.item, at.home, at.start, [applier for applier, _ in found], any(each is not at for _, each in found))
        for at, found in trees.items()
    ]
    return [
        replace(applier, realm=f"{site} {applier.realm}", seat=f"{site} {applier.seat}", home=site or root.home)
        for root, site in sites(roots).items()
        for applier in root.appliers
    ]


def _begins(first: Applier, item: Object) -> tuple[str, str]:
    """Return two paths for a top-level Argo CD Application or Flux Kustomization.

    The first is the folder that holds its manifest. The second is the file or kustomization folder that a user applies
    by hand to create it.
    """
    return (first.folder, first.folder) if first.builds[0].folders else (os.path.dirname(item.path), item.path)


class _Reader:
    """Renders Applications, Kustomizations and HelmReleases into the objects that they deploy.

    Each is rendered once for every parent that applies it, and the result is cached.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._read: dict[tuple[int, int], tuple[Arrival, Brought, list[Elsewhere]]] = {}

    def read(self, arrival: Arrival) -> Brought:
        """Render one Application, ApplicationSet, Kustomization or HelmRelease.

        Return it paired with the nested objects of these four kinds that it deploys. For an ApplicationSet, return one
        pair for each Application that it generates. Raises TooMany if the repository has too many such objects.
        """
        key = id(arrival.item.root), id(arrival.around)
        if key not in self._read:
            if len(self._read) == MOST:
                raise TooMany(f"{MOST:,} Applications, Kustomizations and HelmReleases")
            self._context.elsewhere = []
            found = [
                (applier, [Arrival(item, applier.objects) for item in applier.objects if is_applier(item)])
                for applier in _appliers(arrival, self._context)
            ]
            unread = {id(each.by): each.what for each in reversed(self._context.elsewhere)}
            for applier, _ in found:
                applier.elsewhere = applier.elsewhere or unread.get(id(applier.by), "")
            self._read[key] = arrival, found, self._context.elsewhere
        return self._read[key][1]

    def reach(self, start: Arrival) -> Iterator[tuple[Applier, Arrival]]:
        """Yield an Application or Kustomization and all those that it applies, directly or indirectly, each with its
        destination cluster.

        One that applies itself is yielded once.
        """
        seen = set[tuple[Place, str, str]]()
        ahead = [(start, frozenset((start.place,)), "")]
        for each, above, cluster in ahead:
            for applier, children in self.read(each):
                realm = f"{cluster} {applier.realm}".strip()
                yield replace(applier, realm=realm, seat=cluster), each
                for below in children:
                    key = below.place, below.content, realm
                    if below.place not in above and key not in seen:
                        seen.add(key)
                        ahead.append((below, above | {below.place}, realm))

    def elsewhere(self, arrivals: Iterable[Arrival]) -> list[Elsewhere]:
        found = (each for one in arrivals for each in self._read[id(one.item.root), id(one.around)][2])
        return list({(each.by.root.place, each.what): each for each in found}.values())


def _appliers(arrival: Arrival, context: Context) -> Iterator[Applier]:
    item = arrival.item
    if item.kind == "Application":
        yield argocd.application(item, context)
    elif item.kind == "ApplicationSet":
        yield from applicationsets.applications(item, context)
    elif flux.is_kustomization(item):
        yield flux.kustomization(item, arrival.around, context)
    else:
        yield flux.release(item, arrival.around, context)
