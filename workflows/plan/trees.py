"""What two commits would each apply, or one and the working tree: read as `verify` reads it."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from workflows.verify.commits import Commit
from workflows.verify.files import Files, Without, Worktree
from workflows.verify.git import Repository
from workflows.verify.settings import excluded
from workflows.verify.sources import IsSame, Sources
from workflows.verify.tree import Tree, load


@contextmanager
def two_trees(folder: str, commits: str, helm: str | None = None) -> Iterator[tuple[Tree, Tree]]:
    """(after, before). `A..B`: B, and where it has left A; without B the last commit. `A`: the working tree.

    Raises NoCommit, BadSettings, TooMany.
    """
    repository = Repository(folder)
    try:
        after, before, is_same = _files(repository, commits)
        patterns = excluded(after, folder)
        later = Sources(Without(after, folder, patterns, repository.holds))
        earlier = Sources(Without(before, folder, patterns), later, is_same)
        remotes = repository.remotes()
        yield load(later, folder, repository.top, remotes, helm), load(earlier, folder, repository.top, remotes, helm)
    finally:
        repository.close()


def _files(repository: Repository, commits: str) -> tuple[Files, Files, IsSame]:
    """(after, before, whether a file is the same in both)."""
    since, dots, until = commits.partition("..")
    if not dots:
        before = Commit(repository, since)
        return Worktree(repository.top), before, before.is_same
    tip = repository.commit(until.removeprefix(".") or "HEAD")
    after, before = Commit(repository, tip, tip), Commit(repository, since or "HEAD", tip)
    return after, before, partial(before.is_same_in, after)
