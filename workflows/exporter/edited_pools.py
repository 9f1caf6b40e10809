"""Refuse an export that would undo a hand edit of a generated pool, because that can replace or delete machines.

A pool on disk is not edited if it matches its checksum, or if the export would write the same objects. Otherwise the
first of these that is available decides:

1. Git. The pool is not edited if the config file, as committed with it, generates it.
2. A checksum that does not match. The pool is edited.

Without either, nothing tells an edit from a change of the config file, so that is refused too.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

import yaml

from workflows.exporter.changes import Change
from workflows.exporter.checksums import Pools, compute_checksums, parse_pools, read_checksums
from workflows.exporter.errors import EditedPool
from workflows.exporter.history import find_commits, load_committed_configs
from workflows.exporter.pool_files import CLUSTER_FILES, build_pool_files, describe_difference
from workflows.site import Site, SiteError
from workflows.site.model import load, loaded_file_of

_DOUBT = (
    ". It has no checksum, so it may have been edited. If you have only changed the config, undo that change, export, "
    "and make it again"
)


def protect_edited_pools(site: Site, root: Path, changes: Iterable[Change]) -> None:
    """Raise `EditedPool` if one of the changes overwrites or deletes a pool that was edited by hand."""
    edits = {}
    for change in changes:
        is_existing_pool_file = change.path.name in CLUSTER_FILES and change.old is not None
        if is_existing_pool_file and (descriptions := list(_describe_edits(site, root, change))):
            edits[change.path] = descriptions
    if edits:
        raise EditedPool(root, edits)


def _describe_edits(site: Site, root: Path, change: Change) -> Iterator[str]:
    try:
        old = parse_pools(change.old or "")
        actual = compute_checksums(old)
    except yaml.YAMLError, KeyError, TypeError:
        yield "it is no longer a list of Kubernetes objects"
        return

    new = parse_pools(change.new or "")
    recorded = read_checksums(change.old or "")
    for pool in dict.fromkeys([*old, *new]):
        if old.get(pool) == new.get(pool) or (recorded and recorded.get(pool) == actual.get(pool)):
            continue
        is_generated = _is_generated_in_git(site, root, change.path, pool, old, has_checksums=bool(recorded))
        if not is_generated:
            doubt = _DOUBT if is_generated is None and not recorded else ""
            yield f"{pool} {describe_difference(pool, old, new)}{doubt}"


def _is_generated_in_git(  # noqa: PLR0913
    site: Site, root: Path, path: PurePosixPath, pool: str, old: Pools, *, has_checksums: bool
) -> bool | None:
    """Return whether the config that was committed with the pool generates it, or None if git does not tell."""
    config_file = _find_config_file(site)
    commits = find_commits(root / path, pool)
    if config_file is None or commits is None:
        return None
    if not has_checksums:  # it may be an uncommitted export of the committed config
        commits = ["HEAD", *commits]
    configs = list(load_committed_configs(config_file, root, commits))
    if not configs:
        return None
    return any(build_pool_files(config).get(path, {}).get(pool) == old.get(pool) for config in configs)


def _find_config_file(site: Site) -> Path | None:
    """Return the file that defines the site's pools, or None if a Python program does."""
    if path := loaded_file_of(site):
        with suppress(SiteError):
            if build_pool_files(load(path)) == build_pool_files(site):
                return path
    return None
