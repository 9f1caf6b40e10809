"""Decide which of a repository's build and parse problems matter to the plan of a git range.

A broken kustomization of some application must not fail the plan of a cluster upgrade, but a broken kustomization of
the cluster must. An applier (an Application, a Flux object or a folder) is relevant if it applies Cluster API objects,
hosts or the gate. So are its suppliers: the appliers that it depends on, or that apply its manifest or its inputs.

Each problem of the later tree (`after`) becomes a `CandidateFinding`, by the first case that fits:

1. It concerns the range, so the plan shows it as it is. Examples are a new error in a relevant applier, and a syntax
   error in a changed file that may define a machine.
2. It is an old error in a relevant applier that has no pools. The plan shows it as a warning, if a pool rolls out or a
   changed machine manifest is *unlisted*, which means that nothing applies it.
3. Otherwise the plan only counts it.
"""

import os
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.accounts import ChangeTracer
from workflows.plan.accounting.kinds import Role, classify_resource
from workflows.plan.caused import fingerprint
from workflows.plan.relevant_appliers import (
    find_relevant_appliers,
    is_host_inventory,
    is_relevant_object,
    may_be_relevant_file,
)
from workflows.plan.rolling import CandidateFinding
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding
from workflows.verify.rule_sets import check_build_errors
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import APPLIER_KIND_PATTERN, Tree


@dataclass(frozen=True)
class _RangeImpact:
    """The relevant appliers, and what the range changes in them."""

    appliers: list[Applier]
    names_with_machine_changes: set[str]
    """The display names of the appliers whose pools roll out, or whose machine manifests are edited."""
    names_with_file_changes: set[str]
    """The display names of the appliers in which the range changes anything."""
    shows_supplier_errors: bool
    """True if a pool rolls out, or if nothing applies a changed machine manifest."""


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
    supplier_errors = set(_errors_of_suppliers(after, impact.appliers)) if impact.shows_supplier_errors else set()

    for problem in problems:
        if problem in range_problems:
            yield CandidateFinding(problem, is_relevant=True)
        elif problem in supplier_errors:  # an old error there neither starts nor stops this rollout
            yield CandidateFinding(replace(problem, severity=Severity.WARNING), is_relevant=True)
        else:
            yield CandidateFinding(problem, is_relevant=False)


def _find_impact(
    tracer: ChangeTracer, after: Tree, before: Tree, rolling_appliers: Collection[Applier]
) -> _RangeImpact:
    changes = [change for change in tracer.differences if classify_resource(change.latest_object) is Role.MACHINE]
    changed_paths = [change.latest_object.file_path for change in changes if change.after]
    unlisted_files = [path for path in changed_paths if path not in after.used_files]
    relevance = find_relevant_appliers(after, before, unlisted_files)

    rolling_names = {applier.display_name for applier in rolling_appliers}
    edited_names = {change.applier.display_name for change in changes}
    return _RangeImpact(
        appliers=[applier for applier in after.checked_appliers if applier.display_name in relevance.all_labels],
        names_with_machine_changes=(rolling_names | edited_names) & relevance.direct_labels,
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
    is_plain_folder = applier.display_name.startswith("folder ")
    if not is_plain_folder:  # the files of a plain folder are not known to be applied together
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
    return any(
        is_relevant_object(manifest) or is_host_inventory(manifest)
        for manifest in tree.document_cache.read_objects(path)
    )
