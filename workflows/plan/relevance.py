"""Separate the build and parse problems that can affect a Cluster API object from those of other applications."""

import re
from collections.abc import Collection
from dataclasses import dataclass, replace

from guards.core.wording import plural
from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, Level
from workflows.verify.inputs import content_of, is_incomplete, named_by
from workflows.verify.judge import broken
from workflows.verify.objects import Object
from workflows.verify.rules.appliers import OURS
from workflows.verify.tree import BRINGS, Tree, folders_above

_BESIDE = ("addons.", "operator.", "clusterctl.")
"""The API groups of Cluster API that install software and define no machine."""
_MANIFEST = re.compile(rf"apiVersion\W+(?!{'|'.join(_BESIDE)})[\w.]*{re.escape(CLUSTER.group)}")


@dataclass(frozen=True, slots=True)
class Relevant:
    """The labels of the appliers that can affect a Cluster API object, before or after the commits."""

    direct: set[str]
    """Those that have such an object, or a part of the gate."""
    labels: set[str]
    """The same, and those that apply them or their inputs."""


def relevant(after: Tree, before: Tree, unlisted: Collection[str]) -> Relevant:
    """Find the relevant appliers. `unlisted` are changed manifests that a broken kustomization may be meant to list."""
    above = {folder for path in unlisted for folder in folders_above(path, after.folder)}
    direct = {each.label for tree in (after, before) for each in tree.subjects if _has_any(tree, each)}
    labels = direct | {each.label for each in after.subjects if any(build.folders & above for build in each.builds)}
    return Relevant(direct, _with_suppliers(after, labels) | _with_suppliers(before, labels))


def _has_any(tree: Tree, applier: Applier) -> bool:
    unparsed = tree.sources.problems.keys() & applier.files
    texts = content_of(tree, applier)[1].values() if is_incomplete(tree, applier) else ()
    return (
        any(map(_is_relevant, applier.objects))
        or any(_may_be_relevant(tree, path) for path in unparsed)
        or any(_MANIFEST.search(text or "") for text in texts)
    )


def _is_relevant(item: Object) -> bool:
    return (item.group.endswith(CLUSTER.group) and not item.group.startswith(_BESIDE)) or OURS in item.name


def _may_be_relevant(tree: Tree, path: str) -> bool:
    """Return whether a file that does not parse may have a Cluster API object. True if it is unreadable."""
    text = tree.sources.text(path)
    return text is not None and (not text or bool(_MANIFEST.search(text)))


def _with_suppliers(tree: Tree, labels: set[str]) -> set[str]:
    """Add the appliers that read a file from which one of these, or an object that it names, comes."""
    found, ahead = set(labels), labels
    while ahead:
        owners = [each.by for each in tree.subjects if each.by and each.label in ahead]
        files = {item.path for by in owners for item in (by, *named_by(tree, by))}
        ahead = {each.label for each in tree.subjects if each.files & files} - found
        found |= ahead
    return found


def sorted_out(after: Tree, before: Tree, sources: Relevant, changed: Collection[str]) -> tuple[list[Finding], int]:
    """Return the build and parse problems that `plan` reports, and the number of the others.

    `changed` has the labels of the sources that changed and cannot be read. Together they get one warning. An error in
    an unchanged applier that only applies a relevant one is a warning: it neither starts nor stops this rollout.
    """
    kept, old, doubts = set[Finding](), set[Finding](), set[Finding]()
    earlier = {applier.identity: applier for applier in before.subjects}
    for applier in after.subjects:
        own = [*applier.problems]
        if not applier.label.startswith("folder "):  # its files are not known to be applied together
            own += [each for path in applier.files for each in after.sources.problems.get(path, [])]
        if applier.label in sources.direct:
            kept.update(own)
        elif applier.label in sources.labels and (errors := [each for each in own if each.level is Level.ERROR]):
            was = earlier.get(applier.identity)
            is_old = was and was.problems == applier.problems and content_of(before, was) == content_of(after, applier)
            (old if is_old else kept).update(errors)
        if applier.label in changed:
            doubts.update(each for each in own if each.rule == "unread")
    for path, problems in after.sources.problems.items():
        text = after.sources.text(path)
        is_changed_applier = text != before.sources.text(path) and BRINGS.search(text or "")
        kept.update(problems if is_changed_applier or _may_be_relevant(after, path) or _had_any(before, path) else ())
    every = list(dict.fromkeys(broken(after)))
    unknown = [each for each in every if each in doubts and each not in kept]
    found = [
        each if each in kept else replace(each, level=Level.WARNING) for each in every if each in kept or each in old
    ]
    return found + _as_one(unknown), len(every) - len(found) - len(unknown)


def _had_any(tree: Tree, path: str) -> bool:
    return any(map(_is_relevant, tree.sources.objects(path)))


def _as_one(unknown: list[Finding]) -> list[Finding]:
    if len(unknown) < 2:
        return unknown
    more = f"the changed sources have {plural(len(unknown) - 1, 'more warning')} of this kind"
    return [replace(unknown[0], text=f"{unknown[0].text}; {more}")]
