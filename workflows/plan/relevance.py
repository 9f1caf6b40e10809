"""Separate the build and parse problems that can affect a Cluster API object from those of other applications."""

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from guards.core.wording import plural
from guards.kube.access import CLUSTER, SIDERO
from workflows.manifests.kustomize import FILE_NAMES
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, Level
from workflows.verify.inputs import content_of, is_incomplete, named_by
from workflows.verify.judge import broken
from workflows.verify.kustomize.limits import may_rewrite
from workflows.verify.objects import Object
from workflows.verify.rules.appliers import OURS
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
    texts = content_of(tree, applier)[1].values() if is_incomplete(tree, applier) else ()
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


def rewritten(after: Tree, before: Tree, sources: Relevant) -> Iterator[str]:
    """Yield each changed applier whose build may rewrite a relevant applier, or its variables, unseen."""
    owners = [each.by for each in after.subjects if each.by and each.label in sources.labels]
    inputs = {(item.kind, item.name) for by in owners for item in (by, *named_by(after, by))}
    earlier = {applier.identity: applier for applier in before.subjects}
    for applier in (each for each in after.subjects if each.label in sources.labels and each.identity in earlier):
        is_rewritten = any(
            may_rewrite(after.sources, build, item)
            for build in applier.builds
            for item in build.objects
            if (item.kind, item.name) in inputs
        )
        if is_rewritten and content_of(before, earlier[applier.identity]) != content_of(after, applier):
            yield applier.label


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
    owned = {path for applier in after.subjects if applier.by for path in applier.files}
    for path, problems in after.sources.problems.items():
        text, is_kustomization = after.sources.text(path), os.path.basename(path) in FILE_NAMES
        # Either may bring or patch any object.
        is_unknown = text != before.sources.text(path) and (is_kustomization or BRINGS.search(text or ""))
        is_unknown = is_unknown or (is_kustomization and path not in owned)
        kept.update(problems if is_unknown or _may_be_relevant(after, path) or _had_any(before, path) else ())
    every = list(dict.fromkeys(broken(after)))
    unknown = [each for each in every if each in doubts and each not in kept]
    found = [
        each if each in kept else replace(each, level=Level.WARNING) for each in every if each in kept or each in old
    ]
    return found + _as_one(unknown), len(every) - len(found) - len(unknown)


def _had_any(tree: Tree, path: str) -> bool:
    return any(_is_relevant(each) or _is_host(each) for each in tree.sources.objects(path))


def _as_one(unknown: list[Finding]) -> list[Finding]:
    if len(unknown) < 2:
        return unknown
    more = f"the changed sources have {plural(len(unknown) - 1, 'more warning')} of this kind"
    return [replace(unknown[0], text=f"{unknown[0].text}; {more}")]
