"""Find the objects that differ between the two commits, or that may."""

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
from workflows.verify.tree import Applied, Pair

Ids = tuple[int, int]


def differences(commits: Range, readers: list[Reader], whole: dict[Reader, Blind]) -> Iterator[Difference]:
    """`whole` has the readers of which every object may differ unseen."""
    of = {applier: reader for reader in readers for _, applier in reader.sides}
    heirs = {owner_of(applier): applier for applier in commits.after.appliers}
    spots: dict[Ids, Blind] = {}
    for reader in readers:
        for applied, spot in blind_spots(commits, reader):
            spots.setdefault(_ids(applied), spot)

    def files(*sides: Applied) -> Paths:
        own = commits.among(item.path for _, item in sides)
        return own.union(*(of[applier].shared for applier, _ in sides))

    def blind_of(*sides: Applied) -> Blind | None:
        return next(filter(None, (spots.get(_ids(each)) or whole.get(of[each[0]]) for each in sides)), None)

    paired = set[Ids]()
    for pair in both(commits.after, commits.before):
        paired.update(map(_ids, pair))
        blind = blind_of(*pair) if spots or whole else None
        if not blind and owner_of(pair.now[0]) != owner_of(pair.was[0]):
            blind = _handed_over(pair, heirs, files(*pair))
        if blind or not is_same(pair.now[1].root, pair.was[1].root):
            yield Difference(pair.now, pair.was, files(*pair) | (blind.files if blind else set()), blind)
    for each in (one for one in commits.after.applied if _ids(one) not in paired):
        yield Difference(each, None, files(each), blind_of(each))
    for each in (one for one in commits.before.applied if _ids(one) not in paired):
        yield Difference(None, each, files(each), blind_of(each))
    for reader in (each for each in readers if each.files):
        yield from _decrypted(commits, reader)


def _ids(applied: Applied) -> Ids:
    return id(applied[0]), id(applied[1])


def _handed_over(pair: Pair, heirs: dict[tuple[str, str], Applier], files: Paths) -> Blind | None:
    """Describe the move of an object to another applier, if that may delete it or apply it for the first time."""
    (applier, item), (had, old) = pair
    heir = heirs.get(owner_of(had))
    if had.by:
        if fate(old, had.by, heir.by if heir else None) is Fate.KEPT:
            return None
        if heir:
            text = "no longer applies some objects, and may delete them"
        else:
            text = "is removed or renamed, and may delete everything that it applied"
        return Blind(had.label, had.by.place(), text, files, may_delete=True)
    if applier.by:
        text = f"{applier.label} begins to apply it, and what is in the cluster is unknown"
    elif heir and had.label.startswith("kustomization "):  # it stays, so it has dropped the object
        text = f"leaves the {had.label}, and may be pruned"
    else:  # without a known applier, a renamed folder is only a move
        return None
    return Blind(str(item), item.place(), text, files, may_delete=True)


def _decrypted(commits: Range, reader: Reader) -> Iterator[Difference]:
    """Yield the differences of the objects that ksops decrypts, which no build contains."""
    now: list[Applied] = []
    was: list[Applied] = []
    for tree, applier in reader.sides:
        paths = [path for generator in applier.generators for _, path in encrypted_files(generator)]
        side = now if tree is commits.after else was
        side += [(applier, item) for path in paths for item in tree.sources.objects(path)]
    yield from (replace(each, files=each.files or reader.shared) for each in as_written(commits, now, was))


def as_written(commits: Range, now: list[Applied], was: list[Applied]) -> Iterator[Difference]:
    """Yield the differences between two lists of objects that no build has changed."""
    later, earlier = ({each[1].key: each for each in side} for side in (now, was))
    for key in later | earlier:
        new, old = later.get(key), earlier.get(key)
        if not (new and old and is_same(new[1].root, old[1].root)):
            yield Difference(new, old, commits.among(each[1].path for each in (new, old) if each))
