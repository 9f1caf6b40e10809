"""Read the overlay that is on disk, and plan the changes that bring it up to date. Nothing here writes a file."""

from collections.abc import Iterator
from pathlib import Path, PurePosixPath

import yaml

from workflows.exporter.changes import Change
from workflows.exporter.disk import list_files, read_normalized
from workflows.exporter.errors import HandWritten, Unreadable
from workflows.exporter.overlay import (
    BUNDLE_FOLDER,
    CONTROL_PLANE_FILE,
    OVERLAY_ROOT,
    WORKER_CONFIG_FILE,
    exported_folders,
)
from workflows.exporter.pool_by_pool import parse_pool_patches
from workflows.manifests import kustomize
from workflows.site import Cluster, Pool, Site
from workflows.yamls.header import GENERATED_HEADER


def require_generated_bundle(root: Path) -> None:
    """Raise HandWritten if the user has their own kustomization in the bundle's folder."""
    for name in kustomize.FILE_NAMES:
        text = read_normalized(root / BUNDLE_FOLDER / name)
        if text and not text.startswith(GENERATED_HEADER):
            raise HandWritten(BUNDLE_FOLDER / name)


def read_exported_patches(root: Path, cluster: Cluster, pool: Pool) -> list[str] | None:
    """Return a pool's Talos patches from the overlay on disk, or None if the pool has not been exported."""
    file_name = CONTROL_PLANE_FILE if pool is cluster.control_plane else WORKER_CONFIG_FILE
    path = OVERLAY_ROOT / str(cluster.overlay) / file_name
    text = read_normalized(root / path)
    if not text or not text.startswith(GENERATED_HEADER):
        return None
    try:
        return parse_pool_patches(text, pool.name)
    except (yaml.YAMLError, KeyError, TypeError, AttributeError) as error:
        raise Unreadable(path, "it is not as export wrote it, so the exported patches are unknown") from error


def plan_updates(root: Path, text_by_path: dict[PurePosixPath, str]) -> list[Change]:
    """Return a change for each file whose text differs on disk. Raise HandWritten if one is not a generated file."""
    changes = []
    for path, new in text_by_path.items():
        old = read_normalized(root / path)
        if old is not None and not old.startswith(GENERATED_HEADER):
            raise HandWritten(path)
        if old != new:
            changes.append(Change(path, old, new))
    return changes


def plan_deletions(site: Site, root: Path, text_by_path: dict[PurePosixPath, str]) -> Iterator[Change]:
    """Yield the deletions of generated files that the config file no longer produces."""
    for path in existing_files(site, root):
        if path.suffix != ".yaml":
            continue
        old = read_normalized(root / path) or ""
        if path not in text_by_path and old.startswith(GENERATED_HEADER):
            yield Change(path, old, None)


def existing_files(site: Site, root: Path) -> Iterator[PurePosixPath]:
    for folder in exported_folders(site):
        yield from list_files(root, folder)
