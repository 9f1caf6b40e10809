"""Separate the build and parse problems that a range causes or needs from old ones and those of other applications."""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from guards.kube.access import CLUSTER, SIDERO
from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.kinds import Role, role_of
from workflows.plan.caused import what_it_says
from workflows.plan.rolling import Sorted
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, Level
from workflows.verify.inputs import content_of, is_incomplete, named_by
from workflows.verify.judge import broken
from workflows.verify.objects import Object
from workflows.verify.rules.appliers import OURS
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import secrets_of
from workflows.verify.tree import BRINGS, Tree, folders_above

_BESIDE = ("addons.", "operator.", "clusterctl.")
"""The API groups of Cluster API that install software and define no machine."""
_MANIFEST = re.compile(rf"apiVersion\W+(?!{'|'.join(_BESIDE)})[\w.]*{re.escape(CLUSTER.group)}")
_OF_HOSTS = (SIDERO, "metal3.io", "tinkerbell.org")
"""The API groups of the hosts on which machines run."""


@dataclass(frozen=True, slots=True)
class Relevant:
    """The labels of the appliers that can affect a Cluster API object, before or after the commits."""

    direct: set[str]
    """Those that have such an object, or a part of the gate."""
    labels: set[str]
    """The same, and those that apply them, their inputs or their hosts."""


def relevant(after: Tree, before: Tree, unlisted: Collection[str]) -> Relevant:
    """Find the relevant appliers. `unlisted` are changed manifests that a broken kustomization may be meant to list."""
    names = {name for _, item in after.judged if _is_relevant(item) for name in secrets_of(item)}
    secrets = {item.path for item in after.written if item.kind == "Secret" and item.name in names}
    above = {folder for path in (*unlisted, *secrets - after.used) for folder in folders_above(path, after.folder)}
    direct = {each.label for tree in (after, before) for each in tree.subjects if _has_any(tree, each)}
    labels = direct | {each.label for each in after.subjects if any(build.folders & above for build in each.builds)}
    labels |= {each.label for each in after.subjects if each.files & secrets}
    labels |= {each.label for tree in (after, before) for each in tree.subjects if any(map(_is_host, each.objects))}
    return Relevant(direct, _with_suppliers(after, labels) | _with_suppliers(before, labels))


def _has_any(tree: Tree, applier: Applier) -> bool:
    unparsed = tree.sources.problems.keys() & applier.files
    texts = content_of(tree, applier)[1].values() if is_incomplete(applier) else ()
    return (
        any(map(_is_relevant, applier.objects))
        or any(_may_be_relevant(tree, path) for path in unparsed)
        or any(_MANIFEST.search(text or "") for text in texts)
    )


def _is_relevant(item: Object) -> bool:
    return (item.group.endswith(CLUSTER.group) and not item.group.startswith(_BESIDE)) or OURS in item.name


def _is_host(item: Object) -> bool:
    return item.group.endswith(_OF_HOSTS)


def _may_be_relevant(tree: Tree, path: str) -> bool:
    """Return whether a file that does not parse may have a Cluster API object. True if it is unreadable."""
    text = tree.sources.text(path)
    return text is not None and (not text or bool(_MANIFEST.search(text)))


def _with_suppliers(tree: Tree, labels: set[str]) -> set[str]:
    """Add the appliers on which one of these depends, or that read the file of it or of an object that it names."""
    found, ahead = set(labels), labels
    while ahead:
        owners = [each.by for each in tree.subjects if each.by and each.label in ahead]
        files = {item.path for by in owners for item in (by, *named_by(tree, by))}
        first = {(by.kind, each.text("name")) for by in owners for each in by.root.items("spec", "dependsOn")}
        needed = (
            each for each in tree.subjects if each.files & files or (each.by and (each.by.kind, each.by.name) in first)
        )
        ahead = {each.label for each in needed} - found
        found |= ahead
    return found


def sorted_out(accounting: Accounting, after: Tree, before: Tree, rolling: Collection[Applier]) -> Iterator[Sorted]:
    """Yield each build and parse problem, with whether the range causes or needs it.

    `rolling` are the appliers of the pools that roll out.
    """
    problems = list(dict.fromkeys(broken(after)))
    if not problems:
        return
    changes = [change for change in accounting.differences if role_of(change.item) is Role.MACHINE]
    unlisted = [change.item.path for change in changes if change.after and change.item.path not in after.used]
    sources = relevant(after, before, unlisted)
    appliers = [applier for applier in after.subjects if applier.label in sources.labels]
    changing = {applier.label for applier in rolling} | {change.applier.label for change in changes}

    of_the_range = set(_of_builds(after, before, appliers, changing & sources.direct, accounting.touched))
    of_the_range.update(_of_changed_files(after, before, accounting.commits.changed))
    of_suppliers = set(_errors_of_suppliers(after, appliers)) if rolling or unlisted else set()
    for problem in problems:
        if problem in of_the_range:
            yield problem, True
        elif problem in of_suppliers:  # an old error there neither starts nor stops this rollout
            yield replace(problem, level=Level.WARNING), True
        else:
            yield problem, False


def _of_builds(
    after: Tree, before: Tree, appliers: list[Applier], changing: set[str], touched: set[str]
) -> Iterator[Finding]:
    """`changing` are the labels of the appliers whose machines change, and `touched` of those whose files do."""
    earlier = {what_it_says(problem) for problem in broken(before)}
    # What was not read before either is a constant, under any applier's name. The accounting reports its changes.
    constant = {text for rule, _, text in earlier if rule == "unread"}
    for applier in appliers:
        for problem in _problems_of(after, applier):
            if problem.level is Level.ERROR:
                if applier.label in changing or applier.label in touched or what_it_says(problem) not in earlier:
                    yield problem
            elif applier.label in changing and what_it_says(problem)[2] not in constant:
                yield problem


def _errors_of_suppliers(tree: Tree, appliers: list[Applier]) -> Iterator[Finding]:
    for applier in appliers:
        if not any(map(has_machines, applier.objects)):  # else it is that of another cluster
            yield from (problem for problem in _problems_of(tree, applier) if problem.level is Level.ERROR)


def _problems_of(tree: Tree, applier: Applier) -> Iterator[Finding]:
    yield from applier.problems
    if not applier.label.startswith("folder "):  # its files are not known to be applied together
        for path in applier.files:
            yield from tree.sources.problems.get(path, ())


def _of_changed_files(after: Tree, before: Tree, changed: Collection[str]) -> Iterator[Finding]:
    for path, problems in after.sources.problems.items():
        if path not in changed:
            continue
        # A kustomization or an applier may bring or patch any object.
        is_unknown = os.path.basename(path) in FILE_NAMES or BRINGS.search(after.sources.text(path) or "")
        if is_unknown or _may_be_relevant(after, path) or _had_any(before, path):
            yield from problems


def _had_any(tree: Tree, path: str) -> bool:
    return any(_is_relevant(each) or _is_host(each) for each in tree.sources.objects(path))
