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
    """One use of an Application, ApplicationSet, Kustomization or HelmRelease, as its parent applies it."""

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
    arrivals = []
    for applier in first:
        for item in filter(is_applier, applier.objects):
            arrivals.append(Arrival(item, applier.objects, *_home_and_start(applier, item)))
    reader = _Reader(context)
    roots = []
    visited: list[Arrival] = []
    for start, descendants in _walk_from_roots(arrivals, reader).items():
        appliers = [applier for applier, _ in descendants]
        has_children = any(arrival is not start for _, arrival in descendants)
        roots.append(Root(start.item, start.home, start.start, appliers, has_children))
        visited += [arrival for _, arrival in descendants]
    context.elsewhere = reader.elsewhere(visited)
    return list(_with_sites(roots))


def _walk_from_roots(arrivals: list[Arrival], reader: "_Reader") -> dict[Arrival, list[tuple[Applier, Arrival]]]:
    """Return each top-level arrival, with everything that it leads to."""
    nested: set[Place] = set()
    for arrival in arrivals:
        for _, children in reader.read(arrival):
            nested.update(child.place for child in children if child.place != arrival.place)
    walks = {}
    reached: set[Place] = set()
    for start in sorted(arrivals, key=lambda arrival: arrival.place in nested):
        # In a cycle all are nested, so the first that no walk has reached stands for the top.
        if start.place not in nested or start.place not in reached:
            walks[start] = list(reader.reach(start))
            reached.update(arrival.place for _, arrival in walks[start])
    return walks


def _with_sites(roots: list[Root]) -> Iterator[Applier]:
    """Yield the appliers with their clusters qualified by their management cluster."""
    for root, site in sites(roots).items():
        home = site or root.home
        for applier in root.appliers:
            yield replace(applier, realm=f"{site} {applier.realm}", seat=f"{site} {applier.seat}", home=home)


def _home_and_start(first: Applier, item: Object) -> tuple[str, str]:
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
            appliers = list(_appliers(arrival, self._context))
            first_unread = {id(source.by): source.what for source in reversed(self._context.elsewhere)}
            brought: Brought = []
            for applier in appliers:
                applier.elsewhere = applier.elsewhere or first_unread.get(id(applier.by), "")
                children = [Arrival(item, applier.objects) for item in applier.objects if is_applier(item)]
                brought.append((applier, children))
            self._read[key] = arrival, brought, self._context.elsewhere
        return self._read[key][1]

    def reach(self, start: Arrival) -> Iterator[tuple[Applier, Arrival]]:
        """Yield an Application or Kustomization and all those that it applies, directly or indirectly, each with its
        destination cluster.

        One that applies itself is yielded once.
        """
        seen = set[tuple[Place, str, str]]()
        queue = [(start, frozenset((start.place,)), "")]
        for arrival, ancestors, cluster in queue:
            for applier, children in self.read(arrival):
                realm = f"{cluster} {applier.realm}".strip()
                yield replace(applier, realm=realm, seat=cluster), arrival
                for child in children:
                    key = child.place, child.content, realm
                    if child.place not in ancestors and key not in seen:
                        seen.add(key)
                        queue.append((child, ancestors | {child.place}, realm))

    def elsewhere(self, arrivals: Iterable[Arrival]) -> list[Elsewhere]:
        unique = {}
        for arrival in arrivals:
            _, _, sources = self._read[id(arrival.item.root), id(arrival.around)]
            for source in sources:
                unique[source.by.root.place, source.what] = source
        return list(unique.values())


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
