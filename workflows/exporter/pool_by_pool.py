"""Implement `export --only POOL`, which lets the user roll a change out to one pool at a time.

A cluster's worker pools share their exported files, so only the pool's own YAML documents are replaced in them.
"""

import re
from collections.abc import Iterable, Iterator

from workflows.exporter.changes import Change
from workflows.exporter.checksums import format_checksums, parse_pools, pool_name, without_checksums
from workflows.exporter.pool_files import CLUSTER_FILES
from workflows.site import Site
from workflows.yamls import plain as yamls
from workflows.yamls.header import GENERATED_HEADER


def exported_pool_names(site: Site) -> list[str]:
    """Return the names of the control planes and worker pools for which `export` generates manifests."""
    names = []
    for cluster in site.clusters:
        if cluster.overlay and cluster.control_plane:
            names.append(cluster.control_plane.name)
            names += [pool.name for pool in cluster.workers]
    return names


def select_files_of_pool(changes: Iterable[Change], pool: str) -> list[Change]:
    return [each for each in changes if each.path.name in CLUSTER_FILES and pool in parse_pools(each.new or "")]


def restrict_to_pool(changes: Iterable[Change], pool: str) -> Iterator[Change]:
    """Yield the file changes that export only `pool`.

    In each file, only that pool's YAML document is updated. The documents of the other pools stay as they are on disk.
    """
    for change in select_files_of_pool(changes, pool):
        new_documents = _split_by_pool(change.new or "")
        documents = _split_by_pool(change.old or GENERATED_HEADER)
        documents[pool] = new_documents[pool]

        new_text = GENERATED_HEADER + "---\n".join(documents.values())
        new_text += format_checksums(parse_pools(new_text))
        if new_text != change.old:
            yield Change(change.path, change.old, new_text)


def parse_pool_patches(text: str, pool: str) -> list[str] | None:
    """Return a pool's Talos patches from the text of an exported file, or None if the pool is not in it."""
    document = _split_by_pool(text).get(pool)
    if document is None:
        return None
    spec = yamls.load(document)["spec"]
    # The document is either a worker pool's TalosConfigTemplate or a TalosControlPlane.
    config = spec["template"]["spec"] if "template" in spec else spec["controlPlaneConfig"]["controlplane"]
    return list(config.get("strategicPatches", ()))


def _split_by_pool(text: str) -> dict[str, str]:
    """Return the YAML documents of an exported file by the name of their pool, in file order."""
    documents = {}
    for document in re.split(r"^---\n", without_checksums(text).removeprefix(GENERATED_HEADER), flags=re.MULTILINE):
        if manifest := yamls.load(document):
            documents[pool_name(manifest)] = document
    return documents
