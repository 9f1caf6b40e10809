"""Find the objects that kustomize may rewrite with a feature that `plan` lacks, such as `replacements`.

Such an object can look the same at both commits and still change in the cluster. Its `BlindSpot` gives the reason.

There are two cases. `replacements`, `vars` and `transformers` can copy values between objects, so any changed file may
be the cause. The other unsupported keys, such as `images`, matter only if the settings of the build have changed.
"""

import os
from collections.abc import Iterator

from guards.shared.located import YamlNode
from workflows.gitops.accounting.fields import walk_leaves
from workflows.gitops.accounting.model import BlindSpot, GitRange
from workflows.gitops.accounting.readers import ApplierChange
from workflows.gitops.appliers.model import Applier
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.limits import UNSUPPORTED_KEYS, may_rewrite
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree
from workflows.manifests.kustomize import FILE_NAMES

_SUPPORTED_KEYS = {
    "apiVersion",
    "kind",
    "metadata",
    "resources",
    "bases",
    "components",
    "namespace",
    "namePrefix",
    "nameSuffix",
    "labels",
    "commonLabels",
    "commonAnnotations",
    "patches",
    "patchesStrategicMerge",
    "patchesJson6902",
    "configMapGenerator",
    "secretGenerator",
    "generatorOptions",
    "replicas",
    "sortOptions",
    "buildMetadata",
    "validators",
    # These only add objects.
    "generators",
    "helmCharts",
    "helmGlobals",
    "helmChartInflationGenerator",
}
"""The kustomization keys that leave each built object as kustomize would."""
_VALUE_COPYING_KEYS = ("replacements", *UNSUPPORTED_KEYS)  # the keys `replacements`, `vars` and `transformers`
_IMAGE_KEYS = {"images", "imageTags"}  # the keys that affect only objects with containers


def find_rewritten_objects(
    git_range: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that kustomize may rewrite with a feature that the built-in build lacks.

    `applier` is the Application, Flux object or folder that runs the builds. `change` lists the changed files that it
    reads, and the upstream files, which may have changed its own manifest or its variables.
    """
    for build in applier.builds:
        if build.is_from_kustomize_binary:  # the real kustomize has built it, and supports every feature
            continue

        if may_copy_values(tree, build):
            message = "its replacements, vars or transformers are not evaluated"
            blind_spot = BlindSpot(
                subject_name=applier.display_name,
                location=change.location,
                message=message,
                changed_files=change.changed_files | change.changed_upstream_files,
            )
            for built_object in build.objects:
                if may_rewrite(tree.document_cache, build, built_object):
                    yield built_object, blind_spot

        yield from _objects_rewritten_by_other_keys(git_range, change, tree, applier, build)


def may_copy_values(tree: Tree, build: Build) -> bool:
    """Return whether kustomize may copy values between the build's objects, for example with `replacements`."""
    for _, kustomization in read_kustomizations(tree, build):
        if any(kustomization.at(key) for key in _VALUE_COPYING_KEYS):
            return True
    return False


def read_kustomizations(tree: Tree, build: Build) -> Iterator[tuple[str, YamlNode]]:
    """Yield the folder and the parsed content of each kustomization in the build."""
    for folder in sorted(build.kustomize_folders):
        if kustomization := tree.document_cache.read_kustomization(folder):
            yield folder, kustomization


def _objects_rewritten_by_other_keys(
    git_range: GitRange, change: ApplierChange, tree: Tree, applier: Applier, build: Build
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that an unsupported kustomization key, such as `images`, may now rewrite differently.

    That takes a change of the build's settings: a kustomization, a file that the key names, or the applier itself.
    Editing a manifest or a patch is not enough.
    """
    keys = _other_unsupported_keys(tree, build)
    if not keys:
        return

    changed_settings = git_range.filter_changed_paths(_files_under_keys(tree, build, keys))
    changed_settings |= {path for path in change.changed_files if os.path.basename(path) in FILE_NAMES}
    if not (changed_settings or change.has_own_manifest_changed):
        return

    message = f"`{min(keys)}` in its kustomization is not evaluated"
    files = changed_settings | change.changed_upstream_files
    blind_spot = BlindSpot(
        subject_name=applier.display_name, location=change.location, message=message, changed_files=files
    )
    rewrites_only_images = keys <= _IMAGE_KEYS
    for built_object in build.objects:
        if not rewrites_only_images or _has_containers(built_object):
            yield built_object, blind_spot


def _other_unsupported_keys(tree: Tree, build: Build) -> set[str]:
    """Return the kustomization keys that the built-in build does not implement, apart from those that copy values."""
    keys = set()
    for _, kustomization in read_kustomizations(tree, build):
        for key in kustomization.entries():
            if key not in _SUPPORTED_KEYS and key not in _VALUE_COPYING_KEYS:
                keys.add(key)
        if any(entry.at("fields") for entry in kustomization.items("labels")):  # it can write to any field
            keys.add("labels")
    return keys


def _files_under_keys(tree: Tree, build: Build, keys: set[str]) -> Iterator[str]:
    """Yield every value of these keys as a path, because any of them may name a file."""
    for folder, kustomization in read_kustomizations(tree, build):
        for key in keys:
            setting = kustomization.at(key) or YamlNode("", kustomization.place)
            for _, value in walk_leaves(setting):
                yield os.path.normpath(f"{folder}/{value}")


def _has_containers(built_object: Object) -> bool:
    return any("containers" in path or "initContainers" in path for path, _ in walk_leaves(built_object.root))
