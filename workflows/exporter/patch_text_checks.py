"""Check how a pool's Talos patches are written: their size, unquoted values and byte order marks."""

import json
from collections.abc import Callable, Sequence

from workflows.exporter.patch_findings import PatchFindings, PoolPatches
from workflows.site import Cluster, Pool
from workflows.site.patch_source import KEEP_BOM_KEY
from workflows.site.patch_values import find_altered_scalars
from workflows.yamls.input_files import BOM, MIB

MAX_POOL_BYTES = MIB
"""Maximum total size of a pool's Talos patches.

It equals the size limit of the Secret that stores a machine's configuration.
"""
MAX_ANNOTATION_BYTES = 256 * 1024
"""Kubernetes' size limit for annotations, into which client-side apply copies the whole object."""

ExportedPatchReader = Callable[[Cluster, Pool], Sequence[str] | None]
"""A function that returns a pool's patches from the existing overlay, or None if the pool is not there."""


def check_size(patches: PoolPatches, findings: PatchFindings) -> None:
    """Report patches that are too large together. The message points at the largest one."""
    pool = patches.pool
    largest = max(patches.sources, key=lambda source: len(source.text))
    size = sum(len(text.encode()) for text in pool.strategic_patches)
    if size > MAX_POOL_BYTES:
        text = (
            f"the pool's patches are too large: {size:,} bytes, and a machine configuration must fit a Secret of 1 MiB."
            " Load large manifests with cluster.extraManifests"
        )
        findings.add(pool, largest.place, text)
    elif len(json.dumps(pool.strategic_patches)) > MAX_ANNOTATION_BYTES:
        text = "the pool's patches exceed 256 KiB, too large for client-side apply: use server-side apply"
        findings.add(pool, largest.place, text, error=False)


def check_unquoted_values(patches: PoolPatches, findings: PatchFindings) -> None:
    """Report unquoted values that would change when the patch is serialized, such as `off` to `false`."""
    for source in patches.sources:
        if not source.serialized:
            continue  # its text reaches Talos unchanged
        for value in find_altered_scalars(source.documents[0]):
            text = (
                f"{value.dotted_path}: unquoted {value.original_text} would reach Talos as {value.serialized_text}. "
                f"To keep a pool as earlier releases exported it, write {value.serialized_text}. "
                f'To pass the text, write "{value.original_text}"; that replaces the machines of an existing pool'
            )
            findings.add(patches.pool, value.place, text)


def check_boms(patches: PoolPatches, read_exported: ExportedPatchReader, findings: PatchFindings) -> None:
    """Report Talos patch files that start with a byte order mark, which `export` strips.

    Earlier releases kept the mark, so stripping it can change a pool's spec and replace its machines.
    """
    keep_advice = f"add `{KEEP_BOM_KEY}: true` beside `file`"
    for source in patches.sources:
        if not source.dropped_bom:
            continue

        exported_patches = read_exported(patches.cluster, patches.pool)
        if exported_patches is None:
            text = (
                "the file's byte order mark is not exported. If an earlier release exported this file with it, "
                f"{keep_advice}, or the pool's machines are replaced"
            )
            findings.add(patches.pool, source.place, text, error=False)
        elif BOM + source.text in exported_patches:
            text = (
                "the file was exported with its byte order mark, and dropping it replaces the pool's machines. "
                f"To keep them, {keep_advice}. To replace them, save the file without the mark"
            )
            findings.add(patches.pool, source.place, text)
