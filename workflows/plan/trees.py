"""Load the manifests that GitOps would apply before and after a change, in the same way as `verify`.

The change is between two commits, or between a commit and the working tree.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from workflows.verify.commits import Commit
from workflows.verify.files import Files, Without, Worktree, below, is_read
from workflows.verify.git import Repository
from workflows.verify.settings import excluded
from workflows.verify.sources import IsSame, Sources
from workflows.verify.tree import Tree, load


@contextmanager
def two_trees(folder: str, commits: str, helm: str | None = None) -> Iterator[tuple[Tree, Tree]]:
    """Yield the repository's manifests after and before the git range `commits`.

    `A..B` compares B (by default HEAD) with the merge base of A and B. `A` alone compares the working tree with A.
    Raises NoCommit, BadSettings or TooMany.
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


def _files(repository: Repository, commits: str) -> tuple[Files, Files, IsSame]:
    """Return the files after and before the range, and a function that tests whether a file is the same in both."""
    since, dots, until = commits.partition("..")
    if not dots:
        before = Commit(repository, since)
        return Worktree(repository.top), before, before.is_same
    tip = repository.commit(until.removeprefix(".") or "HEAD")
    after, before = Commit(repository, tip, tip), Commit(repository, since or "HEAD", tip)
    return after, before, partial(before.is_same_in, after)
