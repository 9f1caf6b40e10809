"""Report manifests that are never applied, because no kustomization lists them.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

import os
from collections.abc import Iterator

from workflows.verify.appliers.rendering import is_applier
from workflows.verify.findings import VerifyFinding, make_warning
from workflows.verify.objects import Object, objects_in
from workflows.verify.tree import Tree, folders_above, is_component


def check_unlisted_manifests(tree: Tree) -> Iterator[VerifyFinding]:
    """Warn about each relevant manifest that lies below a kustomization, but that no kustomization lists."""
    orphan_paths = set()  # the paths of the pools that no Argo CD or Flux object applies
    for applier, item in tree.applied_objects:
        if item.is_pool and not applier.manifest:
            orphan_paths |= {item.file_path, applier.folder}

    for document in tree.documents:
        path = document.place.path
        if not _is_unlisted(tree, path):
            continue

        nearest_folder = next(folder for folder in folders_above(path, tree.folder) if folder in tree.kustomize_folders)
        for item in objects_in(document):
            # An unlisted Application matters too, if it would have applied a pool that nothing else applies.
            is_relevant = item.is_checked_kind or _would_apply_any(item, orphan_paths)
            if is_relevant and not is_component(tree.document_cache, nearest_folder):
                text = f"is in no kustomization, expected in `resources` of {nearest_folder}: it is never applied"
                yield make_warning("unlisted", item, item.root.place, text)


def _is_unlisted(tree: Tree, path: str) -> bool:
    if path in tree.used_files:
        return False
    return tree.is_under_kustomization(path) and os.path.realpath(path) not in tree.used_real_paths


def _would_apply_any(manifest: Object, paths: set[str]) -> bool:
    """Return whether the manifest is an applier whose source folder is part of one of the paths."""
    flux_path = manifest.root.text("spec", "path")
    argo_cd_path = manifest.root.text("spec", "source", "path")
    folder = (flux_path or argo_cd_path).strip("./")
    return is_applier(manifest) and any(f"/{folder}/" in f"/{path}/" for path in paths)
