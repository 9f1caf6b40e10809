"""Walk a repository's Argo CD Applications, Flux Kustomizations and HelmReleases.

The walk starts at the top-level ones, which nothing else applies, and continues with the child objects that they apply.

One file may be applied to several clusters, with different patches and ConfigMaps. It is then read once for each use,
and each use is an `_ApplierUse`.

For example, a user applies the Application `root` by hand. It deploys the folder `apps`, which holds the Application
`prod`, and that deploys a Cluster. `find_gitops_appliers` proceeds as follows:

1. It starts with a use for both Applications, because the files alone do not show which is top-level.
2. `_walk_from_roots` renders both, and sees that `prod` is a child of `root`. So it walks only from `root`, and meets
   `prod` in the form in which `root` applies it, with any patches.
3. `_prefix_management_clusters` adds the management cluster to each destination.

A destination is relative to the cluster on which the applier's controller runs. A cluster is therefore identified by
the chain of destinations that leads to it, joined with spaces. For example, "hub edge" is the cluster that an Argo CD
on the cluster "hub" calls "edge".
"""

import json
import os
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from guards.shared.located import SourceLocation
from guards.shared.yaml_reading import YamlLimitExceeded
from workflows.gitops.appliers import applicationsets, argocd, flux, helm_releases
from workflows.gitops.appliers.context import RenderContext
from workflows.gitops.appliers.flux import is_kustomization
from workflows.gitops.appliers.management_clusters import RootApplier, assign_management_clusters
from workflows.gitops.appliers.model import Applier, ExternalSource
from workflows.gitops.objects import APPLIER_KINDS, Object

_MANAGEMENT_CLUSTER = ""  # the empty chain of destinations, which identifies the cluster on which a walk starts

MAX_APPLIERS = 20_000
"""The maximum number of Applications, Kustomizations and HelmReleases in a repository: 100 clusters with 200 each."""


@dataclass(frozen=True, eq=False)
class _ApplierUse:
    """One use of an Application, ApplicationSet, Kustomization or HelmRelease, as its parent applies it."""

    manifest: Object
    sibling_objects: list[Object]  # the other objects that are applied together with it
    root_folder: str = ""
    """For a top-level use, the folder that identifies its management cluster. Empty if there is only one cluster."""
    entry_point_path: str = ""  # for a top-level use, the file or kustomization folder that a user applies by hand

    @property
    def place(self) -> SourceLocation:
        return self.manifest.root.place

    @cached_property
    def manifest_json(self) -> str:
        return json.dumps(self.manifest.plain_data)

    @property
    def cache_key(self) -> tuple[int, int]:
        """Identify the inputs of rendering. The siblings count, because they may supply variables and values."""
        return id(self.manifest.root), id(self.sibling_objects)


class _Visit(NamedTuple):
    """A use that the walk has reached."""

    use: _ApplierUse
    ancestors: frozenset[SourceLocation]  # where this use and those that lead to it are defined, to detect cycles
    controller_cluster: str  # the cluster that its parent applies it to


class _Walk(NamedTuple):
    """A top-level use with everything that it applies, at any depth."""

    root: RootApplier
    uses: list[_ApplierUse]


def find_gitops_appliers(entry_points: list[Applier], context: RenderContext) -> list[Applier]:
    """Return all Applications, Flux Kustomizations and HelmReleases, each with the objects that it applies.

    The search starts from `entry_points`: the manifests as read from the files, before Argo CD or Flux patches them.
    """
    uses = []
    for entry_point in entry_points:
        uses += [_top_level_use(entry_point, manifest) for manifest in entry_point.objects if is_applier(manifest)]

    renderer = _ApplierRenderer(context)
    walks = _walk_from_roots(uses, renderer)
    context.external_sources = renderer.external_sources(chain.from_iterable(walk.uses for walk in walks))
    return list(_prefix_management_clusters([walk.root for walk in walks]))


class _Parent(NamedTuple):
    """A rendered applier, and the nested appliers that it deploys."""

    applier: Applier
    children: list[_ApplierUse]


@dataclass(frozen=True)
class _RenderedUse:
    use: _ApplierUse  # kept so that Python does not reuse the object IDs in the cache key
    appliers: list[_Parent]
    external_sources: list[ExternalSource]


class _ApplierRenderer:
    """Renders Applications, Kustomizations and HelmReleases into the objects that they deploy.

    Each is rendered once for every parent that applies it, and the result is cached.
    """

    def __init__(self, context: RenderContext) -> None:
        self._context = context
        self._cache: dict[tuple[int, int], _RenderedUse] = {}

    def render(self, use: _ApplierUse) -> list[_Parent]:
        """Return one result, or one for each Application of an ApplicationSet. Raises YamlLimitExceeded."""
        key = use.cache_key
        if key not in self._cache:
            if len(self._cache) == MAX_APPLIERS:
                raise YamlLimitExceeded(f"{MAX_APPLIERS:,} Applications, Kustomizations and HelmReleases")
            self._cache[key] = self._render(use)
        return self._cache[key].appliers

    def _render(self, use: _ApplierUse) -> _RenderedUse:
        # Rendering appends the sources that it cannot read to this list.
        self._context.external_sources = []
        appliers = list(_render_appliers(use, self._context))
        external_sources = self._context.external_sources

        first_source_by_owner: dict[int, str] = {}
        for source in external_sources:
            first_source_by_owner.setdefault(id(source.referrer), source.description)

        results = []
        for applier in appliers:
            if not applier.external_source_description:
                applier.external_source_description = first_source_by_owner.get(id(applier.manifest), "")
            children = [_ApplierUse(manifest, applier.objects) for manifest in applier.objects if is_applier(manifest)]
            results.append(_Parent(applier, children))
        return _RenderedUse(use, results, external_sources)

    def external_sources(self, uses: Iterable[_ApplierUse]) -> list[ExternalSource]:
        """Return the distinct sources outside this repository that were met while these uses were rendered."""
        unique = {}
        for use in uses:
            rendered = self._cache[use.cache_key]
            for source in rendered.external_sources:
                unique[source.referrer.root.place, source.description] = source
        return list(unique.values())


def _walk_from_roots(uses: list[_ApplierUse], renderer: _ApplierRenderer) -> list[_Walk]:
    """Walk from each Application or Kustomization that no other one applies."""
    child_locations: set[SourceLocation] = set()
    for use in uses:
        for _, children in renderer.render(use):
            child_locations.update(child.place for child in children if child.place != use.place)

    walks = []
    visited_locations: set[SourceLocation] = set()
    top_level_first = sorted(uses, key=lambda use: use.place in child_locations)
    for start in top_level_first:
        # If A applies B and B applies A, both are children. The first one that no walk has reached becomes the root.
        if start.place in child_locations and start.place in visited_locations:
            continue
        walk = _walk_from(start, renderer)
        walks.append(walk)
        visited_locations.update(use.place for use in walk.uses)
    return walks


def _walk_from(start: _ApplierUse, renderer: _ApplierRenderer) -> _Walk:
    """Collect the appliers breadth first, each with its destination set. One that applies itself is listed once."""
    appliers = []
    uses = []
    queued: set[tuple[SourceLocation, str, str]] = set()
    queue = deque([_Visit(start, ancestors=frozenset({start.place}), controller_cluster=_MANAGEMENT_CLUSTER)])
    while queue:
        use, ancestors, controller_cluster = queue.popleft()
        for applier, children in renderer.render(use):
            destination = f"{controller_cluster} {applier.destination_cluster_id}".strip()
            appliers.append(
                replace(applier, destination_cluster_id=destination, controller_cluster_id=controller_cluster)
            )
            uses.append(use)
            for child in children:
                # Two visits are the same if one manifest, equally patched, reaches the same cluster.
                key = child.place, child.manifest_json, destination
                if child.place not in ancestors and key not in queued:
                    queued.add(key)
                    queue.append(_Visit(child, ancestors | {child.place}, destination))

    has_children = any(other is not start for other in uses)
    root = RootApplier(
        start.manifest,
        folder=start.root_folder,
        entry_point_path=start.entry_point_path,
        appliers=appliers,
        has_children=has_children,
    )
    return _Walk(root, uses)


def _prefix_management_clusters(roots: list[RootApplier]) -> Iterator[Applier]:
    """Yield the appliers with the ID of their management cluster in front of their cluster names.

    The same destination, such as "in-cluster", means a different cluster to each management cluster.
    """
    for root, management_cluster_id in assign_management_clusters(roots).items():
        root_folder = management_cluster_id or root.folder
        for applier in root.appliers:
            yield replace(
                applier,
                destination_cluster_id=f"{management_cluster_id} {applier.destination_cluster_id}",
                controller_cluster_id=f"{management_cluster_id} {applier.controller_cluster_id}",
                root_folder=root_folder,
            )


def _top_level_use(entry_point: Applier, manifest: Object) -> _ApplierUse:
    """Return the use of a manifest that a user applies by hand, with its kustomization or as a single file."""
    if entry_point.builds[0].kustomize_folders:
        root_folder = entry_point_path = entry_point.folder
    else:
        root_folder = os.path.dirname(manifest.file_path)
        entry_point_path = manifest.file_path
    return _ApplierUse(manifest, entry_point.objects, root_folder, entry_point_path)


def is_applier(manifest: Object) -> bool:
    return (manifest.group, manifest.kind) in APPLIER_KINDS


def _render_appliers(use: _ApplierUse, context: RenderContext) -> Iterator[Applier]:
    manifest = use.manifest
    if manifest.kind == "Application":
        yield argocd.render_application(manifest, context)
    elif manifest.kind == "ApplicationSet":
        yield from applicationsets.expand_application_set(manifest, context)
    elif is_kustomization(manifest):
        yield flux.render_kustomization(manifest, use.sibling_objects, context)
    else:
        yield helm_releases.render_helm_release(manifest, use.sibling_objects, context)
