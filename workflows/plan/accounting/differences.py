"""Find the objects that differ between the two commits, or that may.

Objects are paired across the commits, and an object without a partner is added or removed. A pair with equal manifests
still counts if its build was incomplete, or if it moves to another Application or Kustomization, because the former
owner may prune it. Such a difference carries a `Blind` with the reason.
"""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.builds import blind_spots
from workflows.plan.accounting.fields import is_same
from workflows.plan.accounting.model import Blind, Difference, Paths, Range
from workflows.plan.accounting.readers import Reader, owner_of
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import Fate, fate
from workflows.verify.kustomize.generators import encrypted_files
from workflows.verify.rules.changes import both
from workflows.verify.tree import Applied, Pair, Tree

Ids = tuple[int, int]


class _Causes:
    """Why an object may differ. Each method takes the object's versions in one commit or in both."""

    def __init__(self, commits: Range, readers: list[Reader], blind_readers: dict[Reader, Blind]) -> None:
        self._commits = commits
        self._blind_readers = blind_readers
        self._readers: dict[Applier, Reader] = {}
        self._blind_objects: dict[Ids, Blind] = {}
        for reader in readers:
            for _, applier in reader.sides:
                self._readers[applier] = reader
            for applied, blind in blind_spots(commits, reader):
                self._blind_objects.setdefault(_ids(applied), blind)

    def files(self, *versions: Applied) -> Paths:
        files = self._commits.among(item.path for _, item in versions)
        for applier, _ in versions:
            files |= self._readers[applier].shared
        return files

    def blind(self, *versions: Applied) -> Blind | None:
        for applied in versions:
            blind = self._blind_objects.get(_ids(applied)) or self._blind_readers.get(self._readers[applied[0]])
            if blind:
                return blind
        return None


def differences(commits: Range, readers: list[Reader], blind_readers: dict[Reader, Blind]) -> Iterator[Difference]:
    """Yield each object that is added, removed or edited, or that may be.

    `blind_readers` are the appliers with an edit that `plan` does not evaluate. All their objects may differ.
    """
    causes = _Causes(commits, readers, blind_readers)
    heirs = {owner_of(applier): applier for applier in commits.after.appliers}
    paired = set[Ids]()
    for pair in both(commits.after, commits.before):
        paired.update(map(_ids, pair))
        yield from _compare_pair(pair, causes, heirs)
    for applied in commits.after.applied:
        if _ids(applied) not in paired:
            yield Difference(applied, None, causes.files(applied), causes.blind(applied))
    for applied in commits.before.applied:
        if _ids(applied) not in paired:
            yield Difference(None, applied, causes.files(applied), causes.blind(applied))
    for reader in readers:
        if reader.files:
            yield from _encrypted_differences(commits, reader)


def _compare_pair(pair: Pair, causes: _Causes, heirs: dict[tuple[str, str], Applier]) -> Iterator[Difference]:
    (applier, item), (old_applier, old) = pair
    blind = causes.blind(*pair)
    if not blind and owner_of(applier) != owner_of(old_applier):
        blind = _handover_risk(pair, heirs, causes.files(*pair))
    if blind:
        yield Difference(pair.now, pair.was, causes.files(*pair) | blind.files, blind)
    elif not is_same(item.root, old.root):
        yield Difference(pair.now, pair.was, causes.files(*pair))


def _ids(applied: Applied) -> Ids:
    return id(applied[0]), id(applied[1])


def _handover_risk(pair: Pair, heirs: dict[tuple[str, str], Applier], files: Paths) -> Blind | None:
    """Describe the move of an object to another applier, if that may delete it or apply it for the first time.

    `heirs` are the appliers of the later commit, by the name under which Argo CD or Flux tracks their objects.
    """
    (applier, item), (old_applier, old) = pair
    heir = heirs.get(owner_of(old_applier))
    if old_applier.by:
        if fate(old, old_applier.by, heir.by if heir else None) is Fate.KEPT:
            return None
        if heir:
            text = "no longer applies some objects, and may delete them"
        else:
            text = "is removed or renamed, and may delete everything that it applied"
        return Blind(old_applier.label, old_applier.by.place(), text, files, may_delete=True)
    if applier.by:
        text = f"{applier.label} begins to apply it, and what is in the cluster is unknown"
    elif heir and old_applier.label.startswith("kustomization "):  # it stays, so it has dropped the object
        text = f"leaves the {old_applier.label}, and may be pruned"
    else:  # without a known applier, a renamed folder is only a move
        return None
    return Blind(str(item), item.place(), text, files, may_delete=True)


def _encrypted_differences(commits: Range, reader: Reader) -> Iterator[Difference]:
    """Yield the differences of the objects that ksops decrypts, which no build contains."""
    after = _encrypted_objects(commits.after, reader.after)
    before = _encrypted_objects(commits.before, reader.before)
    for difference in as_written(commits, after, before):
        # If its own file is the same, the list of the generator has changed.
        yield replace(difference, files=difference.files or reader.shared)


def _encrypted_objects(tree: Tree, applier: Applier | None) -> list[Applied]:
    if applier is None:
        return []
    objects = []
    for generator in applier.generators:
        for _, path in encrypted_files(generator):
            objects += [(applier, item) for item in tree.sources.objects(path)]
    return objects


def as_written(commits: Range, after: list[Applied], before: list[Applied]) -> Iterator[Difference]:
    """Yield the differences between two lists of objects that no build has changed."""
    later = {item.key: (applier, item) for applier, item in after}
    earlier = {item.key: (applier, item) for applier, item in before}
    for key in later | earlier:
        new = later.get(key)
        old = earlier.get(key)
        if new and old and is_same(new[1].root, old[1].root):
            continue
        yield Difference(new, old, commits.among(applied[1].path for applied in (new, old) if applied))
