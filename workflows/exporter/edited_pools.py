"""Refuse an export that would undo a hand edit of a generated pool, because that can replace or delete machines.

A pool on disk is not edited if it matches its checksum, or if the export would write the same objects. Otherwise the
first of these that is available decides:

1. Git. The pool is not edited if the config file, as committed with it, generates it.
2. A checksum that does not match. The pool is edited.
3. The file itself, if it has no checksums. The pool is edited if it differs in a field that no config key sets, or if
   it was saved after the config file.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import yaml

from guards.core.wording import join_truncated
from guards.shared.naming import CLUSTER_LABEL
from workflows.exporter.changes import Change
from workflows.exporter.checksums import Pools, compute_checksums, parse_pools, read_checksums
from workflows.exporter.errors import EditedPool
from workflows.exporter.history import find_commits, load_committed_configs, load_with_save_time
from workflows.exporter.overlay import CLUSTER_FILES, build_pool_files
from workflows.site import Site, SiteError
from workflows.site.model import loaded_file_of

_PATCHES = "strategicPatches"
_CONFIGURED_FIELDS = frozenset(
    {"apiVersion", "name", "namespace", "clusterName", CLUSTER_LABEL, "replicas", "version", "talosVersion"}
    | {"infrastructureRef", "infrastructureTemplate", "imageFactory", _PATCHES}
)
"""The fields of a pool's objects that the config file sets, with everything below them."""

_Fields = dict[tuple[str, ...], object]  # the values of an object that are no mappings, by their path


class _ConfigFile(NamedTuple):
    path: Path
    saved_at: int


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
    except (yaml.YAMLError, KeyError, TypeError):
        yield "it is no longer a list of Kubernetes objects"
        return

    new = parse_pools(change.new or "")
    recorded = read_checksums(change.old or "")
    for pool in dict.fromkeys([*old, *new]):
        if old.get(pool) == new.get(pool) or (recorded and recorded.get(pool) == actual.get(pool)):
            continue
        if _is_edited(site, root, change.path, pool, (old, new), has_checksums=bool(recorded)):
            yield f"{pool} {_describe_difference(pool, old, new)}"


def _is_edited(  # noqa: PLR0913
    site: Site, root: Path, path: PurePosixPath, pool: str, versions: tuple[Pools, Pools], *, has_checksums: bool
) -> bool:
    """Judge a pool that the export changes, and that no checksum vouches for."""
    old, new = versions
    config_file = _find_config_file(site)
    commits = find_commits(root / path, pool)
    if config_file and commits is not None:
        if not has_checksums:  # it may be an uncommitted export of the committed config
            commits = ["HEAD", *commits]
        if configs := list(load_committed_configs(config_file.path, root, commits)):
            return all(build_pool_files(config).get(path, {}).get(pool) != old.get(pool) for config in configs)
    if has_checksums:
        return True
    if pool in old and pool in new and any(map(_CONFIGURED_FIELDS.isdisjoint, _differing_fields(pool, old, new))):
        return True
    return config_file is not None and (root / path).stat().st_mtime_ns > config_file.saved_at


def _find_config_file(site: Site) -> _ConfigFile | None:
    """Return the file that defines the site's pools, or None if a Python program does."""
    if path := loaded_file_of(site):
        with suppress(SiteError):
            loaded, saved_at = load_with_save_time(path)
            if build_pool_files(loaded) == build_pool_files(site):
                return _ConfigFile(path, saved_at)
    return None


def _describe_difference(pool: str, old: Pools, new: Pools) -> str:
    """Say what the export would do to the pool. Patches can hold secrets, so they are not quoted."""
    if pool not in old:
        return "would be added again"
    if pool not in new or len(old[pool]) > 1:
        return "would lose an object"
    differences = []
    for path, (before, after) in _differing_fields(pool, old, new).items():
        values = "" if _PATCHES in path else f" ({before} → {after})"
        differences.append(".".join(path) + values)
    return f"would change in {join_truncated(differences)}"


def _differing_fields(pool: str, old: Pools, new: Pools) -> dict[tuple[str, ...], tuple[object, object]]:
    before, after = _flatten(old[pool][-1]), _flatten(new[pool][-1])
    values = {path: (before.get(path, "absent"), after.get(path, "absent")) for path in before | after}
    return {path: pair for path, pair in values.items() if pair[0] != pair[1]}


def _flatten(value: object, path: tuple[str, ...] = ()) -> _Fields:
    if not isinstance(value, dict) or not value:
        return {path: value}
    fields: _Fields = {}
    for key, child in value.items():
        fields |= _flatten(child, (*path, str(key)))
    return fields
