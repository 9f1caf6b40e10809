"""Decide which of a repository's build and parse problems matter to the plan of a git range.

A broken kustomization of some application must not fail the plan of a cluster upgrade, but a broken kustomization of
the cluster must. An applier (an Application, a Flux object or a folder) is relevant if it applies Cluster API objects,
hosts or the gate. So are its suppliers: the appliers that it depends on, or that apply its manifest or its inputs.
"""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from guards.kube.access import CLUSTER, SIDERO_GROUP
from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.kinds import Role, role_of
from workflows.plan.caused import fingerprint
from workflows.plan.rolling import Candidate
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding
from workflows.verify.inputs import find_referenced_objects, is_incomplete, read_applier_inputs
from workflows.verify.judge import check_build_errors
from workflows.verify.objects import Object
from workflows.verify.rules.appliers import TOOL_NAME
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import list_secret_names
from workflows.verify.tree import APPLIER_KIND_PATTERN, Tree, folders_above

_ADD_ON_GROUPS = ("addons.", "operator.", "clusterctl.")
"""The API groups of Cluster API that install software and define no machine."""
_CLUSTER_API_MANIFEST = re.compile(rf"apiVersion\W+(?!{'|'.join(_ADD_ON_GROUPS)})[\w.]*{re.escape(CLUSTER.group)}")
"""Matches a line such as `apiVersion: cluster.x-k8s.io/v1beta2`, for any Cluster API group but the add-ons."""
_HOST_GROUPS = (SIDERO_GROUP, "metal3.io", "tinkerbell.org")
"""The API groups of the hosts on which machines run."""


@dataclass(frozen=True, slots=True)
class RelevantAppliers:
    """The labels of the appliers that can affect a Cluster API object, before or after the commits."""

    direct_labels: set[str]
    """The appliers that apply a Cluster API object or a part of the gate."""
    all_labels: set[str]
    """Those appliers, the appliers of hosts and of machines' Secrets, and the suppliers of all of them."""


def find_relevant_appliers(after: Tree, before: Tree, unlisted_files: Collection[str]) -> RelevantAppliers:
    """Find the appliers that can affect machines.

    `unlisted_files` are changed manifests that nothing applies. A broken kustomization above them may be the reason.
    """
    secret_files = _secret_files(after)
    unlisted_secret_files = secret_files - after.used_files
    parent_folders: set[str] = set()
    for path in (*unlisted_files, *unlisted_secret_files):
        parent_folders.update(folders_above(path, after.folder))

    direct = set()
    indirect = set()
    for tree in (after, before):
        for applier in tree.checked_appliers:
            if _may_apply_relevant_objects(tree, applier):
                direct.add(applier.label)
            elif any(_is_host(resource) for resource in applier.objects):
                indirect.add(applier.label)

    # These apply a Secret of a machine, or could if their kustomization listed every file below it.
    for applier in after.checked_appliers:
        applies_secret = bool(applier.files & secret_files)
        is_above_unlisted_file = any(build.folders & parent_folders for build in applier.builds)
        if applies_secret or is_above_unlisted_file:
            indirect.add(applier.label)

    labels = direct | indirect
    all_labels = _with_suppliers(after, labels) | _with_suppliers(before, labels)
    return RelevantAppliers(direct_labels=direct, all_labels=all_labels)


def _secret_files(tree: Tree) -> set[str]:
    """Return the files of the Secrets that a relevant object names."""
    names: set[str] = set()
    for _, resource in tree.checked_objects:
        if _is_relevant(resource):
            names.update(list_secret_names(resource))
    return {resource.path for resource in tree.raw_objects if resource.kind == "Secret" and resource.name in names}


def _may_apply_relevant_objects(tree: Tree, applier: Applier) -> bool:
    """Return whether the applier has a relevant object, or an unrendered or broken file that seems to have one."""
    unparsed = tree.sources.problems.keys() & applier.files
    if is_incomplete(applier):
        _, texts = read_applier_inputs(tree, applier)
        if any(_CLUSTER_API_MANIFEST.search(text or "") for text in texts.values()):
            return True
    if any(_is_relevant(resource) for resource in applier.objects):
        return True
    return any(_may_be_relevant(tree, path) for path in unparsed)


def _is_relevant(resource: Object) -> bool:
    """Return whether the object belongs to Cluster API (except for its add-ons) or to this tool."""
    is_cluster_api = resource.group.endswith(CLUSTER.group) and not resource.group.startswith(_ADD_ON_GROUPS)
    return is_cluster_api or TOOL_NAME in resource.name


def _is_host(resource: Object) -> bool:
    return resource.group.endswith(_HOST_GROUPS)


def _may_be_relevant(tree: Tree, path: str) -> bool:
    """Return whether a file that does not parse may have a Cluster API object. True if it is unreadable."""
    text = tree.sources.text(path)
    if text is None:
        return False
    is_unreadable = not text
    return is_unreadable or bool(_CLUSTER_API_MANIFEST.search(text))


def _with_suppliers(tree: Tree, labels: set[str]) -> set[str]:
    """Return the labels, and those of their direct and indirect suppliers."""
    result = set(labels)
    added = labels
    while added:
        added = set(_suppliers(tree, added)) - result
        result |= added
    return result


def _suppliers(tree: Tree, labels: set[str]) -> Iterator[str]:
    """Yield the appliers on which one of these depends, or that read its manifest or an object that it names."""
    consumers = [applier for applier in tree.checked_appliers if applier.label in labels]
    manifests = [applier.manifest for applier in consumers if applier.manifest]
    files = set()
    dependencies = set()
    for manifest in manifests:
        files.add(manifest.path)
        files.update(resource.path for resource in find_referenced_objects(tree, manifest))
        for dependency in manifest.root.items("spec", "dependsOn"):
            dependencies.add((manifest.kind, dependency.text("name")))

    for applier in tree.checked_appliers:
        is_dependency = False
        if applier.manifest:
            is_dependency = (applier.manifest.kind, applier.manifest.name) in dependencies
        if is_dependency or applier.files & files:
            yield applier.label


def classify_build_problems(
    accounting: Accounting, after: Tree, before: Tree, rolling_appliers: Collection[Applier]
) -> Iterator[Candidate]:
    """Yield each build and parse problem, with whether the range causes or needs it.

    `rolling_appliers` are the appliers of the pools that roll out.
    """
    problems = list(dict.fromkeys(check_build_errors(after)))
    if not problems:
        return

    changes = [change for change in accounting.differences if role_of(change.item) is Role.MACHINE]
    changed_paths = [change.item.path for change in changes if change.after]
    unlisted_files = [path for path in changed_paths if path not in after.used_files]
    relevance = find_relevant_appliers(after, before, unlisted_files)
    appliers = [applier for applier in after.checked_appliers if applier.label in relevance.all_labels]

    machine_change_labels = {applier.label for applier in rolling_appliers}
    machine_change_labels |= {change.applier.label for change in changes}
    machine_change_labels &= relevance.direct_labels

    range_problems = set(_applier_problems(after, before, appliers, machine_change_labels, accounting.changed_appliers))
    range_problems.update(_relevant_parse_problems(after, before, accounting.commits.changed_files))
    supplier_errors: set[VerifyFinding] = set()
    if rolling_appliers or unlisted_files:
        supplier_errors.update(_errors_of_suppliers(after, appliers))

    for problem in problems:
        if problem in range_problems:
            yield Candidate(problem, is_relevant=True)
        elif problem in supplier_errors:  # an old error there neither starts nor stops this rollout
            yield Candidate(replace(problem, level=Severity.WARNING), is_relevant=True)
        else:
            yield Candidate(problem, is_relevant=False)


def _applier_problems(
    after: Tree, before: Tree, appliers: list[Applier], machine_change_labels: set[str], file_change_labels: set[str]
) -> Iterator[VerifyFinding]:
    """Yield the problems of these appliers that concern the range.

    An error counts if it is new, or if the range changes its applier. A warning counts only if the range changes the
    applier's machines. The two sets hold labels of appliers.
    """
    old_problems = {fingerprint(problem) for problem in check_build_errors(before)}
    # A source that could not be read before the range either, such as a remote base, is no news. It is matched by
    # its text, because its applier may have been renamed.
    old_unread_texts = {problem.text for problem in old_problems if problem.rule == "unread"}
    for applier in appliers:
        changes_machines = applier.label in machine_change_labels
        is_changed = changes_machines or applier.label in file_change_labels
        for problem in _problems_of(after, applier):
            if problem.level is Severity.ERROR:
                if is_changed or fingerprint(problem) not in old_problems:
                    yield problem
            elif changes_machines and fingerprint(problem).text not in old_unread_texts:
                yield problem


def _errors_of_suppliers(tree: Tree, appliers: list[Applier]) -> Iterator[VerifyFinding]:
    for applier in appliers:
        if any(has_machines(resource) for resource in applier.objects):
            continue  # an applier with pools of its own is not a mere supplier
        for problem in _problems_of(tree, applier):
            if problem.level is Severity.ERROR:
                yield problem


def _problems_of(tree: Tree, applier: Applier) -> Iterator[VerifyFinding]:
    yield from applier.problems
    is_plain_folder = applier.label.startswith("folder ")
    if not is_plain_folder:  # the files of a plain folder are not known to be applied together
        for path in applier.files:
            yield from tree.sources.problems.get(path, ())


def _relevant_parse_problems(after: Tree, before: Tree, changed: Collection[str]) -> Iterator[VerifyFinding]:
    """Yield the syntax errors of the changed files that may define or patch a relevant object."""
    for path, problems in after.sources.problems.items():
        if path not in changed:
            continue
        # A kustomization or an applier may bring or patch any object.
        text = after.sources.text(path) or ""
        may_affect_any_object = os.path.basename(path) in FILE_NAMES or APPLIER_KIND_PATTERN.search(text)
        if may_affect_any_object or _may_be_relevant(after, path) or _has_relevant_objects(before, path):
            yield from problems


def _has_relevant_objects(tree: Tree, path: str) -> bool:
    return any(_is_relevant(resource) or _is_host(resource) for resource in tree.sources.objects(path))
