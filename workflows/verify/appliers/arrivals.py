"""Walk a repository's Argo CD Applications, Flux Kustomizations and HelmReleases.

The walk starts at the top-level ones, which nothing else applies, and continues with the child objects that they apply.

One file may be applied to several clusters, with different patches and ConfigMaps. It is then read once for each use,
and each use is an `Arrival` object.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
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
"""The maximum number of Applications, Kustomizations and HelmReleases in a repository: 100 clusters with 200 each."""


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
"""Pairs each rendered Application, Kustomization or HelmRelease with the nested ones that it deploys."""


def is_applier(item: Object) -> bool:
    return (item.group, item.kind) in APPLIERS


def named(entry_points: list[Applier], context: Context) -> list[Applier]:
    """Return all Applications, Flux Kustomizations and HelmReleases, each with the objects that it applies.

    The search starts from `entry_points`: the manifests as read from the files, before Argo CD or Flux patches them.
    """
    uses = []
    for applier in entry_points:
        for item in filter(is_applier, applier.objects):
            uses.append(Arrival(item, applier.objects, *_locate_root(applier, item)))

    reader = _Reader(context)
    roots = []
    visited: list[Arrival] = []
    for start, descendants in _walk_from_roots(uses, reader).items():
        appliers = [applier for applier, _ in descendants]
        has_children = any(use is not start for _, use in descendants)
        roots.append(Root(start.item, home=start.home, start=start.start, appliers=appliers, brings=has_children))
        visited += [use for _, use in descendants]

    context.elsewhere = reader.elsewhere(visited)
    return list(_qualify_clusters(roots))


def _walk_from_roots(uses: list[Arrival], reader: "_Reader") -> dict[Arrival, list[tuple[Applier, Arrival]]]:
    """Map each top-level Application or Kustomization to itself and everything that it applies, at any depth."""
    nested: set[Place] = set()
    for use in uses:
        for _, children in reader.read(use):
            nested.update(child.place for child in children if child.place != use.place)

    walks = {}
    reached: set[Place] = set()
    for start in sorted(uses, key=lambda use: use.place in nested):
        # In a cycle all are nested, so the first that no walk has reached stands for the top.
        if start.place not in nested or start.place not in reached:
            walks[start] = list(reader.reach(start))
            reached.update(use.place for _, use in walks[start])
    return walks


def _qualify_clusters(roots: list[Root]) -> Iterator[Applier]:
    """Yield the appliers with their clusters qualified by their management cluster."""
    for root, cluster_id in sites(roots).items():
        home = cluster_id or root.home
        for applier in root.appliers:
            destination = f"{cluster_id} {applier.realm}"
            controller_cluster = f"{cluster_id} {applier.seat}"
            yield replace(applier, realm=destination, seat=controller_cluster, home=home)


def _locate_root(parent: Applier, item: Object) -> tuple[str, str]:
    """Return two paths for a top-level Argo CD Application or Flux Kustomization.

    The first is the folder that holds its manifest. The second is the file or kustomization folder that a user applies
    by hand to create it.
    """
    is_kustomization = bool(parent.builds[0].folders)
    if is_kustomization:
        return parent.folder, parent.folder
    return os.path.dirname(item.path), item.path


class _Reader:
    """Renders Applications, Kustomizations and HelmReleases into the objects that they deploy.

    Each is rendered once for every parent that applies it, and the result is cached.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._cache: dict[tuple[int, int], tuple[Arrival, Brought, list[Elsewhere]]] = {}

    def read(self, use: Arrival) -> Brought:
        """Render one Application, ApplicationSet, Kustomization or HelmRelease.

        Return it paired with the nested objects of these four kinds that it deploys. For an ApplicationSet, return one
        pair for each Application that it generates. Raises TooMany if the repository has too many such objects.
        """
        key = id(use.item.root), id(use.around)
        if key not in self._cache:
            if len(self._cache) == MOST:
                raise TooMany(f"{MOST:,} Applications, Kustomizations and HelmReleases")

            self._context.elsewhere = []
            appliers = list(_render_appliers(use, self._context))
            first_external = {id(source.by): source.what for source in reversed(self._context.elsewhere)}

            results: Brought = []
            for applier in appliers:
                applier.elsewhere = applier.elsewhere or first_external.get(id(applier.by), "")
                children = [Arrival(item, applier.objects) for item in applier.objects if is_applier(item)]
                results.append((applier, children))
            self._cache[key] = use, results, self._context.elsewhere
        return self._cache[key][1]

    def reach(self, start: Arrival) -> Iterator[tuple[Applier, Arrival]]:
        """Yield an applier and all that it applies, directly or indirectly, each with its destination cluster set.

        An Application or Kustomization that applies itself is yielded once.
        """
        seen = set[tuple[Place, str, str]]()
        queue = [(start, frozenset((start.place,)), "")]
        for use, ancestors, cluster in queue:
            for applier, children in self.read(use):
                destination = f"{cluster} {applier.realm}".strip()
                yield replace(applier, realm=destination, seat=cluster), use
                for child in children:
                    key = child.place, child.content, destination
                    if child.place not in ancestors and key not in seen:
                        seen.add(key)
                        queue.append((child, ancestors | {child.place}, destination))

    def elsewhere(self, uses: Iterable[Arrival]) -> list[Elsewhere]:
        unique = {}
        for use in uses:
            _, _, sources = self._cache[id(use.item.root), id(use.around)]
            for source in sources:
                unique[source.by.root.place, source.what] = source
        return list(unique.values())


def _render_appliers(use: Arrival, context: Context) -> Iterator[Applier]:
    item = use.item
    if item.kind == "Application":
        yield argocd.application(item, context)
    elif item.kind == "ApplicationSet":
        yield from applicationsets.applications(item, context)
    elif flux.is_kustomization(item):
        yield flux.kustomization(item, use.around, context)
    else:
        yield flux.release(item, use.around, context)
