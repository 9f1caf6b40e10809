"""Lower to warnings the errors about other applications, such as their Secrets and their broken builds.

Most rules read only Cluster API's objects and this tool's. The rules in `_GENERAL_RULES` read every file. An error of
theirs stays unless the tree shows that it concerns no cluster:

- A Secret concerns a cluster if it is in the namespace of a relevant object or applier, or if one of those names it.
- Anything else, and a Secret of unknown namespace, does if one of its appliers is relevant, or if it has none.
- A file that does not parse also does if it may define or patch a relevant object.

`relevance` defines the relevant objects and appliers.
"""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import cached_property

from guards.shared.groups import group_pairs
from workflows.gitops.accounting.fields import walk_leaves
from workflows.gitops.appliers.model import Applier
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.notices import relevance
from workflows.gitops.notices.rolling import CandidateFinding
from workflows.gitops.objects import Object
from workflows.gitops.rules.appliers import TOOL_NAME
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree, folders_above
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP
from workflows.manifests.kustomize import FILE_NAMES

_GENERAL_RULES = ("build", "not-yaml", "plaintext-secret", "secret-build")
_MAY_APPLY_A_CLUSTER = re.compile(
    rf"kind\W+Application|kustomize\.toolkit\.fluxcd\.io|metal3\.io|sidero\.dev|{TOOL_NAME}"
)


def lower_unrelated_errors(
    candidates: list[CandidateFinding], needed: Collection[VerifyFinding], after: Tree, before: Tree
) -> Iterator[CandidateFinding]:
    """Yield the candidates. Those in `needed` are known to concern a cluster."""
    clusters = _ClusterParts(after, before)
    for candidate in candidates:
        finding = candidate.finding
        is_general_error = finding.severity is Severity.ERROR and finding.rule in _GENERAL_RULES
        if is_general_error and finding not in needed and not clusters.may_be_affected_by(finding):
            yield candidate._replace(finding=replace(finding, severity=Severity.WARNING))
        else:
            yield candidate


class _ClusterParts:
    """The objects, Secrets and appliers of a tree on which its clusters depend."""

    def __init__(self, after: Tree, before: Tree) -> None:
        self._tree = after
        self._before = before

    def may_be_affected_by(self, finding: VerifyFinding) -> bool:
        if not self._shows_a_cluster or finding.subject == ARGO_CD_CONFIG_MAP:  # its settings apply to every build
            return True
        appliers = self._find_appliers(finding)
        if finding.object_kind == "Secret":
            if finding.object_name in self._names:
                return True
            if namespaces := self._find_namespaces(finding):
                return not namespaces.isdisjoint(self._namespaces)
            if not all(applier.manifest for applier in appliers):  # a person may apply it to any namespace
                return True

        if finding.rule != "not-yaml":
            return not appliers or any(map(self._is_needed, appliers))
        builds = [applier for applier in appliers if not applier.is_plain_folder]
        return any(map(self._is_needed, builds)) or self._may_define_a_cluster(finding.place.path)

    @cached_property
    def _shows_a_cluster(self) -> bool:
        """Whether a cluster is deployed. If none is, any error may be what hides it."""
        return any(has_machines(item) for _, item in self._tree.checked_objects)

    @cached_property
    def _objects(self) -> list[Object]:
        """Return the relevant objects and the hosts, both as they are applied and as they are written."""
        objects = [*(item for _, item in self._tree.checked_objects), *self._tree.raw_objects]
        return [item for item in objects if relevance.is_relevant_object(item) or relevance.is_host_inventory(item)]

    @cached_property
    def _namespaces(self) -> set[str]:
        own = {id(item) for item in self._objects}
        applied = [(applier, item) for applier, item in self._tree.checked_objects if id(item) in own]
        namespaces = {item.namespace or applier.default_namespace or "default" for applier, item in applied}
        return namespaces | {item.namespace for item in (*self._objects, *self._applier_manifests)}

    @cached_property
    def _applier_manifests(self) -> list[Object]:
        appliers = [each for each in self._tree.appliers if each.display_name in self._applier_labels]
        return [each.manifest for each in appliers if each.manifest]

    @cached_property
    def _names(self) -> set[object]:
        """Return every value of those objects and of their appliers. Each provider has its own fields for a Secret."""
        objects = [*self._objects, *self._applier_manifests]
        return {value for item in objects for _, value in walk_leaves(item.root) if isinstance(value, str)}

    @cached_property
    def _applier_labels(self) -> set[str]:
        unlisted_files = {item.file_path for item in self._objects} - self._tree.used_files
        _, labels = relevance.find_relevant_appliers(self._tree, self._before, unlisted_files)
        return labels

    def _is_needed(self, applier: Applier) -> bool:
        if applier.display_name in self._applier_labels or self._lists_a_relevant_file(applier):
            return True
        if not applier.file_paths:  # its path is missing, so only the earlier commit can show what it applies
            return not any(old.file_paths for old in self._before.appliers if old.identity == applier.identity)
        is_gitops_known = any(each.manifest and has_machines(item) for each, item in self._tree.checked_objects)
        if applier.manifest and not applier.objects and not is_gitops_known:  # it may be the one that has the clusters
            return True
        written = [item for item in self._tree.raw_objects if item.file_path in applier.file_paths]
        return any(
            item.name in self._names or (item.namespace or applier.default_namespace or None) in self._namespaces
            for item in (*applier.objects, *written)
            if item.kind == "Secret"
        )

    def _lists_a_relevant_file(self, applier: Applier) -> bool:
        """Return whether one of its kustomizations names such a file, which a failed build may not have loaded."""
        listed = set()
        for folder in applier.kustomize_folders:
            kustomization = self._tree.document_cache.read_kustomization(folder)
            for _, value in walk_leaves(kustomization) if kustomization else ():
                listed.add(os.path.normpath(f"{folder}/{value}"))
        return any(item.file_path in listed or os.path.dirname(item.file_path) in listed for item in self._objects)

    def _find_namespaces(self, finding: VerifyFinding) -> set[str]:
        """Return the namespaces to which the finding's Secret is applied. Empty if one of them is unknown."""
        namespaces = {
            item.namespace or applier.default_namespace
            for applier, item in self._tree.find_by_name(finding.object_name)
            if item.kind == "Secret" and item.file_path == finding.place.path
        }
        written, _, _ = finding.subject.removeprefix("Secret ").rpartition("/")
        namespaces = namespaces or {written}
        return set() if "" in namespaces else namespaces

    def _find_appliers(self, finding: VerifyFinding) -> list[Applier]:
        """Return the appliers that the finding is about, or else those of its file or of the nearest folder above."""
        path = finding.place.path
        appliers = self._tree.appliers
        if named := [each for each in appliers if finding in each.findings or str(each.manifest) == finding.subject]:
            return named
        if reading := [each for each in appliers if path in each.file_paths]:
            return reading
        by_folder = group_pairs((build.folder, each) for each in appliers for build in each.builds)
        return next(filter(None, map(by_folder.get, folders_above(path, self._tree.folder))), [])

    def _may_define_a_cluster(self, path: str) -> bool:
        """Return whether a file that does not parse may have a relevant object, or bring or patch one."""
        tree = self._tree
        if relevance.may_be_relevant_file(tree, path):
            return True
        if _MAY_APPLY_A_CLUSTER.search(tree.document_cache.read_text(path) or ""):
            return True
        folder = os.path.dirname(path) or "."
        if os.path.basename(path) in FILE_NAMES:
            return any(folder in folders_above(item.file_path, tree.folder) for item in self._objects)
        return any(folder == (os.path.dirname(item.file_path) or ".") for item in self._objects)
