"""The state that `verify` shares while it renders Argo CD Applications and Flux Kustomizations."""

import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import PurePath

from workflows.verify.appliers.model import Elsewhere
from workflows.verify.appliers.places import Places, address
from workflows.verify.charts import Charts
from workflows.verify.files import JSONNET, trail_of
from workflows.verify.findings import finding
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.builder import Builder
from workflows.verify.objects import FLUX_SOURCE, Object, grouped
from workflows.verify.sources import Sources
from workflows.yamls.located import Node

MOVING = ("", "HEAD", "main", "master")
"""The git revisions of a source that are assumed to mean the checkout being verified, now or once it is merged."""
OWN = "flux-system"
"""The name of the source that `flux bootstrap` creates for this repository."""


@dataclass
class Context:
    """What the readers of Argo CD and Flux objects know about the repository, and what they could not read."""

    sources: Sources
    paths: list[str]
    """The paths of the files that may contain manifests. Files that belong to a Helm chart are excluded."""
    files: list[str]
    """All YAML, JSON and Jsonnet files."""
    places: Places
    builder: Builder
    flux_builder: Builder
    """The kustomize builder for Flux Kustomizations, which allows references to files anywhere in the repository."""
    charts: Charts
    known: list[Object]
    """All objects in the repository.

    They are searched for Flux and Argo CD sources, and for ConfigMaps and Secrets that supply values.
    """
    folder: str
    """The folder being verified."""
    elsewhere: list[Elsewhere] = field(default_factory=list)
    """The sources that could not be read because they are outside this repository, such as remote charts."""
    folders: dict[tuple[str, ...], Build] = field(default_factory=dict)
    """Cached builds of Argo CD directory sources, by (folder, recurse, include, exclude)."""
    anywhere: bool = False
    """Whether an ApplicationSet could apply any folder in the repository.

    That is so if its source path starts with a template value that cannot be resolved offline.
    """
    _indexes: dict[int, tuple[list[Object], dict[tuple[str, ...], list[Object]]]] = field(default_factory=dict)

    def _find_by_name(self, items: list[Object], entry: Node) -> list[Object]:
        if id(items) not in self._indexes:  # the index keeps the list, so its id is not reused
            self._indexes[id(items)] = items, grouped(((item.kind, item.name), item) for item in items)
        return self._indexes[id(items)][1].get((entry.text("kind"), entry.text("name")), [])

    def referred(self, entry: Node, owner: Object, siblings: list[Object]) -> Object | None:
        """Return the ConfigMap or Secret that `entry` names, or None.

        `entry` is an item of a list such as `valuesFrom` in the Flux object `owner`. Several clusters may each have an
        object with that name. Prefer the `siblings`, which are applied together with `owner`, and then the object whose
        file is nearest to that of `owner`.
        """
        named = self._find_by_name(siblings, entry) or self._find_by_name(self.known, entry)
        candidates = [item for item in named if item.namespace in ("", owner.namespace)]
        return max(candidates, key=lambda item: _nearness(item.path, owner.path), default=None)

    @cached_property
    def repositories(self) -> dict[tuple[str, str], str]:
        """Return the URL of each Flux source, by (kind, name)."""
        sources = (item for item in self.known if item.group == FLUX_SOURCE)
        return {(item.kind, item.name): item.root.text("spec", "url") for item in sources}

    @cached_property
    def pinned(self) -> set[tuple[str, str]]:
        """Return the (kind, name) of each Flux source whose content may differ from this checkout."""
        return {
            (item.kind, item.name)
            for item in self.known
            if item.group == FLUX_SOURCE and _may_differ_from_checkout(item)
        }

    @cached_property
    def ignores(self) -> dict[tuple[str, str], str]:
        """Return each Flux source's `spec.ignore` by (kind, name), unless it differs between clusters."""
        patched = {item.root.place: item for item in reversed(self.known) if item.group == FLUX_SOURCE}
        by_source = grouped(((item.kind, item.name), item.root.text("spec", "ignore")) for item in patched.values())
        return {source: candidates[0] for source, candidates in by_source.items() if len(set(candidates)) == 1}

    @cached_property
    def _addresses(self) -> set[str]:
        urls = list(self.repositories.values())
        for item in self.known:
            urls += _repo_urls(item)
        return {address(url) for url in urls if url}

    @property
    def remotes(self) -> set[str]:
        """Return those git remotes of this checkout that one of its Argo CD or Flux manifests uses as a source."""
        return self.places.remotes & self._addresses

    def is_ours(self, url: str) -> bool:
        """Return whether a source URL may refer to the repository being verified.

        If the repository's git remotes are unknown, return True for any URL. The caller then checks whether the
        source's path exists.
        """
        return not url or "{{" in url or not self.remotes or address(url) in self.remotes

    def gone(self, item: Object, path_node: Node, url: str) -> Build | None:
        """Return a failed Build if an Argo CD or Flux object refers to a path that is missing from this repository.

        `path_node` is the YAML node that holds the path. `url` is the object's source repository. Return None if
        the path exists, or if the source is another repository.
        """
        path = str(path_node.value)
        if address(url) not in self.remotes or "{{" in path or not self.places.lacks(path, self.sources.files.has):
            return None
        text = f"{path_node.value} is not in this repository, must be: nothing is applied from there"
        return Build(os.path.normpath(path), problems=[finding("build", item, path_node.place, text)])

    def values(
        self, owner: Object, files: list[tuple[Node, str | None]], next_command: str, *, optional: bool
    ) -> list[str]:
        """Return the text of each Helm values file.

        Each item of `files` is the YAML entry that names a file, and the file's path. A missing file is recorded in
        `self.elsewhere`, with `next_command` as the suggestion. With `optional`, a file of this repository may be
        missing.
        """
        texts = []
        for entry, path in files:
            if path and (text := self.sources.text(path)) is not None:
                texts.append(text)
            elif not (path and optional):
                self.elsewhere.append(Elsewhere(owner, f"values of {entry.value}", entry, next_command, is_values=True))
        return texts

    def there(self, components: Node, folder: str) -> Node:
        """Return the kustomize `components` list without the folders that have no kustomization file.

        This implements the option `ignoreMissingComponents`.
        """
        existing = []
        for entry in components.items():
            if self.kustomized(os.path.normpath(f"{folder}/{entry.value}")):
                existing.append(entry)
        return Node(existing, components.place)

    def kustomized(self, folder: str) -> bool:
        return self.sources.kustomization(folder) is not None

    def walked(self, folder: str) -> list[str]:
        """Return the manifests below a folder, including hidden folders, which Argo CD and Flux both read."""
        return self.sources.manifests(self._paths_by_folder.get(folder, []))

    @cached_property
    def _paths_by_folder(self) -> dict[str, list[str]]:
        by_folder: dict[str, list[str]] = {}
        for path in (*self.paths, *self._hidden_paths):
            for folder in (".", *trail_of(path)[:-1]):
                by_folder.setdefault(folder, []).append(path)
        return by_folder

    @cached_property
    def _hidden_paths(self) -> list[str]:
        return list(self.sources.files.hidden(self.folder))

    @cached_property
    def jsonnet(self) -> list[str]:
        return [path for path in (*self.files, *self._hidden_paths) if path.endswith(JSONNET)]


def _may_differ_from_checkout(source: Object) -> bool:
    """Return whether a Flux source's content may differ from the checkout being verified.

    It may if the source pins a revision, follows a non-default branch or includes other repositories.
    """
    is_pinned = any(source.root.at("spec", "ref", key) for key in ("tag", "semver", "commit", "name"))
    follows_other_branch = source.name != OWN and source.root.text("spec", "ref", "branch") not in MOVING
    return is_pinned or follows_other_branch or bool(source.root.items("spec", "include"))


def _nearness(path: str, other: str) -> tuple[int, int]:
    """Return a sort key that is larger the closer file `path` is to file `other`.

    The number of shared parent folders counts first. On a tie, a less deeply nested `path` is closer.
    """
    parents = set(PurePath(path).parents)
    return len(parents.intersection(PurePath(other).parents)), -len(parents)


def _repo_urls(item: Object) -> Iterator[str]:
    """Yield the repository URLs of an Application or of an ApplicationSet's template."""
    for spec in (("spec",), ("spec", "template", "spec")):
        yield item.root.text(*spec, "source", "repoURL")
        yield from (source.text("repoURL") for source in item.root.items(*spec, "sources"))
