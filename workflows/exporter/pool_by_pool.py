"""Export only one pool's manifests. The other pools' manifests in the same files stay as they are on disk."""

import re
from collections.abc import Iterable, Iterator

from workflows.exporter.changes import Change
from workflows.exporter.overlay import CLUSTER_FILES, HEADER
from workflows.site import Site
from workflows.yamls import plain as yamls

CONTENT_HASH = re.compile(r"-[0-9a-f]{8}$")
"""The content hash at the end of a TalosConfigTemplate's name."""


def pools(site: Site) -> list[str]:
    """Return the names of the control planes and worker pools for which `export` generates manifests."""
    exported = [cluster for cluster in site.clusters if cluster.overlay and cluster.control_plane]
    return [pool.name for each in exported for pool in (each.control_plane, *each.workers) if pool]


def of_pool(changes: Iterable[Change], pool: str) -> Iterator[Change]:
    """Yield the file changes that export only `pool`.

    In each file, only that pool's YAML document is updated. The documents of the other pools stay as they are on disk.
    """
    for change in changes:
        if change.path.name in CLUSTER_FILES and change.new is not None:
            wanted = _documents(change.new)
            documents = _documents(change.old or HEADER) | {name: wanted[name] for name in wanted if name == pool}
            new = HEADER + "---\n".join(documents.values())
            if documents and new != change.old:
                yield Change(change.path, change.old, new)


def patches_in(text: str, pool: str) -> list[str] | None:
    """Return a pool's Talos patches from the text of a generated TalosConfigTemplate or TalosControlPlane file, or None
    if the pool is not in it.
    """
    document = _documents(text).get(pool)
    if document is None:
        return None
    spec = yamls.load(document)["spec"]
    config = spec["template"]["spec"] if "template" in spec else spec["controlPlaneConfig"]["controlplane"]
    return list(config.get("strategicPatches", ()))


def _documents(text: str) -> dict[str, str]:
    """Split an exported file into its YAML documents, and return a mapping from pool name to
    document, in file order.
    """
    found = re.split(r"^---\n", text.removeprefix(HEADER), flags=re.MULTILINE) if text != HEADER else []
    return {_pool(yamls.load(document)): document for document in found}


def _pool(manifest: dict[str, dict[str, str]]) -> str:
    name = manifest["metadata"]["name"]
    return CONTENT_HASH.sub("", name) if str(manifest["kind"]) == "TalosConfigTemplate" else name
