"""Judge the working directory of a GitOps repository and its changes since a commit, for `verify`.

The findings come from `judgement`. This module chooses the commit, keeps the findings for the files that the user
named, and counts what was checked. If the commit is missing, the report says so, and still has the other findings.
The `verify` command imports only the names in `__all__`.
"""

import os
from contextlib import suppress
from dataclasses import dataclass

from guards.judge.findings import summarize_unchecked
from workflows.gitops.findings import RULES, Severity, VerifyFinding
from workflows.gitops.git_range import LoadOptions, compare_with_base, load_tip, unchanged_range
from workflows.gitops.judgement import judge_commit
from workflows.gitops.repository.commits import Commit
from workflows.gitops.repository.default_base import find_default_base
from workflows.gitops.repository.git import CommitUnavailable, Repository
from workflows.gitops.repository.settings import SETTINGS_FILE, BadSettings
from workflows.gitops.rules import exported
from workflows.gitops.tree import Tree

__all__ = [
    "RULES",
    "SETTINGS_FILE",
    "BadSettings",
    "Severity",
    "VerifyFinding",
    "VerifyOptions",
    "VerifyReport",
    "verify_folder",
]


@dataclass(frozen=True, slots=True)
class VerifyReport:
    """The result of verify: errors and then warnings, by file and line, and counts of what was checked."""

    findings: tuple[VerifyFinding, ...]
    file_count: int
    checked_object_count: int  # without those that the repository never deploys
    comparison_error: str = ""  # why the changes since the `--since` commit were not verified; empty if they were
    fetch_command: str = ""  # the git command that fetches the `--since` commit, if the clone lacks it
    is_unchanged: bool = False  # the working tree equals the `--since` commit, so there was no change to verify
    undeployed_object_count: int = 0  # of a checked kind, but deployed by nothing in the repository
    excluded_file_count: int = 0  # the YAML files that the user excluded
    omitted_finding_count: int = 0  # those outside the files named on the command line
    unverified_paths: tuple[str, ...] = ()
    """The files named on the command line that are not YAML files which the repository uses."""

    skipped_check_messages: tuple[str, ...] = ()
    """A line for each rule that lacked an input, such as the network or talosctl."""
    base_revision: str = ""  # the `--since` commit, or the default for it; empty if none was found

    def count_findings(self, level: Severity) -> int:
        return sum(1 for finding in self.findings if finding.severity is level)


@dataclass(frozen=True, slots=True)
class VerifyOptions:
    base_revision: str | None = "HEAD"  # the commit to compare with; None lets `find_default_base` choose it
    exclude_patterns: tuple[str, ...] = ()
    selected_paths: frozenset[str] = frozenset()  # if empty, all files are reported on
    helm_path: str | None = None  # None if charts are not to be rendered


def verify_folder(folder: str, options: VerifyOptions | None = None) -> VerifyReport:
    """Run all `verify` rules on the GitOps repository in `folder`, and return the report.

    Raises BadSettings for an invalid settings file, and YamlLimitExceeded if the repository exceeds a resource limit.
    """
    options = options or VerifyOptions()
    repository: Repository | None = None
    with suppress(CommitUnavailable):
        repository = Repository(folder)

    try:
        return _verify(repository, folder, options)
    finally:
        if repository:
            repository.close()


def _verify(repository: Repository | None, folder: str, options: VerifyOptions) -> VerifyReport:
    load_options = LoadOptions(folder, options.helm_path, options.exclude_patterns)
    tree = load_tip(repository, None, load_options)

    since = options.base_revision or ""
    comparison_error = fetch_command = ""
    try:
        # If `repository` is None, opening it fails again here, and the report then says why.
        repository = repository or Repository(folder)
        if options.base_revision is None:
            since = find_default_base(repository)
        trees = compare_with_base(tree, None, Commit(repository, since), load_options)
        judgement = judge_commit(trees, since)
    except CommitUnavailable as error:
        comparison_error, fetch_command = str(error), error.fetch_command
        trees = unchanged_range(tree)
        judgement = judge_commit(trees, base_revision="")

    findings = [each.finding for each in judgement.findings if each.finding.severity is not Severity.INFO]
    selected = [each for each in findings if not options.selected_paths or each.place.path in options.selected_paths]
    selected.sort(key=lambda each: (each.severity is Severity.WARNING, each.place, each.rule, each.description))
    return VerifyReport(
        findings=tuple(selected),
        file_count=len(tree.paths),
        checked_object_count=_count_checked_objects(tree, deployed=True),
        comparison_error=comparison_error,
        fetch_command=fetch_command,
        is_unchanged=not comparison_error and not trees.changed_files,
        undeployed_object_count=_count_checked_objects(tree, deployed=False),
        excluded_file_count=len(tree.excluded_paths),
        omitted_finding_count=len(findings) - len(selected),
        unverified_paths=tuple(sorted(options.selected_paths - {*tree.paths, *tree.used_files, *tree.excluded_paths})),
        skipped_check_messages=(*summarize_unchecked(judgement.skipped_checks), *exported.describe_uncompared(tree)),
        base_revision=since,
    )


def _count_checked_objects(tree: Tree, *, deployed: bool) -> int:
    """Objects of the same name in different folders count separately."""
    keys = set()
    for applier, resource in tree.applied_objects:
        if resource.is_checked_kind and applier.is_deployed is deployed:
            keys.add((resource.key, os.path.dirname(resource.file_path)))
    return len(keys)
