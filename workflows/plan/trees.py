"""Load the manifests that GitOps would apply before and after a change, in the same way as `verify`.

The change is between two commits, or between a commit and the working tree.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from workflows.plan.accounting.model import Range
from workflows.verify.commits import Commit
from workflows.verify.files import Files, Without, Worktree, below, is_listed, is_read
from workflows.verify.git import Repository
from workflows.verify.settings import BadSettings, Settings, settings
from workflows.verify.sources import Sources
from workflows.verify.tree import Tree, load


@contextmanager
def two_trees(folder: str, commits: str, helm: str | None = None, unrelated: tuple[str, ...] = ()) -> Iterator[Range]:
    """Yield the repository's manifests after and before the git range `commits`, and the files that differ.

    `A..B` compares B (by default HEAD) with the merge base of A and B. `A` alone compares the working tree with A.
    `unrelated` adds to the setting of that name. Raises NoCommit, BadSettings or TooMany.
    """
    repository = Repository(folder)
    try:
        tip, before = _commits(repository, commits)
        after: Files = tip or Worktree(repository.top)
        now, was = settings(after, folder), _earlier_settings(before, folder)
        later = Sources(Without(after, folder, now.exclude, repository.holds))
        is_same = partial(before.is_same_in, tip) if tip else before.is_same
        earlier = Sources(Without(before, folder, now.exclude), later, is_same)
        remotes = repository.remotes()
        tree, earlier_tree = (load(each, folder, repository.top, remotes, helm) for each in (later, earlier))
        if tip is None:  # the working tree can have files that git ignores, or encrypts when they are committed
            tree.is_open, tree.in_git = repository.holds_open, repository.holds

        def is_unrelated(path: str) -> bool:
            """A range cannot exempt its own changes, so both of its ends must list the path."""
            return all(is_listed(path, folder, (*each.exclude, *each.unrelated, *unrelated)) for each in (now, was))

        names, path_of = before.differing(tip), partial(_path, repository, folder)
        aliases = {path_of(alias): path_of(name) for alias, name in _aliases(before.links(), names)}

        def earlier_files() -> dict[str, str]:
            return {path_of(name): name for name in before.names()}

        changed = {path_of(name): name for name in sorted(names)}
        yield Range(tree, earlier_tree, changed, aliases, is_unrelated, earlier_files)
    finally:
        repository.close()


def _commits(repository: Repository, commits: str) -> tuple[Commit | None, Commit]:
    """Return the end of the range, which is None for the working tree, and its start."""
    since, dots, until = commits.partition("..")
    if not dots:
        return None, Commit(repository, since)
    tip = repository.commit(until.removeprefix(".") or "HEAD")
    return Commit(repository, tip, tip), Commit(repository, since or "HEAD", tip)


def _earlier_settings(before: Commit, folder: str) -> Settings:
    with suppress(BadSettings):  # the range fixes the file
        return settings(before, folder)
    return Settings()


def _path(repository: Repository, folder: str, name: str) -> str:
    """Return the path by which the trees know a file of the repository."""
    inside = os.path.relpath(f"{repository.top}/{name}", os.path.realpath(folder))
    return os.path.normpath(f"{folder}/{inside}")


def _aliases(links: dict[str, str], names: set[str]) -> Iterator[tuple[str, str]]:
    """Yield each other name that a symlink gives to a changed file, with that file."""
    for link, target in links.items():
        yield from ((link + name.removeprefix(target), name) for name in names if f"{name}/".startswith(f"{target}/"))


def uncommitted(folder: str, commits: str, after: Tree) -> list[str]:
    """Return the manifests that differ in the working tree, if the range ends at HEAD and so leaves them out."""
    _, dots, until = commits.partition("..")
    repository = Repository(folder)
    if not dots or repository.commit(until.removeprefix(".") or "HEAD") != repository.commit("HEAD"):
        return []
    known = {repository.inside(path) for path in (*after.paths, *after.templates, *after.used)}
    on_disk = Sources(Worktree(repository.top))
    names = below(repository.inside(folder), sorted(repository.changed("HEAD") | repository.untracked()))
    known |= {each for each in names if is_read(each) and on_disk.is_manifest(f"{repository.top}/{each}")}
    return [each for each in names if each in known]
