"""The state that `verify` shares while it renders Argo CD Applications and Flux Kustomizations.

`loading` creates one `RenderContext` for a tree, and passes it to the code that renders each applier. That code
works offline, so the context answers from the checkout what Argo CD or Flux would look up in a cluster or in git.

Take a Flux Kustomization with the path `./clusters/lab` and a reference to a GitRepository, its *source*. `source_urls`
has the URL of that source, and `is_this_repository` tells whether it means this checkout. `pinned_source_keys` tells
whether Flux may see another revision. `list_manifest_paths` lists the folder's files, and `find_values_source` finds
the ConfigMaps with their variables. What cannot be read here is collected in `external_sources`, which the tree keeps.
"""

import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import PurePath
from typing import NamedTuple

from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.appliers.model import ExternalSource
from workflows.gitops.appliers.places import RepoPaths, normalize_repo_url
from workflows.gitops.charts import Charts
from workflows.gitops.findings import make_error
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.objects import ANY_NAMESPACE, FLUX_SOURCE_GROUP, Object
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import JSONNET_SUFFIX, path_prefixes

DEFAULT_REVISIONS = ("", "HEAD", "main", "master")
"""The git revisions of a source that are assumed to mean the checkout being verified, now or once it is merged."""
FLUX_BOOTSTRAP_SOURCE = "flux-system"  # the name of the source that `flux bootstrap` creates for this repository


class _NameIndex(NamedTuple):
    objects: list[Object]  # kept so that Python does not reuse the list's `id()`, by which the index is cached
    by_kind_and_name: dict[tuple[str, str], list[Object]]


@dataclass
class RenderContext:
    """What the readers of Argo CD and Flux objects know about the repository, and what they could not read."""

    document_cache: DocumentCache
    manifest_paths: list[str]  # the files that may contain manifests, except those of Helm charts
    file_paths: list[str]  # all YAML, JSON and Jsonnet files
    repo_paths: RepoPaths
    kustomize_builder: KustomizeBuilder
    flux_builder: KustomizeBuilder  # for Flux, which allows references to files anywhere in the repository
    charts: Charts
    all_objects: list[Object]  # searched for sources, and for ConfigMaps and Secrets that supply values
    folder: str  # the folder being verified
    external_sources: list[ExternalSource] = field(default_factory=list)
    """The sources that could not be read because they are outside this repository, such as remote charts."""
    directory_builds: dict[tuple[str, bool, str, str], Build] = field(default_factory=dict)
    """Cached builds of Argo CD directory sources, by (folder, recurse, include, exclude)."""
    may_apply_any_folder: bool = False
    """True if the source path of an ApplicationSet starts with a template value that cannot be resolved offline."""
    _name_indexes_by_list_id: dict[int, _NameIndex] = field(default_factory=dict)
    """Many Flux objects search the same list, so its index is cached. A list is not hashable, hence its `id()`."""

    def find_values_source(self, entry: YamlNode, owner: Object, siblings: list[Object]) -> Object | None:
        """Return the ConfigMap or Secret that `entry` names, or None.

        `entry` is an item of a list such as `valuesFrom` in the Flux object `owner`. Several clusters may each have an
        object with that name. Prefer the `siblings`, which are applied together with `owner`, and then the object whose
        file is nearest to that of `owner`.
        """
        same_name = self._find_by_name(siblings, entry) or self._find_by_name(self.all_objects, entry)
        candidates = [resource for resource in same_name if resource.namespace in (ANY_NAMESPACE, owner.namespace)]
        return max(candidates, key=lambda resource: _proximity(resource.file_path, owner.file_path), default=None)

    def _find_by_name(self, objects: list[Object], entry: YamlNode) -> list[Object]:
        """Return the objects with the `kind` and `name` of the entry. Each list is indexed on its first use."""
        if id(objects) not in self._name_indexes_by_list_id:
            groups = group_pairs(((resource.kind, resource.name), resource) for resource in objects)
            self._name_indexes_by_list_id[id(objects)] = _NameIndex(objects, groups)
        index = self._name_indexes_by_list_id[id(objects)]
        return index.by_kind_and_name.get((entry.text("kind"), entry.text("name")), [])

    def _flux_sources(self) -> list[Object]:
        return [resource for resource in self.all_objects if resource.group == FLUX_SOURCE_GROUP]

    @cached_property
    def source_urls(self) -> dict[tuple[str, str], str]:
        """Return the URL of each Flux source, by (kind, name)."""
        return {(resource.kind, resource.name): resource.root.text("spec", "url") for resource in self._flux_sources()}

    @cached_property
    def pinned_source_keys(self) -> set[tuple[str, str]]:
        """Return the (kind, name) of each Flux source whose content may differ from this checkout."""
        return {(source.kind, source.name) for source in self._flux_sources() if _may_differ_from_checkout(source)}

    @cached_property
    def ignore_patterns(self) -> dict[tuple[str, str], str]:
        """Return each Flux source's `spec.ignore` by (kind, name), unless it differs between clusters."""
        # `all_objects` lists a source as kustomize has patched it, and later again as it is written. The first counts.
        sources: dict[SourceLocation, Object] = {}
        for resource in self._flux_sources():
            sources.setdefault(resource.root.place, resource)

        patterns_by_source: dict[tuple[str, str], set[str]] = {}
        for source in sources.values():
            patterns_by_source.setdefault((source.kind, source.name), set()).add(source.root.text("spec", "ignore"))
        return {key: patterns.pop() for key, patterns in patterns_by_source.items() if len(patterns) == 1}

    @cached_property
    def _referenced_urls(self) -> set[str]:
        """The normalized URLs of all repositories that Argo CD or Flux manifests use as a source."""
        urls = list(self.source_urls.values())
        for resource in self.all_objects:
            urls += repo_urls(resource)
        return {normalize_repo_url(url) for url in urls if url}

    @property
    def remote_urls(self) -> set[str]:
        """Return those git remotes of this checkout that one of its Argo CD or Flux manifests uses as a source."""
        return self.repo_paths.remote_urls & self._referenced_urls

    def is_this_repository(self, url: str) -> bool:
        """Return whether a source URL may refer to the repository being verified.

        If the repository's git remotes are unknown, return True for any URL. The caller then checks whether the
        source's path exists.
        """
        is_url_unknown = not url or "{{" in url  # an ApplicationSet's unresolved placeholder
        if is_url_unknown or not self.remote_urls:
            return True
        return normalize_repo_url(url) in self.remote_urls

    def report_missing_path(self, owner: Object, path_node: YamlNode, url: str) -> Build | None:
        """Return a failed Build if an Argo CD or Flux object refers to a path that is missing from this repository.

        `path_node` is the YAML node that holds the path. `url` is the object's source repository. Return None if
        the path exists, has an unresolved `{{ }}` placeholder, or belongs to another repository.
        """
        path = str(path_node.value)
        if normalize_repo_url(url) not in self.remote_urls or "{{" in path:
            return None
        if not self.repo_paths.is_missing(path, self.document_cache.file_reader.exists):
            return None

        text = f"{path_node.value} is not in this repository, must be: nothing is applied from there"
        return Build(os.path.normpath(path), findings=[make_error("build", owner, path_node.place, text)])

    def read_values_files(
        self, owner: Object, files: list[tuple[YamlNode, str | None]], next_command: str, *, optional: bool
    ) -> list[str]:
        """Return the text of each Helm values file.

        Each item of `files` is the YAML entry that names a file, and the file's path. A missing file is recorded in
        `self.external_sources`, with `next_command` as the suggestion. With `optional`, a file of this repository may
        be missing.
        """
        texts = []
        for entry, path in files:
            text = self.document_cache.read_text(path) if path else None
            may_be_missing = optional and bool(path)
            if text is not None:
                texts.append(text)
            elif not may_be_missing:
                self.external_sources.append(
                    ExternalSource(owner, f"values of {entry.value}", entry, next_command, is_helm_values=True)
                )
        return texts

    def existing_components(self, components: YamlNode, folder: str) -> YamlNode:
        """Return `components` without the folders that have no kustomization, as `ignoreMissingComponents` does."""
        existing = []
        for entry in components.items():
            if self.has_kustomization(os.path.normpath(f"{folder}/{entry.value}")):
                existing.append(entry)
        return YamlNode(existing, components.place)

    def has_kustomization(self, folder: str) -> bool:
        return self.document_cache.read_kustomization(folder) is not None

    def list_manifest_paths(self, folder: str) -> list[str]:
        """Return the manifests below a folder, including hidden folders, which Argo CD and Flux both read."""
        return self.document_cache.select_manifest_paths(self._paths_by_folder.get(folder, []))

    @cached_property
    def _paths_by_folder(self) -> dict[str, list[str]]:
        by_folder: dict[str, list[str]] = {}
        for path in (*self.manifest_paths, *self._hidden_paths):
            for folder in (".", *path_prefixes(path)[:-1]):
                by_folder.setdefault(folder, []).append(path)
        return by_folder

    @cached_property
    def _hidden_paths(self) -> list[str]:
        return list(self.document_cache.file_reader.list_hidden_files(self.folder))

    @cached_property
    def jsonnet_files(self) -> list[str]:
        return [path for path in (*self.file_paths, *self._hidden_paths) if path.endswith(JSONNET_SUFFIX)]


def _may_differ_from_checkout(source: Object) -> bool:
    """Return whether a Flux source's content may differ from the checkout being verified.

    It may if the source pins a revision, follows a non-default branch or includes other repositories.
    """
    is_pinned = any(source.root.at("spec", "ref", key) for key in ("tag", "semver", "commit", "name"))
    # The bootstrap source stands for this repository, whatever its branch is called.
    follows_other_branch = (
        source.name != FLUX_BOOTSTRAP_SOURCE and source.root.text("spec", "ref", "branch") not in DEFAULT_REVISIONS
    )
    return is_pinned or follows_other_branch or bool(source.root.items("spec", "include"))


def _proximity(path: str, other: str) -> tuple[int, int]:
    """Return a sort key that is larger the closer file `path` is to file `other`.

    The number of shared parent folders counts first. On a tie, a less deeply nested `path` is closer.
    """
    parents = set(PurePath(path).parents)
    return len(parents.intersection(PurePath(other).parents)), -len(parents)


def repo_urls(resource: Object) -> Iterator[str]:
    """Yield the repository URLs of an Application or of an ApplicationSet's template."""
    for spec_path in (("spec",), ("spec", "template", "spec")):
        yield resource.root.text(*spec_path, "source", "repoURL")
        for source in resource.root.items(*spec_path, "sources"):
            yield source.text("repoURL")
