"""Load a GitOps repository and evaluate every `verify` rule against it and against its changes since a commit."""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from guards.judge.findings import not_checked
from workflows.verify.commits import Commit
from workflows.verify.files import Without, Worktree
from workflows.verify.findings import Finding, Level
from workflows.verify.generated import at_the_source
from workflows.verify.git import NoCommit, Repository
from workflows.verify.loading import load
from workflows.verify.rules import (
    appliers,
    argo,
    changes,
    config_file,
    fixed,
    gate,
    groups,
    health,
    health_checks,
    hosts,
    parallel,
    plaintext,
    pools,
    pruned,
    references,
    rejected,
    safeguards,
    secrets,
    successors,
    teardown,
    uncovered,
    waves,
)
from workflows.verify.settings import settings
from workflows.verify.sources import Sources
from workflows.verify.tree import Tree

Rule = Callable[[Tree], Iterator[Finding]]


def broken(tree: Tree) -> Iterator[Finding]:
    """Yield the repository's kustomize build errors and YAML parse errors.

    `verify` calls this once for the deployed manifests, and again for the undeployed ones if there are any. Parse
    errors in files that no build uses are reported only by the last call.
    """
    paths: set[str] = set()
    for applier in tree.subjects:
        yield from applier.problems
        paths |= applier.files

    has_undeployed = any(not applier.reached for applier in tree.appliers)
    is_last_call = not tree.reached if has_undeployed else tree.reached
    if is_last_call:
        paths |= tree.sources.problems.keys() - tree.used
    for path in sorted(paths):
        yield from tree.sources.problems.get(path, [])


OF_WHAT_IS_APPLIED: tuple[Rule, ...] = (
    pools.pools,
    gate.ungated,
    waves.waves,
    health.health,
    health_checks.health_checks,
    successors.rules,
    references.references,
    hosts.server_reference,
    argo.lock,
    argo.md_upsert,
    secrets.build,
    appliers.namespaces,
    appliers.unread,
    appliers.twice,
    appliers.ignored,
    groups.misspelt,
    broken,
)
"""The rules that check each object as it would be applied, after kustomize or Helm has built it."""
OF_FILES: tuple[Rule, ...] = (plaintext.plaintext, appliers.elsewhere, appliers.unlisted, uncovered.misnamed)
"""The rules that check each file as it is written, whether or not anything applies it."""
OF_A_CHANGE = (
    changes.immutable,
    fixed.fixed,
    rejected.rejected,
    rejected.endless,
    parallel.parallel,
    pruned.pruned,
    teardown.teardown,
    hosts.hosts,
    hosts.node_reuse,
    successors.steps,
    safeguards.dropped,
)
"""The rules that compare the tree with an earlier commit."""
NOBODY = "; nothing in this tree applies it"


@dataclass(frozen=True, slots=True)
class Options:
    """The options of `verify`.

    `since` is the commit to compare with. `only` lists the files to report on; if it is empty, all files are reported
    on.
    """

    since: str = "HEAD"
    exclude: tuple[str, ...] = ()
    only: frozenset[str] = frozenset()
    helm: str | None = None
    """The path of helm, or None if charts are not to be rendered."""


@dataclass(frozen=True, slots=True)
class Report:
    """The result of verify: findings sorted by file and line, and counts of what was checked."""

    findings: tuple[Finding, ...]
    files: int
    objects: int
    """The number of objects that `verify` checked.

    Objects that the repository contains but never deploys are not counted.
    """
    unseen: str = ""
    """The reason why the changes since the `--since` commit were not verified. Empty if they were."""
    fetch: str = ""
    """The git command that fetches the `--since` commit, if the clone lacks it."""
    same: bool = False
    """Whether the working tree is identical to the `--since` commit, so that there was no change to verify."""
    unreached: int = 0
    """The number of objects that are of a checked kind, but that nothing in the repository deploys."""
    left_out: int = 0
    """The number of YAML files that the user excluded."""
    elsewhere: int = 0
    """The number of findings that are omitted because they are outside the files named on the command line."""
    missed: tuple[str, ...] = ()
    """The files named on the command line that are not YAML files which the repository uses."""

    not_checked: tuple[str, ...] = ()
    """A line for each rule that lacked an input, such as the network or talosctl."""
    unset: tuple[str, ...] = ()
    """Lines about the safeguards that a config file does not mention."""

    def count(self, level: Level) -> int:
        return sum(1 for finding in self.findings if finding.level is level)


def judge(folder: str, options: Options | None = None) -> Report:
    """Run all `verify` rules on the GitOps repository in `folder`, and return the report.

    Raises BadSettings for an invalid settings file, and TooMany if the repository exceeds a resource limit.
    """
    options = options or Options()
    repository: Repository | None = None
    with suppress(NoCommit):
        repository = Repository(folder)

    worktree = Worktree(repository.top if repository else None)
    patterns = (*options.exclude, *settings(worktree, folder).exclude)
    files = Without(worktree, folder, patterns, repository.holds if repository else lambda path: True)
    sources = Sources(files)
    tree = _load_repository(sources, folder, repository, options.helm)

    findings = list(_run_rules(tree, OF_WHAT_IS_APPLIED))
    for rule in OF_FILES:
        findings += rule(tree)
    findings += config_file.unloadable(tree)

    comparison_error = ""
    fetch_command = ""
    is_unchanged = False
    try:
        commit = Commit(repository or Repository(folder), options.since)
        is_unchanged = not commit.changed and not commit.repository.untracked()
        if not is_unchanged:
            findings += _change_findings(tree, commit, patterns, options)
    except NoCommit as error:
        comparison_error = str(error)
        fetch_command = error.fetch
    finally:
        if repository:
            repository.close()

    reported = [finding for finding in findings if not options.only or finding.place.path in options.only]
    return Report(
        findings=tuple(at_the_source(_sort_and_deduplicate(reported), sources)),
        files=len(tree.paths),
        objects=len(_checked_objects(tree, reached=True)),
        unseen=comparison_error,
        fetch=fetch_command,
        same=is_unchanged,
        unreached=len(_checked_objects(tree, reached=False)),
        left_out=len(files.left_out),
        elsewhere=len(set(findings)) - len(set(reported)),
        missed=tuple(sorted(options.only - {*tree.paths, *tree.used, *files.left_out})),
        not_checked=tuple(not_checked(tree.not_checked)),
        unset=tuple(safeguards.unset(tree)),
    )


def _load_repository(sources: Sources, folder: str, repository: Repository | None, helm: str | None) -> Tree:
    remotes = repository.remotes() if repository else set[str]()
    tree = load(sources, folder, repository.top if repository else None, remotes, helm)
    if repository:
        tree.is_open = repository.holds_open
        tree.in_git = repository.holds
    return tree


def _change_findings(tree: Tree, commit: Commit, patterns: tuple[str, ...], options: Options) -> Iterator[Finding]:
    files = Without(commit, tree.folder, patterns)
    sources = Sources(files, known=tree.sources, is_same=commit.is_same)
    before = _load_repository(sources, tree.folder, commit.repository, options.helm)
    rules: tuple[Rule, ...] = tuple(partial(rule, before=before, since=options.since) for rule in OF_A_CHANGE)
    return _run_rules(tree, rules)


def _run_rules(tree: Tree, rules: Iterable[Rule]) -> Iterator[Finding]:
    """Run the `verify` rules on the repository and yield their findings.

    For a manifest that neither Argo CD nor Flux applies, errors are downgraded to warnings. Such a manifest may be a
    sample, or be applied from outside this repository.
    """
    rules = tuple(rules)
    for is_deployed in (True, False):
        part = tree.of(reached=is_deployed)
        for rule in rules:
            for finding in rule(part):
                yield finding if is_deployed else _as_warning(finding)


def _as_warning(finding: Finding) -> Finding:
    if finding.level is Level.WARNING:
        return finding
    return replace(finding, level=Level.WARNING, text=f"{finding.text}{NOBODY}")


def _checked_objects(tree: Tree, *, reached: bool) -> set[tuple[str, ...]]:
    return {
        (*item.key, os.path.dirname(item.path))
        for applier, item in tree.applied
        if item.judged and applier.reached is reached
    }


def _sort_and_deduplicate(findings: list[Finding]) -> list[Finding]:
    """Sort the findings and remove duplicates. If one is both an error and a warning, keep the error.

    Duplicates arise because a kustomize base produces the same finding in each overlay that uses it.
    """
    unique: dict[tuple[object, ...], Finding] = {}
    for finding in sorted(dict.fromkeys(findings), key=lambda finding: finding.level is Level.WARNING):
        unique.setdefault((finding.rule, finding.place, finding.object, finding.text.removesuffix(NOBODY)), finding)
    return sorted(unique.values(), key=lambda finding: (finding.place, finding.rule, finding.text))
