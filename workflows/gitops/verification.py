"""Load a GitOps repository and evaluate every `verify` rule against it and against its changes since a commit.

The `verify` command imports only the names in `__all__`. `verify_folder` proceeds in this order:

1. Load the working directory as a tree, without the excluded files.
2. Run `OBJECT_RULES` and `FILE_RULES`, and check that the config file loads and that its gate is applied.
3. If anything differs from the `--since` commit, load that commit as a second tree, and run `CHANGE_RULES`. If the
   commit is missing, the report says so, and still has the other findings.
4. Check that the export matches the config file. That commit shows whether a difference may be intended.
5. Keep the findings for the files that the user named, if any, sort them and remove duplicates.

Object and change rules run in two *passes*: first for the appliers that the repository deploys, and then for the
undeployed rest, such as a folder of samples. Errors of the second pass become warnings. `Tree.checked_appliers` holds
the appliers of the current pass.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.judge.findings import summarize_unchecked
from workflows.gitops.changes.new_gates import check_gate_comes_first
from workflows.gitops.findings import RULES, Severity, VerifyFinding
from workflows.gitops.loading import load_tree
from workflows.gitops.repository.commits import Commit
from workflows.gitops.repository.config_files import redirect_to_config_file
from workflows.gitops.repository.default_base import find_default_base
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import FilteredFiles, Worktree
from workflows.gitops.repository.git import CommitUnavailable, Repository
from workflows.gitops.repository.settings import SETTINGS_FILE, BadSettings, read_settings
from workflows.gitops.rules import config_file, exported, synced_gate
from workflows.gitops.rules.rule_sets import CHANGE_RULES, FILE_RULES, OBJECT_RULES, Rule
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

NOT_APPLIED_SUFFIX = "; nothing in this tree applies it"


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


@dataclass(frozen=True, slots=True)
class _Comparison:
    """The result of comparing the tree with the `--since` commit."""

    base_revision: str
    findings: tuple[VerifyFinding, ...] = ()
    is_unchanged: bool = False
    error: str = ""
    unexported_configs: frozenset[str] | None = None
    """The config files whose pools have changed while none was exported. None if there is no commit to tell."""
    fetch_command: str = ""


def verify_folder(folder: str, options: VerifyOptions | None = None) -> VerifyReport:
    """Run all `verify` rules on the GitOps repository in `folder`, and return the report.

    Raises BadSettings for an invalid settings file, and YamlLimitExceeded if the repository exceeds a resource limit.
    """
    options = options or VerifyOptions()
    repository: Repository | None = None
    with suppress(CommitUnavailable):
        repository = Repository(folder)

    worktree = Worktree(repository.root_path if repository else None)
    exclude_patterns = (*options.exclude_patterns, *read_settings(worktree, folder).exclude)
    if repository:
        files = FilteredFiles(worktree, folder, exclude_patterns, repository.is_trackable)
    else:
        files = FilteredFiles(worktree, folder, exclude_patterns)
    document_cache = DocumentCache(files)
    tree = _load_tree_with_git(document_cache, folder, repository, options.helm_path)

    findings = _tree_findings(tree)
    try:
        comparison = _compare_with_commit(tree, folder, repository, exclude_patterns, options)
    finally:
        if repository:
            repository.close()
    findings += comparison.findings
    findings += exported.check_exports(tree, comparison.unexported_configs)

    selected_findings = findings
    if options.selected_paths:
        selected_findings = [finding for finding in findings if finding.place.path in options.selected_paths]
    known_paths = {*tree.paths, *tree.used_files, *files.excluded_paths}
    return VerifyReport(
        findings=tuple(redirect_to_config_file(_sort_and_deduplicate(selected_findings), document_cache)),
        file_count=len(tree.paths),
        checked_object_count=_count_checked_objects(tree, deployed=True),
        comparison_error=comparison.error,
        fetch_command=comparison.fetch_command,
        is_unchanged=comparison.is_unchanged,
        undeployed_object_count=_count_checked_objects(tree, deployed=False),
        excluded_file_count=len(files.excluded_paths),
        omitted_finding_count=len(set(findings)) - len(set(selected_findings)),
        unverified_paths=tuple(sorted(options.selected_paths - known_paths)),
        skipped_check_messages=(*summarize_unchecked(tree.skipped_check_findings), *exported.describe_uncompared(tree)),
        base_revision=comparison.base_revision,
    )


def _load_tree_with_git(
    document_cache: DocumentCache, folder: str, repository: Repository | None, helm_path: str | None
) -> Tree:
    if repository is None:
        return load_tree(document_cache, folder, top=None, remotes=set(), helm=helm_path)

    tree = load_tree(document_cache, folder, repository.root_path, repository.remote_urls(), helm_path)
    tree.stores_plaintext = repository.stores_plaintext
    tree.is_trackable = repository.is_trackable
    return tree


def _tree_findings(tree: Tree) -> list[VerifyFinding]:
    findings = list(_run_rules(tree, OBJECT_RULES))
    for rule in FILE_RULES:
        findings += rule(tree)
    findings += config_file.check_config_loads(tree)
    findings += config_file.check_gate_is_applied(tree)
    findings += synced_gate.check_gate_is_synced(tree)
    return findings


def _compare_with_commit(
    tree: Tree, folder: str, repository: Repository | None, exclude_patterns: tuple[str, ...], options: VerifyOptions
) -> _Comparison:
    """Run the change rules. If git fails partway, return its error with the findings up to that point."""
    findings: list[VerifyFinding] = []
    since = options.base_revision or ""
    try:
        # If `repository` is None, opening it fails again here, and the report then says why.
        repository = repository or Repository(folder)
        if options.base_revision is None:
            since = find_default_base(repository)
        commit = Commit(repository, since)
        if not commit.changed_file_names and not commit.repository.list_untracked_files():
            return _Comparison(since, is_unchanged=True, unexported_configs=frozenset())
        base_tree = _load_base_tree(tree, commit, exclude_patterns, options)
        rules = (*CHANGE_RULES, check_gate_comes_first)
        findings += _run_rules(tree, [partial(rule, before=base_tree, since=since) for rule in rules])
        unexported_configs = exported.find_unexported_configs(tree, base_tree)
    except CommitUnavailable as error:
        return _Comparison(since, tuple(findings), error=str(error), fetch_command=error.fetch_command)
    return _Comparison(since, tuple(findings), unexported_configs=unexported_configs)


def _load_base_tree(tree: Tree, commit: Commit, exclude_patterns: tuple[str, ...], options: VerifyOptions) -> Tree:
    """Load the repository as it was at the commit."""
    files = FilteredFiles(commit, tree.folder, exclude_patterns)
    document_cache = DocumentCache(files, known=tree.document_cache, is_same=commit.is_same_in_worktree)
    return _load_tree_with_git(document_cache, tree.folder, commit.repository, options.helm_path)


def _run_rules(tree: Tree, rules: Sequence[Rule]) -> Iterator[VerifyFinding]:
    """Yield the findings of both passes.

    For a manifest that neither Argo CD nor Flux applies, errors are downgraded to warnings. Such a manifest may be a
    sample, or be applied from outside this repository.
    """
    for is_deployed in (True, False):
        selected_tree = tree.with_checked_appliers(reached=is_deployed)
        for rule in rules:
            for finding in rule(selected_tree):
                if is_deployed or finding.severity is Severity.WARNING:
                    yield finding
                else:
                    description = f"{finding.description}{NOT_APPLIED_SUFFIX}"
                    yield replace(finding, severity=Severity.WARNING, description=description)


def _count_checked_objects(tree: Tree, *, deployed: bool) -> int:
    """Objects of the same name in different folders count separately."""
    keys = set()
    for applier, resource in tree.applied_objects:
        if resource.is_checked_kind and applier.is_deployed is deployed:
            keys.add((resource.key, os.path.dirname(resource.file_path)))
    return len(keys)


def _sort_and_deduplicate(findings: list[VerifyFinding]) -> list[VerifyFinding]:
    """Sort the findings and remove duplicates. If one is both an error and a warning, keep the error.

    Duplicates arise because a kustomize base produces the same finding in each overlay that uses it.
    """
    unique: dict[tuple[object, ...], VerifyFinding] = {}
    errors_first = sorted(dict.fromkeys(findings), key=lambda finding: finding.severity is Severity.WARNING)
    for finding in errors_first:
        text = finding.description.removesuffix(NOT_APPLIED_SUFFIX)
        unique.setdefault((finding.rule, finding.place, finding.subject, text), finding)
    return sorted(
        unique.values(), key=lambda each: (each.severity is Severity.WARNING, each.place, each.rule, each.description)
    )
