"""Decide which of a repository's build and parse problems matter to the plan of a git range.

A broken kustomization of some application must not fail the plan of a cluster upgrade, but a broken kustomization of
the cluster must. Each problem of the later tree (`after`) becomes a `CandidateFinding`, by the first case that fits:

1. It concerns the range, so the plan shows it as it is. Examples are a new error in a relevant applier, and a syntax
   error in a changed file that may define a machine.
2. It is an old error in a relevant applier that has no pools. The plan shows it as a warning, if a pool rolls out or a
   changed machine manifest is *unlisted*, which means that nothing applies it.
3. Otherwise the plan only counts it.

An *object* is relevant if it belongs to Cluster API or to this tool. An *applier* is relevant in one of three ways:

1. It applies a relevant object, or has a broken or unrendered file that seems to hold one. It is then *direct*.
2. It applies hosts, or a Secret that a relevant object names.
3. It is a *supplier* of a relevant applier: that applier lists it in `dependsOn`, or gets its own manifest or one of
   its inputs from it.

For example, the Kustomization `cluster` applies a control plane, and substitutes the version from a ConfigMap that
`settings` applies. Then `cluster` is direct, and `settings` is its supplier.

Both ends of the git range, `before` and `after`, are searched, because a build that a commit breaks may no longer show
its objects. Appliers are matched between the two by their *label*: the `display_name`, such as
"Application homelab".
"""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, SIDERO_GROUP
from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.kinds import Role, classify_resource
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.references import list_secret_names
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.inputs import find_referenced_objects, may_have_unread_manifests, read_applier_inputs
from workflows.gitops.notices.caused import fingerprint
from workflows.gitops.notices.rolling import CandidateFinding
from workflows.gitops.objects import Object
from workflows.gitops.rules.appliers import TOOL_NAME
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.rules.rule_sets import check_build_errors
from workflows.gitops.tree import APPLIER_KIND_PATTERN, Tree, folders_above
from workflows.manifests.kustomize import FILE_NAMES

_ADD_ON_GROUPS = ("addons.", "operator.", "clusterctl.")
"""The API groups of Cluster API that install software and define no machine."""
_CLUSTER_API_MANIFEST = re.compile(rf"apiVersion\W+(?!{'|'.join(_ADD_ON_GROUPS)})[\w.]*{re.escape(CLUSTER.group)}")
"""Matches a line such as `apiVersion: cluster.x-k8s.io/v1beta2`, for any Cluster API group but the add-ons."""
_HOST_GROUPS = (SIDERO_GROUP, "metal3.io", "tinkerbell.org")  # the API groups of the hosts on which machines run


@dataclass(frozen=True)
class _RangeImpact:
    """The relevant appliers, and what the range changes in them."""

    appliers: list[Applier]
    names_with_machine_changes: set[str]  # their pools roll out, or their machine manifests are edited
    names_with_file_changes: set[str]  # the display names of the appliers in which the range changes anything
    shows_supplier_errors: bool  # True if a pool rolls out, or if nothing applies a changed machine manifest


def classify_build_problems(
    tracer: ChangeTracer, after: Tree, before: Tree, rolling_appliers: Collection[Applier]
) -> Iterator[CandidateFinding]:
    """Yield each build and parse problem, with whether the range causes or needs it.

    `tracer` holds the objects, files and appliers that the range changes.
    `rolling_appliers` are the appliers of the pools that roll out.
    """
    problems = list(dict.fromkeys(check_build_errors(after)))
    if not problems:
        return

    impact = _find_impact(tracer, after, before, rolling_appliers)
    range_problems = set(_applier_problems(after, before, impact))
    range_problems.update(_relevant_parse_problems(after, before, tracer.git_range.changed_files))
    supplier_errors: set[VerifyFinding] = set()
    if impact.shows_supplier_errors:
        supplier_errors.update(_errors_of_suppliers(after, impact.appliers))

    for problem in problems:
        if problem in range_problems:
            yield CandidateFinding(problem, is_relevant=True)
        elif problem in supplier_errors:  # an old error there neither starts nor stops this rollout
            yield CandidateFinding(problem, is_relevant=True, is_tolerated=True)
        else:
            yield CandidateFinding(problem, is_relevant=False)


def _find_impact(
    tracer: ChangeTracer, after: Tree, before: Tree, rolling_appliers: Collection[Applier]
) -> _RangeImpact:
    names_with_machine_changes = {applier.display_name for applier in rolling_appliers}
    unlisted_files = []
    for change in tracer.differences:
        manifest = change.latest_object
        if classify_resource(manifest) is not Role.MACHINE:
            continue
        names_with_machine_changes.add(change.applier.display_name)
        if change.after and manifest.file_path not in after.used_files:
            unlisted_files.append(manifest.file_path)

    direct_labels, all_labels = find_relevant_appliers(after, before, unlisted_files)
    return _RangeImpact(
        appliers=[applier for applier in after.checked_appliers if applier.display_name in all_labels],
        names_with_machine_changes=names_with_machine_changes & direct_labels,
        names_with_file_changes=tracer.changed_applier_labels,
        shows_supplier_errors=bool(rolling_appliers or unlisted_files),
    )


def _applier_problems(after: Tree, before: Tree, impact: _RangeImpact) -> Iterator[VerifyFinding]:
    """Yield the problems of the relevant appliers that concern the range.

    An error counts if it is new, or if the range changes its applier. A warning counts only if the range changes the
    applier's machines.
    """
    old_fingerprints = {fingerprint(problem) for problem in check_build_errors(before)}
    # A source that could not be read before the range either, such as a remote base, is left out. It is matched by
    # its text, because its applier may have been renamed.
    old_unread_texts = {problem.message for problem in old_fingerprints if problem.rule == "unread"}
    for applier in impact.appliers:
        changes_machines = applier.display_name in impact.names_with_machine_changes
        is_changed = changes_machines or applier.display_name in impact.names_with_file_changes
        for problem in _problems_of(after, applier):
            if problem.severity is Severity.ERROR:
                if is_changed or fingerprint(problem) not in old_fingerprints:
                    yield problem
            elif changes_machines and fingerprint(problem).message not in old_unread_texts:
                yield problem


def _errors_of_suppliers(tree: Tree, appliers: list[Applier]) -> Iterator[VerifyFinding]:
    for applier in appliers:
        if any(has_machines(manifest) for manifest in applier.objects):
            continue  # an applier with pools of its own is not a mere supplier
        for problem in _problems_of(tree, applier):
            if problem.severity is Severity.ERROR:
                yield problem


def _problems_of(tree: Tree, applier: Applier) -> Iterator[VerifyFinding]:
    yield from applier.findings
    if not applier.is_plain_folder:
        for path in applier.file_paths:
            yield from tree.document_cache.findings_by_path.get(path, ())


def _relevant_parse_problems(after: Tree, before: Tree, changed_files: Collection[str]) -> Iterator[VerifyFinding]:
    """Yield the syntax errors of the changed files that may define or patch a relevant object."""
    for path, problems in after.document_cache.findings_by_path.items():
        if path not in changed_files:
            continue
        # A kustomization or an applier may bring or patch any object.
        text = after.document_cache.read_text(path) or ""
        may_affect_any_object = os.path.basename(path) in FILE_NAMES or APPLIER_KIND_PATTERN.search(text)
        if may_affect_any_object or may_be_relevant_file(after, path) or _has_relevant_objects(before, path):
            yield from problems


def _has_relevant_objects(tree: Tree, path: str) -> bool:
    for manifest in tree.document_cache.read_objects(path):
        if is_relevant_object(manifest) or is_host_inventory(manifest):
            return True
    return False


def find_relevant_appliers(after: Tree, before: Tree, unlisted_files: Collection[str]) -> tuple[set[str], set[str]]:
    """Return the labels of the direct appliers, and those of all relevant ones.

    `unlisted_files` are changed manifests that nothing applies. A broken kustomization above them may be the reason.
    """
    direct = set()
    indirect = _secret_and_unlisted_appliers(after, unlisted_files)
    for tree in (after, before):
        for applier in tree.checked_appliers:
            if _may_apply_relevant_objects(tree, applier):
                direct.add(applier.display_name)
            elif any(is_host_inventory(resource) for resource in applier.objects):
                indirect.add(applier.display_name)

    labels = direct | indirect
    return direct, _with_suppliers(after, labels) | _with_suppliers(before, labels)


def _secret_and_unlisted_appliers(after: Tree, unlisted_files: Collection[str]) -> set[str]:
    """Return the labels of the appliers that apply a machine's Secret, or build a folder above an unlisted file."""
    secret_files = _secret_files(after)
    unlisted_secret_files = secret_files - after.used_files
    parent_folders: set[str] = set()
    for path in (*unlisted_files, *unlisted_secret_files):
        parent_folders.update(folders_above(path, after.folder))

    labels = set()
    for applier in after.checked_appliers:
        applies_secret = bool(applier.file_paths & secret_files)
        is_above_unlisted_file = any(build.kustomize_folders & parent_folders for build in applier.builds)
        if applies_secret or is_above_unlisted_file:
            labels.add(applier.display_name)
    return labels


def _secret_files(tree: Tree) -> set[str]:
    """Return the files of the Secrets that a relevant object names."""
    names: set[str] = set()
    for _, resource in tree.checked_objects:
        if is_relevant_object(resource):
            names.update(list_secret_names(resource))
    return {resource.file_path for resource in tree.raw_objects if resource.kind == "Secret" and resource.name in names}


def _may_apply_relevant_objects(tree: Tree, applier: Applier) -> bool:
    """Return whether the applier has a relevant object, or an unrendered or broken file that seems to have one."""
    unparsed_files = tree.document_cache.findings_by_path.keys() & applier.file_paths
    if may_have_unread_manifests(applier):
        _, texts = read_applier_inputs(tree, applier)
        if any(_CLUSTER_API_MANIFEST.search(text or "") for text in texts.values()):
            return True
    if any(is_relevant_object(resource) for resource in applier.objects):
        return True
    return any(may_be_relevant_file(tree, path) for path in unparsed_files)


def is_relevant_object(resource: Object) -> bool:
    """Return whether the object belongs to Cluster API (except for its add-ons) or to this tool."""
    is_cluster_api = resource.group.endswith(CLUSTER.group) and not resource.group.startswith(_ADD_ON_GROUPS)
    return is_cluster_api or TOOL_NAME in resource.name


def is_host_inventory(resource: Object) -> bool:
    return resource.group.endswith(_HOST_GROUPS)


def may_be_relevant_file(tree: Tree, path: str) -> bool:
    """Return whether a file that does not parse may have a Cluster API object. True if it is unreadable."""
    text = tree.document_cache.read_text(path)
    if text is None:  # the file does not exist
        return False
    is_unreadable = not text
    return is_unreadable or bool(_CLUSTER_API_MANIFEST.search(text))


def _with_suppliers(tree: Tree, labels: set[str]) -> set[str]:
    """Return the labels, and those of their direct and indirect suppliers."""
    all_labels = set(labels)
    new_labels = labels
    while new_labels:
        new_labels = set(_suppliers(tree, new_labels)) - all_labels
        all_labels |= new_labels
    return all_labels


def _suppliers(tree: Tree, labels: set[str]) -> Iterator[str]:
    """Yield the labels of the immediate suppliers of these appliers."""
    input_files = set()
    dependencies = set()
    for consumer in tree.checked_appliers:
        manifest = consumer.manifest
        if consumer.display_name not in labels or manifest is None:
            continue
        input_files.add(manifest.file_path)
        input_files.update(resource.file_path for resource in find_referenced_objects(tree, manifest))
        for dependency in manifest.root.items("spec", "dependsOn"):
            dependencies.add((manifest.kind, dependency.text("name")))

    for applier in tree.checked_appliers:
        is_dependency = applier.manifest and (applier.manifest.kind, applier.manifest.name) in dependencies
        if is_dependency or applier.file_paths & input_files:
            yield applier.display_name
