"""Walk a repository's Argo CD Applications, Flux Kustomizations and HelmReleases.

The walk starts at the top-level ones, which nothing else applies, and continues with the child objects that they apply.

One file may be applied to several clusters, with different patches and ConfigMaps. It is then read once for each use,
and each use is an `ApplierUse` object.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.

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

import os
from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.rendering import ApplierRenderer, ApplierUse, is_applier
from workflows.verify.appliers.sites import RootApplier, assign_management_clusters
from workflows.verify.objects import Object
from workflows.yamls.located import SourceLocation

_MANAGEMENT_CLUSTER = ""
"""The empty chain of destinations, which identifies the cluster on which a walk starts."""


class _VisitKey(NamedTuple):
    """What makes two visits the same: one manifest, with the same content after patching, on the same cluster."""

    place: SourceLocation
    manifest_json: str
    controller_cluster: str


class _Visit(NamedTuple):
    """A use that the walk has reached."""

    use: ApplierUse
    ancestors: frozenset[SourceLocation]
    """Where this use and those that lead to it are defined, to detect cycles."""
    controller_cluster: str
    """The cluster that its parent applies it to."""


class _Walk(NamedTuple):
    """A top-level use with everything that it applies, at any depth."""

    root: RootApplier
    uses: list[ApplierUse]


def find_gitops_appliers(entry_points: list[Applier], context: RenderContext) -> list[Applier]:
    """Return all Applications, Flux Kustomizations and HelmReleases, each with the objects that it applies.

    The search starts from `entry_points`: the manifests as read from the files, before Argo CD or Flux patches them.
    """
    uses = []
    for entry_point in entry_points:
        uses += [_top_level_use(entry_point, manifest) for manifest in entry_point.objects if is_applier(manifest)]

    renderer = ApplierRenderer(context)
    walks = _walk_from_roots(uses, renderer)
    context.external_sources = renderer.external_sources(use for walk in walks for use in walk.uses)
    return list(_prefix_management_clusters([walk.root for walk in walks]))


def _walk_from_roots(uses: list[ApplierUse], renderer: ApplierRenderer) -> list[_Walk]:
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


def _walk_from(start: ApplierUse, renderer: ApplierRenderer) -> _Walk:
    """Collect the appliers breadth first, each with its destination set. One that applies itself is listed once."""
    appliers = []
    uses = []
    queued = set[_VisitKey]()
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
                key = _VisitKey(child.place, child.manifest_json, destination)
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
            destination = f"{management_cluster_id} {applier.destination_cluster_id}"
            controller_cluster = f"{management_cluster_id} {applier.controller_cluster_id}"
            yield replace(
                applier,
                destination_cluster_id=destination,
                controller_cluster_id=controller_cluster,
                root_folder=root_folder,
            )


def _top_level_use(entry_point: Applier, manifest: Object) -> ApplierUse:
    """Return the use of a manifest that a user applies by hand, with its kustomization or as a single file."""
    uses_kustomize = bool(entry_point.builds[0].kustomize_folders)
    if uses_kustomize:
        return ApplierUse(
            manifest, entry_point.objects, root_folder=entry_point.folder, entry_point_path=entry_point.folder
        )
    return ApplierUse(
        manifest,
        entry_point.objects,
        root_folder=os.path.dirname(manifest.file_path),
        entry_point_path=manifest.file_path,
    )
