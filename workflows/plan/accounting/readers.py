"""Find the changed files that each applier reads, and pair the appliers of the two commits."""

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cached_property

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import is_same
from workflows.plan.accounting.model import Paths, Range
from workflows.verify.appliers.model import Applier
from workflows.verify.files import below, trail_of
from workflows.verify.inputs import of_charts
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import APPLIERS, Object, grouped, objects_in
from workflows.verify.tree import Tree
from workflows.yamls.located import Node, Place

_NAMING_FILES = ("replacements", "transformers", "validators", "generators")
"""The kustomization keys whose files a build does not record, because it does not follow them."""


@dataclass(eq=False)
class Reader:
    """An applier before and after the range."""

    now: Applier | None
    was: Applier | None
    files: Paths
    """The changed files that it reads."""
    resources: Paths
    """Those of them that only define objects. The others, such as a patch, can change any object."""
    upstream: Paths = frozenset()
    """The changed files that may have changed its own manifest or its variables."""
    sides: list[tuple[Tree, Applier]] = field(default_factory=list)

    @property
    def applier(self) -> Applier:
        return self.sides[0][1]

    @cached_property
    def is_edited(self) -> bool:
        """Return whether the applier is new or gone, or its own manifest has changed."""
        if self.now is None or self.was is None:
            return self.applier.by is not None
        return bool(self.now.by and self.was.by) and not _are_same(self.now.by, self.was.by)

    @cached_property
    def shared(self) -> Paths:
        """Return the changed files that can affect any of its objects."""
        return (self.files - self.resources) | self.upstream

    @property
    def at(self) -> Place:
        by = self.applier.by
        return by.place() if by else Place(min(self.files, default=self.applier.folder), 1)


def readers(commits: Range) -> list[Reader]:
    inputs = _Inputs(commits)
    found = []
    for now, was in _paired(commits.after.appliers, commits.before.appliers):
        sides = [(tree, each) for tree, each in ((commits.after, now), (commits.before, was)) if each]
        files = frozenset(path for side in sides for path in inputs.of(*side))
        resources = files & commits.among(path for _, each in sides for path in _resources(each)) if files else files
        found.append(Reader(now, was, files, resources, sides=sides))
    _follow_upstream(commits, found)
    return found


def _paired(after: list[Applier], before: list[Applier]) -> Iterator[tuple[Applier | None, Applier | None]]:
    """Pair by identity, and what is left by name: the folder of a top-level applier is part of the identity."""
    now, was = dict(_numbered(after)), dict(_numbered(before))
    left = grouped((owner_of(each), each) for key, each in was.items() if key not in now)
    for key, applier in now.items():
        namesakes = left.get(owner_of(applier))
        yield applier, was.get(key) or (namesakes.pop(0) if namesakes else None)
    yield from ((None, each) for several in left.values() for each in several)


def _numbered(appliers: list[Applier]) -> Iterator[tuple[object, Applier]]:
    seen = Counter[object]()
    for each in appliers:
        seen[key := (each.identity, owner_of(each))] += 1
        yield (key, seen[key]), each


def owner_of(applier: Applier) -> tuple[str, str]:
    """Return the name under which Argo CD or Flux tracks the applier's objects."""
    return applier.label, applier.by.namespace if applier.by else ""


def _resources(applier: Applier) -> Iterator[str]:
    for build in applier.builds:
        if not (build.is_chart or build.by_plugin):
            yield from (item.path for item in build.objects if os.path.basename(item.path) not in FILE_NAMES)


class _Inputs:
    def __init__(self, commits: Range) -> None:
        self._commits = commits
        self._paths = [*commits.changed, *commits.aliases]
        self._below = grouped((at, path) for path in self._paths for at in trail_of(path))
        self._charts = {
            id(tree): grouped((tree.charts.of(path), path) for path in self._paths)
            for tree in (commits.after, commits.before)
        }

    def of(self, tree: Tree, applier: Applier) -> Paths:
        paths = [path for build in applier.builds for path in self._of_build(tree, build)]
        if applier.by:
            paths += self._values_of_remote_charts(applier.by)
        elif any(build.is_chart for build in applier.builds):  # one applier stands for all that nothing refers to
            unused = tree.charts.folders - tree.charts.used
            paths += [path for chart, own in self._charts[id(tree)].items() if chart in unused for path in own]
        return self._commits.among(paths)

    def _of_build(self, tree: Tree, build: Build) -> Iterator[str]:
        if build.is_chart:
            crds = os.path.normpath(f"{build.folder}/crds")  # applied, but not rendered
            yield from set(self._charts[id(tree)].get(build.folder, ())) - set(self._below.get(crds, ()))
            yield from build.values
        elif build.by_plugin:
            yield from below(build.folder, self._paths)
            yield from build.files
        else:
            own = self._commits.among(build.files)
            # Of a plain folder, only manifests are applied. Any other file there has another purpose.
            yield from (
                path for path in own if build.folders or path in tree.sources.problems or has_only_objects(tree, path)
            )
        for path in (*_unfollowed(tree, build), *(of_charts(tree, build) if build.partial else ())):
            yield from self._below.get(path, ())

    def _values_of_remote_charts(self, by: Object) -> Iterator[str]:
        for source in by.root.items("spec", "sources"):
            for entry in (each for each in source.items("helm", "valueFiles") if each.text().startswith("$")):
                pattern = os.path.normpath(entry.text().partition("/")[2])
                yield from (path for path, name in self._commits.changed.items() if fnmatchcase(name, pattern))


def has_only_objects(tree: Tree, path: str) -> bool:
    return all(map(objects_in, tree.sources.documents(path) or ())) and path not in tree.sources.problems


def _unfollowed(tree: Tree, build: Build) -> Iterator[str]:
    for folder in build.folders:
        content = tree.sources.kustomization(folder) or Node({}, Place(folder, 1))
        for key in content.entries().keys() & _NAMING_FILES:
            entries = (each.at("path") or each for each in content.items(key))
            yield from (os.path.normpath(f"{folder}/{each.text()}") for each in entries if each.text())


def _follow_upstream(commits: Range, found: list[Reader]) -> None:
    """Give each reader whose manifest or variables have changed the files that may be the cause."""
    waiting = {each: places for each in found if (places := _changed_inputs(each))}
    if not waiting:
        return
    owners = grouped(
        (item.root.place, reader)
        for reader in found
        for _, applier in reader.sides
        for item in applier.objects
        if item.kind == "ConfigMap" or (item.group, item.kind) in APPLIERS
    )
    is_growing = True
    while is_growing:  # an applier's parent may have changed through its own parent
        is_growing = False
        for reader, places in waiting.items():
            files = set(commits.among(place.path for place in places))
            for owner in (each for place in places for each in owners.get(place, ())):
                files |= (owner.files - owner.resources) | owner.upstream
            is_growing |= files != reader.upstream
            reader.upstream = frozenset(files)


def _changed_inputs(reader: Reader) -> set[Place]:
    found = {applier.by.root.place for _, applier in reader.sides if applier.by and reader.is_edited}
    now, was = (
        [item for build in each.builds for _, item in build.supplied if item] if each else []
        for each in (reader.now, reader.was)
    )
    if len(now) != len(was) or not all(map(_are_same, now, was)):
        found |= {item.root.place for item in (*now, *was)}
    return found


def _are_same(one: Object | None, other: Object | None) -> bool:
    return one is not None and other is not None and is_same(one.root, other.root)
