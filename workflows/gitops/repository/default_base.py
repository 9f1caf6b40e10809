"""Choose the commit that `verify` compares with if the user names none.

That is the merge base with the default branch, so that a branch is judged as one change, whatever it tracks. If nothing
differs from it, as after a push to the default branch, the last commit is judged.
"""

from contextlib import suppress

from workflows.gitops.repository.files import is_source_file
from workflows.gitops.repository.git import CommitUnavailable, Repository, git_output
from workflows.terminal import shell

_USUAL_NAMES = ("main", "master", "trunk")
_PREFERRED_REMOTE = "origin"


def find_default_base(repository: Repository) -> str:
    """Return the name of a revision, whose merge base with HEAD is the commit. Raises CommitUnavailable."""
    try:
        repository.resolve_commit("HEAD")
    except CommitUnavailable as error:
        raise CommitUnavailable("this repository has no commit") from error

    branch = _find_default_branch(repository)
    base = repository.find_merge_base(repository.resolve_commit(branch))
    if repository.list_changed_files(base) or any(map(is_source_file, repository.list_untracked_files())):
        return branch
    # The commit's own text names its parents even in a shallow clone, where the comparison then fails.
    headers = git_output(repository.root_path, "cat-file", "commit", "HEAD").partition("\n\n")[0]
    return "HEAD~1" if "\nparent " in headers else branch


def _find_default_branch(repository: Repository) -> str:
    """Return the branch that others are merged into. A remote's goes first, because that is what is deployed."""
    root = repository.root_path
    remotes = sorted(git_output(root, "remote").split(), key=lambda remote: remote != _PREFERRED_REMOTE)
    rows = git_output(root, "for-each-ref", "--format=%(refname) %(symref)", "refs/heads", "refs/remotes")
    targets = {name: target or name for name, _, target in (row.partition(" ") for row in rows.splitlines())}

    candidates = [f"refs/remotes/{remote}/{name}" for remote in remotes for name in ("HEAD", *_USUAL_NAMES)]
    candidates += [f"refs/heads/{name}" for name in _USUAL_NAMES]
    for candidate in candidates:
        if candidate in targets:
            return _short_name(targets[candidate])

    # A repository with a single branch has no other to merge into, unless the clone has left the others out.
    prefixes = [f"refs/remotes/{remote}/" for remote in remotes]
    remote_branches = {name: name.removeprefix(each) for name in targets for each in prefixes if name.startswith(each)}
    names = {*remote_branches.values(), *(_short_name(name) for name in targets if name not in remote_branches)}
    if remotes and _lacks_branches(repository, remotes[0]):
        remote = shell.quote_word(remotes[0])
        fetch = "git fetch --unshallow" if repository.is_shallow else "git fetch"
        refspec = shell.quote_word(f"+refs/heads/*:refs/remotes/{remotes[0]}/*")
        command = f"{fetch} {remote} {refspec} && git remote set-head {remote} --auto"
        raise CommitUnavailable("this clone lacks the default branch", command)
    if len(names) > 1:
        raise CommitUnavailable("the default branch is unknown", "capi-rollout verify . --since BRANCH")
    return _short_name(next(iter(remote_branches), "HEAD"))


def _lacks_branches(repository: Repository, remote: str) -> bool:
    """Return whether the clone may have left out branches of the remote, as a CI checkout does."""
    refspecs = ""
    with suppress(CommitUnavailable):  # the remote has none
        refspecs = git_output(repository.root_path, "config", "--get-all", f"remote.{remote}.fetch")
    return repository.is_shallow or "*" not in refspecs


def _short_name(reference: str) -> str:
    return reference.removeprefix("refs/heads/").removeprefix("refs/remotes/")
