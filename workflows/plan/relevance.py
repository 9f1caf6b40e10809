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

    `rolling` are the appliers of the pools that roll out. An old error in an applier on which those only depend is a
    warning: it neither starts nor stops this rollout.
    """
    every = list(dict.fromkeys(broken(after)))
    if not every:
        return
    changes = [each for each in accounting.differences if role_of(each.item) is Role.MACHINE]
    unlisted = [each.item.path for each in changes if each.now and each.item.path not in after.used]
    sources = relevant(after, before, unlisted)
    concerned = {each.label for each in rolling} | {each.applier.label for each in changes}
    earlier = {what_it_says(each) for each in broken(before)}
    # What was not read before either is a constant, under any applier's name. The accounting reports its changes.
    constant = {text for rule, _, text in earlier if rule == "unread"}
    kept, needed = set[Finding](), set[Finding]()
    for applier in (each for each in after.subjects if each.label in sources.labels):
        own = [*applier.problems]
        if not applier.label.startswith("folder "):  # its files are not known to be applied together
            own += [each for path in applier.files for each in after.sources.problems.get(path, [])]
        errors = [each for each in own if each.level is Level.ERROR]
        if applier.label in sources.direct and applier.label in concerned:
            kept.update(each for each in own if each.level is Level.ERROR or what_it_says(each)[2] not in constant)
        kept.update(each for each in errors if applier.label in accounting.touched or what_it_says(each) not in earlier)
        if (rolling or unlisted) and not any(map(has_machines, applier.objects)):  # else it is that of another cluster
            needed.update(errors)
    for path, problems in after.sources.problems.items():
        # A kustomization or an applier may bring or patch any object.
        is_unknown = os.path.basename(path) in FILE_NAMES or BRINGS.search(after.sources.text(path) or "")
        is_relevant = is_unknown or _may_be_relevant(after, path) or _had_any(before, path)
        kept.update(problems if path in accounting.commits.changed and is_relevant else ())
    for each in every:
        yield (replace(each, level=Level.WARNING), True) if each in needed - kept else (each, each in kept)


def _had_any(tree: Tree, path: str) -> bool:
    return any(_is_relevant(each) or _is_host(each) for each in tree.sources.objects(path))
