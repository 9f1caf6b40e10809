"""The model of a GitOps repository: its files, the objects built from them, and what applies those objects.

`workflows.gitops.loading` builds a `Tree`, which offers three views of the objects. Suppose that a base folder defines
one MachineDeployment, and two overlays patch it:

- `raw_objects` has it as written in the base.
- `applied_objects` has each overlay's patched result, paired with that overlay's applier.
- `checked_objects` has those of the applied objects that the rules are to report on now.

An *applier* is an Argo CD Application, a Flux object or a folder. It is *deployed* unless it seems to be unused, like a
sample. The rules check the deployed appliers and the others in separate passes, each on a copy from
`with_checked_appliers`. That way, a template in an unused folder cannot satisfy a reference from a deployed pool.
"""

import json
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain
from operator import attrgetter

from guards.judge.findings import RuleFinding
from guards.shared.groups import group_pairs
from guards.shared.located import YamlNode
from workflows.gitops.appliers.argo_cds import ArgoCdInstances
from workflows.gitops.appliers.model import Applier, ExternalSource
from workflows.gitops.charts import Charts
from workflows.gitops.edits.effect import EditConsequence, Effect, predict_consequences
from workflows.gitops.edits.values import FieldPath
from workflows.gitops.objects import Object, objects_in
from workflows.gitops.repository.config_files import ClusterEntry, find_cluster_entries
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import FilteredFiles

BUILD_OPTIONS_KEY = "kustomize.buildOptions"
CLUSTERCTL_VARIABLE = "${"
"""The text that marks an object's name as part of a `clusterctl generate` template, which is never applied as it is."""

APPLIER_KIND_PATTERN = re.compile(r"kind\W+(Application|ApplicationSet|Kustomization|HelmRelease)\b")
"""Matches text such as `kind: Application`, to detect Argo CD or Flux objects in templates that are not rendered."""

AppliedObject = tuple[Applier, Object]
_ObjectIndex = dict[str, list[AppliedObject]]
name_of: Callable[[Object], str] = attrgetter("name")


@dataclass(frozen=True)
class ObjectChange:
    """An object that exists before and after a change."""

    after: AppliedObject
    before: AppliedObject

    def __iter__(self) -> Iterator[AppliedObject]:
        return iter((self.after, self.before))

    @cached_property
    def consequences(self) -> list[EditConsequence]:
        """Return what the change does to the machines, if the object is a pool."""
        _, new = self.after
        _, old = self.before
        return predict_consequences(new, old) if new.is_pool else []

    def field_paths_with_effect(self, *effects: Effect) -> list[FieldPath]:
        return [consequence.field_path for consequence in self.consequences if consequence.effect in effects]


@dataclass
class Tree:
    """A repository at one commit or in the working directory, with all that it applies. Every rule reads one."""

    folder: str  # the folder being verified
    paths: list[str]  # the files that may contain manifests
    documents: list[YamlNode]  # all YAML documents as written, including patches and Helm values
    document_cache: DocumentCache
    kustomize_folders: set[str]  # folders with a kustomization
    charts: Charts
    chart_template_paths: set[str]  # not valid YAML until they are rendered
    appliers: list[Applier] = field(default_factory=list)
    """Every Application, Flux object and folder that applies objects, deployed or not."""
    external_sources: list[ExternalSource] = field(default_factory=list)
    """What the appliers refer to, but `verify` cannot read, such as remote charts."""
    has_known_url: bool = False  # whether a git remote shows which of the appliers' sources are this repository
    checked_appliers: list[Applier] = field(default_factory=list)
    """The appliers whose objects the rules check in this pass.

    The repository's other objects are not checked, but references to them can still be resolved.
    """
    is_checking_deployed: bool = True  # whether `checked_appliers` are the deployed appliers, or all the others
    is_trackable: Callable[[str], bool] = lambda path: True  # false if git ignores the path
    stores_plaintext: Callable[[str], bool] = lambda path: True
    """Whether a file is, or may be, committed to git without git-level encryption."""
    skipped_check_findings: list[RuleFinding] = field(default_factory=list)
    """What the rules could not check for lack of an input. The copies of a tree share the list."""
    talosctl_cache: dict[object, object] = field(default_factory=dict, repr=False)
    """The cached results of talosctl, keyed by its whole input. Several trees may share the cache."""
    comparison_cache: list[tuple[Tree, list[ObjectChange]]] = field(default_factory=list, init=False, repr=False)
    """A cache of the earlier trees that this one was compared with, each with the objects that exist in both."""
    _indexes: dict[tuple[Callable[[Object], str], bool], _ObjectIndex] = field(default_factory=dict)
    """The cached results of `_index_objects`, by its arguments."""

    @cached_property
    def paths_by_folder(self) -> dict[str, list[str]]:
        """The manifests and chart templates in each folder, at any depth."""
        paths = chain(self.chart_template_paths, self.paths)
        return group_pairs((folder, path) for path in paths for folder in {".", *folders_above(path, ".")})

    @cached_property
    def raw_objects(self) -> list[Object]:
        """Return all objects as written in their files, before any build."""
        return list(chain.from_iterable(map(objects_in, self.documents)))

    @cached_property
    def cluster_entries(self) -> dict[str, list[ClusterEntry]]:
        """Return the clusters of the config files, by name."""
        return group_pairs((entry.name, entry) for entry in find_cluster_entries(self.documents))

    @cached_property
    def applied_objects(self) -> list[AppliedObject]:
        """Return every object as it would be applied, once for each of its appliers."""
        return _list_applied_objects(self.appliers)

    @cached_property
    def checked_objects(self) -> list[AppliedObject]:
        return _list_applied_objects(self.checked_appliers)

    @property
    def readable_objects(self) -> list[AppliedObject]:
        """Return the checked objects whose spec a rule may read: all but those of an unknown API version."""
        return [(applier, item) for applier, item in self.checked_objects if not item.unknown_version_reason]

    def resolve_reference(self, applier: Applier, name: str, is_match: Callable[[Object], bool]) -> list[AppliedObject]:
        """Return the objects that a reference to `name` may point to. The filter `is_match` limits the candidates.

        The closest matches win: first those of `applier`, then those deployed to the same cluster, then all others.
        """
        same_name = self.index_visible_objects(applier, name_of).get(name, [])
        candidates = [(other_applier, resource) for other_applier, resource in same_name if is_match(resource)]
        return closest_candidates(applier, candidates) or candidates

    def index_visible_objects(self, applier: Applier, key: Callable[[Object], str]) -> _ObjectIndex:
        """Return the objects that the applier's manifests can refer to, grouped by `key(object)`.

        Deployed manifests can refer only to objects that are deployed too. The result is cached, because there may be a
        thousand clusters.
        """
        return self._index_objects(key, only_deployed=applier.is_deployed)

    def find_by_name(self, name: str) -> list[AppliedObject]:
        """Return the objects with this name, whether or not the tree shows what deploys them."""
        return self._index_objects(name_of, only_deployed=False).get(name, [])

    def _index_objects(self, key: Callable[[Object], str], only_deployed: bool) -> _ObjectIndex:
        index_key = key, only_deployed
        if index_key not in self._indexes:
            index: _ObjectIndex = {}
            for applier, resource in self.applied_objects:
                if applier.is_deployed or not only_deployed:
                    index.setdefault(key(resource), []).append((applier, resource))
            self._indexes[index_key] = index
        return self._indexes[index_key]

    def may_substitute_variables(self, resource: Object) -> bool:
        """Return whether one of the object's appliers may replace a variable in it."""
        same_name = self._index_objects(name_of, only_deployed=self.is_checking_deployed).get(resource.name, [])
        appliers = [applier for applier, other in same_name if other is resource]
        if not appliers:  # nothing shows how it is applied
            return True
        return any(applier.may_substitute_variables(resource) for applier in appliers)

    @cached_property
    def argo_cd_instances(self) -> ArgoCdInstances:
        return ArgoCdInstances(self.appliers, self.documents, self.raw_objects)

    @cached_property
    def used_files(self) -> set[str]:
        """Return the files that any applier reads."""
        return set(chain.from_iterable(applier.file_paths for applier in self.appliers))

    @property
    def excluded_paths(self) -> set[str]:
        """Return the files that the user has excluded."""
        files = self.document_cache.file_reader
        return files.excluded_paths if isinstance(files, FilteredFiles) else set()

    @cached_property
    def used_real_paths(self) -> set[str]:
        return {os.path.realpath(path) for path in self.used_files}

    def with_checked_appliers(self, *, reached: bool) -> Tree:
        """Return a copy in which the rules check the deployed appliers if `reached`, and otherwise all the others."""
        appliers = [applier for applier in self.appliers if applier.is_deployed is reached]
        return replace(self, checked_appliers=appliers, is_checking_deployed=reached)

    def is_under_kustomization(self, path: str) -> bool:
        """Return whether the file's folder or one of its parents has a kustomization.

        Such a file is applied only if a kustomization lists it.
        """
        return any(folder in self.kustomize_folders for folder in folders_above(path, self.folder))


def closest_candidates(applier: Applier, candidates: list[AppliedObject]) -> list[AppliedObject]:
    """Return the candidates that `applier` applies itself, or else those that are applied to the same cluster."""
    of_same_applier = [(other_applier, resource) for other_applier, resource in candidates if other_applier is applier]
    if of_same_applier:
        return of_same_applier
    return [
        (other_applier, resource)
        for other_applier, resource in candidates
        if other_applier.destination_cluster_id == applier.destination_cluster_id
    ]


def may_have_unread_appliers(tree: Tree) -> bool:
    """Return whether `verify` may be missing some Applications, Kustomizations or HelmReleases.

    Helm charts that were not rendered, and the Flux operator's ResourceSets, can create them.
    """
    for resource in tree.raw_objects:
        if resource.kind == "ResourceSet" and APPLIER_KIND_PATTERN.search(json.dumps(resource.plain_data)):
            return True

    if tree.charts.can_render:
        return False
    for path in tree.chart_template_paths:
        if APPLIER_KIND_PATTERN.search(tree.document_cache.read_text(path) or ""):
            return True
    return False


def _list_applied_objects(appliers: list[Applier]) -> list[AppliedObject]:
    applied = []
    for applier in appliers:
        applied += [(applier, resource) for resource in applier.objects]
    return applied


def folders_above(path: str, top: str) -> Iterator[str]:
    """Yield the file's folder and its parents, up to `top`."""
    folder = os.path.dirname(path) or "."
    while True:
        yield folder
        if folder in (top, ".", "/"):
            return
        folder = os.path.dirname(folder) or "."


def is_component(document_cache: DocumentCache, folder: str) -> bool:
    """Return whether the folder is a kustomize Component, which is only built as part of another kustomization."""
    kustomization = document_cache.read_kustomization(folder)
    return kustomization is not None and kustomization.text("kind") == "Component"
