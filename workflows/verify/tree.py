"""The model of a GitOps repository: its files, the objects built from them, and what applies those objects.

An *applier* is an Argo CD Application, a Flux Kustomization, a HelmRelease or a plain folder.
"""

import json
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain
from operator import attrgetter

from guards.judge.findings import Finding as Unchecked
from workflows.verify.appliers.argo_cds import ArgoCds
from workflows.verify.appliers.model import Applier, Elsewhere
from workflows.verify.charts import Charts
from workflows.verify.configs import Entry, entries_in
from workflows.verify.edits.effect import Consequence, Effect, consequences
from workflows.verify.edits.values import Path
from workflows.verify.objects import Object, grouped, objects_in
from workflows.verify.sources import Sources
from workflows.yamls.located import Node

OPTIONS = "kustomize.buildOptions"
PLACEHOLDER = "${"
"""The text that marks an object's name as part of a `clusterctl generate` template, which is never applied as it is."""

BRINGS = re.compile(r"kind\W+(Application|ApplicationSet|Kustomization|HelmRelease)\b")
"""Matches text such as `kind: Application`, to detect Argo CD or Flux objects in templates that are not rendered."""

Applied = tuple[Applier, Object]
"""A pair of an Applier (an Application, Kustomization or folder) and one Kubernetes object that it applies."""
name_of: Callable[[Object], str] = attrgetter("name")


@dataclass(frozen=True)
class Pair:
    """An object that exists before and after a change."""

    now: Applied
    was: Applied

    def __iter__(self) -> Iterator[Applied]:
        return iter((self.now, self.was))

    @cached_property
    def consequences(self) -> list[Consequence]:
        """Return what the change does to the machines, if the object is a pool."""
        _, item = self.now
        _, old = self.was
        return consequences(item, old) if item.is_pool else []

    def paths(self, *effects: Effect) -> list[Path]:
        return [consequence.path for consequence in self.consequences if consequence.effect in effects]


@dataclass
class Tree:
    """A repository at one commit or in the working directory, with all that it applies. Every rule reads one."""

    folder: str
    paths: list[str]
    documents: list[Node]
    """All YAML documents as written, including patches and Helm values."""
    sources: Sources
    kustomized: set[str]
    """Folders with a kustomization."""
    charts: Charts
    templates: set[str]
    """The paths of the Helm charts' template files, which are not valid YAML until they are rendered."""
    appliers: list[Applier] = field(default_factory=list)
    elsewhere: list[Elsewhere] = field(default_factory=list)
    subjects: list[Applier] = field(default_factory=list)
    """The Argo CD Applications, Flux Kustomizations and plain folders whose objects `verify` is checking.

    The repository's other objects are not checked, but references to them can still be resolved.
    """
    reached: bool = True
    """Whether `verify` is currently checking the deployed manifests or the unused ones.

    True selects those that Argo CD or Flux deploys. False selects those that nothing deploys.
    """
    in_git: Callable[[str], bool] = lambda path: True
    """A function that returns whether a path can be committed, that is, whether git does not ignore it."""
    is_open: Callable[[str], bool] = lambda path: True
    """A predicate for whether a file is, or may be, committed to git without git-level encryption."""
    not_checked: list[Unchecked] = field(default_factory=list)
    """What the rules could not check for lack of an input. The copies of a tree share the list."""
    verdicts: dict[object, object] = field(default_factory=dict, repr=False)
    """The cached results of talosctl, keyed by its whole input. Several trees may share the cache."""
    comparisons: "list[tuple[Tree, list[Pair]]]" = field(default_factory=list, init=False, repr=False)
    """A cache of the earlier trees that this one was compared with, each with the objects that exist in both."""
    _indexes: dict[tuple[Callable[[Object], str], bool], dict[str, list[Applied]]] = field(default_factory=dict)

    @cached_property
    def written(self) -> list[Object]:
        """Return all objects as written in their files, before any build."""
        return list(chain.from_iterable(map(objects_in, self.documents)))

    @cached_property
    def entries(self) -> dict[str, list[Entry]]:
        """Return the clusters of the config files, by name."""
        return grouped((entry.name, entry) for entry in entries_in(self.documents))

    @cached_property
    def applied(self) -> list[Applied]:
        """Return every object as it would be applied, paired with its applier.

        An object that has several appliers appears once for each.
        """
        return _applied_by(self.appliers)

    @cached_property
    def judged(self) -> list[Applied]:
        """Return the objects being checked, each paired with its applier."""
        return _applied_by(self.subjects)

    def meant(self, applier: Applier, name: str, is_match: Callable[[Object], bool]) -> list[Applied]:
        """Return the objects that a reference to `name` may point to. The filter `is_match` limits the candidates.

        The closest matches win: first those deployed by `applier` (an Application, Kustomization or folder), then those
        deployed to the same cluster, then all others.
        """
        named = self.around(applier, name_of).get(name, [])
        candidates = [(owner, item) for owner, item in named if is_match(item)]
        return closest(applier, candidates) or candidates

    def around(self, applier: Applier, key: Callable[[Object], str]) -> dict[str, list[Applied]]:
        """Return the objects that the applier's manifests can refer to, grouped by `key(object)`.

        Deployed manifests can refer only to objects that are deployed too. The result is cached, because there may be a
        thousand clusters.
        """
        return self._index_objects(key, applier.reached)

    def named(self, name: str) -> list[Applied]:
        """Return the objects with this name, whether or not the tree shows what deploys them."""
        return self._index_objects(name_of, reached=False).get(name, [])

    def _index_objects(self, key: Callable[[Object], str], reached: bool) -> dict[str, list[Applied]]:
        if (key, reached) not in self._indexes:
            visible = [(applier, item) for applier, item in self.applied if applier.reached or not reached]
            self._indexes[key, reached] = grouped((key(item), (applier, item)) for applier, item in visible)
        return self._indexes[key, reached]

    def is_substituted(self, item: Object) -> bool:
        """Return whether one of the object's appliers may replace a variable in it."""
        named = self._index_objects(name_of, self.reached).get(item.name, [])
        appliers = [applier for applier, other in named if other is item]
        return not appliers or any(applier.substitutes(item) for applier in appliers)

    @cached_property
    def argo_cds(self) -> ArgoCds:
        """Return the Argo CD instances that are configured in this repository."""
        return ArgoCds(self.appliers, self.documents, self.written)

    @cached_property
    def used(self) -> set[str]:
        """Return the files that are read to build any Application, Kustomization, HelmRelease or plain folder."""
        return set(chain.from_iterable(applier.files for applier in self.appliers))

    @cached_property
    def used_behind_links(self) -> set[str]:
        return {os.path.realpath(path) for path in self.used}

    def of(self, *, reached: bool) -> "Tree":
        """Return a copy of this repository model in which the `verify` rules check only some of the manifests.

        With `reached=True` they check the manifests that Argo CD or Flux applies. With `reached=False` they check all
        others.
        """
        subjects = [applier for applier in self.appliers if applier.reached is reached]
        return replace(self, subjects=subjects, reached=reached)

    def governed(self, path: str) -> bool:
        """Return whether the file's folder or one of its parents has a kustomization.

        Such a file is applied only if a kustomization lists it.
        """
        return any(folder in self.kustomized for folder in folders_above(path, self.folder))


def closest(applier: Applier, candidates: list[Applied]) -> list[Applied]:
    """Return the candidates that `applier` applies itself, or else those that are applied to the same cluster."""
    of_same_applier = [(owner, item) for owner, item in candidates if owner is applier]
    return of_same_applier or [(owner, item) for owner, item in candidates if owner.realm == applier.realm]


def brings_appliers(tree: Tree) -> bool:
    """Return whether `verify` may be missing some Applications, Kustomizations or HelmReleases.

    Helm charts that were not rendered, and the Flux operator's ResourceSets, can create them.
    """
    if any(item.kind == "ResourceSet" and BRINGS.search(json.dumps(item.plain)) for item in tree.written):
        return True
    return not tree.charts.renders and any(BRINGS.search(tree.sources.text(path) or "") for path in tree.templates)


def _applied_by(appliers: list[Applier]) -> list[Applied]:
    applied = []
    for applier in appliers:
        applied += [(applier, item) for item in applier.objects]
    return applied


def folders_above(path: str, top: str) -> Iterator[str]:
    """Yield the file's folder and its parents, up to `top`."""
    folder = os.path.dirname(path) or "."
    while True:
        yield folder
        if folder in (top, ".", "/"):
            return
        folder = os.path.dirname(folder) or "."


def is_component(sources: Sources, folder: str) -> bool:
    content = sources.kustomization(folder)
    return content is not None and content.text("kind") == "Component"
