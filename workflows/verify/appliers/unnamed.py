"""Collect the folders and kustomizations that no Argo CD or Flux object refers to, but that a user may apply."""

import os
from collections import Counter

from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.transforms import Identity, object_identity
from workflows.verify.objects import Object, group_pairs


def build_manual_appliers(context: RenderContext, roots: list[str], plain_files: list[str], top: str) -> list[Applier]:
    """Build the kustomizations and manifest folders that nothing in the repository refers to.

    A user may apply any of them by hand, so each is returned as a separate source of deployed objects.
    """
    appliers = [
        Applier(f"kustomization {root}", Engine.UNKNOWN, [context.kustomize_builder.build(root)]) for root in roots
    ]
    for folder, paths in _group_files(context, plain_files, top).items():
        build = Build(folder, _read_objects(context, paths), file_paths=set(paths))
        appliers.append(Applier(f"folder {folder}", Engine.UNKNOWN, [build]))
    return appliers


def _group_files(context: RenderContext, paths: list[str], top: str) -> dict[str, list[str]]:
    """Split the files into groups that a user may apply together, keyed by folder.

    Normally all files form one group. But two folders that define the same object are assumed to be separate
    installations.

    For example, if `sites/a` and `sites/b` define the same object, there are up to four groups: `sites/a`, `sites/b`,
    the rest of `sites`, and the files outside `sites`.
    """
    by_folder = group_pairs((_first_folder(path, top), path) for path in paths)
    identities = {}
    definition_counts = Counter[Identity]()
    for folder, files in by_folder.items():
        identities[folder] = [object_identity(item) for item in _read_objects(context, files) if item.is_checked_kind]
        definition_counts.update(identities[folder])

    common_files: list[str] = []
    separate_groups: dict[str, list[str]] = {}
    for folder, files in by_folder.items():
        if folder != top and any(definition_counts[key] > 1 for key in identities[folder]):
            separate_groups |= _group_files(context, files, folder)
        else:
            common_files += files
    return {top: common_files, **separate_groups} if common_files else separate_groups


def _first_folder(path: str, top: str) -> str:
    """Return the subfolder of `top` that leads to the file, or `top` if the file is right there."""
    first, slash, _ = os.path.relpath(path, top).partition("/")
    return os.path.normpath(f"{top}/{first}") if slash else top


def _read_objects(context: RenderContext, paths: list[str]) -> list[Object]:
    objects = []
    for path in paths:
        objects += context.document_cache.read_objects(path)
    return objects
