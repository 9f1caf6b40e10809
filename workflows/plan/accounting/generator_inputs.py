"""Find the ConfigMaps and Secrets that kustomize generates from changed files which `plan` does not read.

If a file of a `secretGenerator` is edited, for example, both commits build the same empty Secret.
"""

import os
from collections.abc import Iterator

from workflows.plan.accounting.kustomize_features import (
    read_kustomizations,
)
from workflows.plan.accounting.model import BlindSpot, GitRange, Paths
from workflows.plan.accounting.readers import ApplierChange
from workflows.verify.appliers.model import Applier
from workflows.verify.kustomize import generators
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode


def find_generated_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the generated ConfigMaps and Secrets that have a changed input which the build did not read."""
    if change.changed_files == change.changed_manifests:  # only manifests have changed
        return
    for build in applier.builds:
        if build.is_from_kustomize_binary:
            continue
        for folder, kind, entry in _generator_entries(tree, build):
            files = _unread_inputs(commits, tree, folder, kind, entry)
            if not files:
                continue

            name = entry.text("name")
            blind_spot = BlindSpot(
                subject_name=applier.display_name,
                location=entry.place,
                message=f"the files of the generated {kind} {name} are not read",
                changed_files=files,
            )
            for built_object in build.objects:
                if built_object.kind == kind and name in built_object.name:  # it may have got a prefix or a suffix
                    yield built_object, blind_spot


def _generator_entries(tree: Tree, build: Build) -> Iterator[tuple[str, str, YamlNode]]:
    """Yield the folder, the generated kind and the YAML of each `configMapGenerator` or `secretGenerator` entry."""
    for folder, kustomization in read_kustomizations(tree, build):
        for key, kind in generators.GENERATED_KINDS.items():
            for entry in kustomization.items(key):
                yield folder, kind, entry


def _unread_inputs(commits: GitRange, tree: Tree, folder: str, kind: str, entry: YamlNode) -> Paths:
    """Return the changed files of a generator entry that the build did not read.

    The built-in build reads no file of a Secret, and none that is not text.
    """
    paths = [os.path.normpath(f"{folder}/{file}") for _, _, file in generators.list_source_files(entry)]
    if kind != "Secret":
        return commits.filter_changed_paths(path for path in paths if not tree.document_cache.read_text(path))

    # An edit of the entry itself, such as another file name, also changes the Secret.
    if paths and _has_generator_entry_changed(commits, folder, entry):
        paths.append(entry.place.path)
    return commits.filter_changed_paths(paths)


def _has_generator_entry_changed(commits: GitRange, folder: str, entry: YamlNode) -> bool:
    """Return whether one of the two commits lacks this exact `secretGenerator` entry."""
    for tree in commits.trees:
        kustomization = tree.document_cache.read_kustomization(folder)
        if kustomization is None:
            return True
        entries = [other.to_python() for other in kustomization.items("secretGenerator")]
        if entry.to_python() not in entries:
            return True
    return False
