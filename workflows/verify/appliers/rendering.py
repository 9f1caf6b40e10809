"""Render appliers, the Argo CD and Flux objects that deploy other objects, and cache the results.

One manifest may be applied to several clusters, with different patches and ConfigMaps. Each such `ApplierUse` is
rendered once. The result lists the nested appliers, so that the caller can render those next.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from workflows.verify.appliers import applicationsets, argocd, flux, helm_releases
from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.flux_sources import is_kustomization
from workflows.verify.appliers.model import Applier, ExternalSource
from workflows.verify.objects import APPLIER_KINDS, Object
from workflows.yamls.located import SourceLocation
from workflows.yamls.reading import YamlLimitExceeded

MAX_APPLIERS = 20_000
"""The maximum number of Applications, Kustomizations and HelmReleases in a repository: 100 clusters with 200 each."""


@dataclass(frozen=True, eq=False)
class ApplierUse:
    """One use of an Application, ApplicationSet, Kustomization or HelmRelease, as its parent applies it."""

    manifest: Object
    sibling_objects: list[Object]
    """The other objects that are applied together with this Application, Kustomization or HelmRelease."""
    root_folder: str = ""
    """For a top-level Argo CD Application or Flux Kustomization, the folder that identifies its management cluster.

    Empty if another object applies this one, or if the repository has only one cluster.
    """
    entry_point_path: str = ""
    """The file or kustomization folder that a user applies by hand to create this Application or Kustomization.

    Empty if another Application or Kustomization applies this one.
    """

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


class _Parent(NamedTuple):
    """A rendered applier, and the nested appliers that it deploys."""

    applier: Applier
    children: list[ApplierUse]


@dataclass(frozen=True)
class _RenderedUse:
    """The cached result of rendering one `ApplierUse`."""

    use: ApplierUse
    """Kept so that Python does not reuse the object IDs in the cache key."""
    appliers: list[_Parent]
    external_sources: list[ExternalSource]


def is_applier(manifest: Object) -> bool:
    return (manifest.group, manifest.kind) in APPLIER_KINDS


class ApplierRenderer:
    """Renders Applications, Kustomizations and HelmReleases into the objects that they deploy.

    Each is rendered once for every parent that applies it, and the result is cached.
    """

    def __init__(self, context: RenderContext) -> None:
        self._context = context
        self._cache: dict[tuple[int, int], _RenderedUse] = {}

    def render(self, use: ApplierUse) -> list[_Parent]:
        """Render one Application, ApplicationSet, Kustomization or HelmRelease.

        Return it paired with the nested objects of these four kinds that it deploys. For an ApplicationSet, return one
        pair for each Application that it generates. Raises YamlLimitExceeded if the repository has too many such
        objects.
        """
        key = use.cache_key
        if key not in self._cache:
            if len(self._cache) == MAX_APPLIERS:
                raise YamlLimitExceeded(f"{MAX_APPLIERS:,} Applications, Kustomizations and HelmReleases")
            self._cache[key] = self._render(use)
        return self._cache[key].appliers

    def _render(self, use: ApplierUse) -> _RenderedUse:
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
            children = [ApplierUse(manifest, applier.objects) for manifest in applier.objects if is_applier(manifest)]
            results.append(_Parent(applier, children))
        return _RenderedUse(use, results, external_sources)

    def external_sources(self, uses: Iterable[ApplierUse]) -> list[ExternalSource]:
        """Return the distinct sources outside this repository that were met while these uses were rendered."""
        unique = {}
        for use in uses:
            rendered = self._cache[use.cache_key]
            for source in rendered.external_sources:
                unique[source.referrer.root.place, source.description] = source
        return list(unique.values())


def _render_appliers(use: ApplierUse, context: RenderContext) -> Iterator[Applier]:
    manifest = use.manifest
    if manifest.kind == "Application":
        yield argocd.render_application(manifest, context)
    elif manifest.kind == "ApplicationSet":
        yield from applicationsets.expand_application_set(manifest, context)
    elif is_kustomization(manifest):
        yield flux.render_kustomization(manifest, use.sibling_objects, context)
    else:
        yield helm_releases.render_helm_release(manifest, use.sibling_objects, context)
