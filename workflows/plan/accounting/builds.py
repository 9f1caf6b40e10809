"""Find the objects of a changed build that may differ in more than the built-in build shows.

`plan` builds kustomizations with its own implementation of kustomize, which lacks some features and reads no Secret's
files. An object can therefore look the same at both commits and still change in the cluster. Each such object is paired
with a `BlindSpot`, which gives the reason: a failed build, an unsupported feature, an unread input of a generator,
ambiguous YAML, or a Flux variable of unknown value.

For example, a commit edits a file of a `secretGenerator`. Both builds show the same empty value in the Secret, so a
comparison of the builds alone would report that nothing changes.

`find_blind_spots` looks for the reasons in the order above. Its input is an `ApplierChange`, which describes one
applier across the two commits:

- `versions` has the applier at each commit, with that commit's tree. The helpers get one such pair at a time.
- `changed_files` are the changed files that it reads, and `changed_manifests` are the plain manifests among them.
- `has_own_manifest_changed` says that its own manifest, such as the Argo CD Application, is new, changed or gone.
- `changed_upstream_files` are the changed files that may have affected that manifest or its variables.
"""

import os
from collections.abc import Iterator
from typing import NamedTuple

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import walk_leaves
from workflows.plan.accounting.flux_variables import find_variable_blind_spots
from workflows.plan.accounting.model import BlindSpot, GitRange, Paths
from workflows.plan.accounting.readers import ApplierChange
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity
from workflows.verify.kustomize import generators
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.limits import UNSUPPORTED_KEYS, may_rewrite
from workflows.verify.objects import Object
from workflows.verify.tree import AppliedObject, Tree
from workflows.yamls.ambiguous import find_ambiguous_change
from workflows.yamls.located import SourceLocation, YamlNode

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
_VALUE_COPYING_KEYS = ("replacements", *UNSUPPORTED_KEYS)
_IMAGE_KEYS = {"images", "imageTags"}


class _BuildFailure(NamedTuple):
    blind_spot: BlindSpot
    only_file: str | None = None
    """The file whose objects are affected. None if all objects of the applier are."""

    def affects(self, built_object: Object) -> bool:
        return self.only_file is None or built_object.file_path == self.only_file


def find_blind_spots(commits: GitRange, change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield each object of the applier that may change although its built manifest does not, with the reason.

    The objects of both commits are included, and an object is yielded once for each reason.
    """
    if not (change.changed_files or change.has_own_manifest_changed):
        return

    for tree, applier in change.applier_versions:
        for failure in _build_failures(commits, change, tree, applier):
            for applied_object in _objects_hidden_by(failure, change):
                yield applied_object, failure.blind_spot

        for find_objects in (_rewritten_objects, _generated_objects, _ambiguous_objects):
            for built_object, blind_spot in find_objects(commits, change, tree, applier):
                yield (applier, built_object), blind_spot

    yield from find_variable_blind_spots(change)


def _objects_hidden_by(failure: _BuildFailure, change: ApplierChange) -> Iterator[AppliedObject]:
    """Yield the affected objects of both commits. A failure in one hides the difference from the other too."""
    for _, applier in change.applier_versions:
        for built_object in applier.objects:
            if failure.affects(built_object):
                yield applier, built_object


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


def _build_failures(commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier) -> Iterator[_BuildFailure]:
    """Yield the reasons why the applier's build fails in one commit.

    A build that fails applies nothing, so its fix also applies every change since it broke.
    """
    files = change.changed_files | change.changed_upstream_files
    is_plain_folder = applier.display_name.startswith("folder ")  # its files are not known to be applied together
    relevant_files = change.changed_files if is_plain_folder else applier.file_paths
    for path in sorted(tree.document_cache.findings_by_path.keys() & relevant_files):
        only_file = path if is_plain_folder else None
        parse_error = tree.document_cache.findings_by_path[path][0]
        blind_spot = BlindSpot(
            subject_name=path, location=parse_error.place, message="cannot be parsed", changed_files=files
        )
        yield _BuildFailure(blind_spot, only_file)

    # The rule `unread` reports a limit of this tool, which does not make the real build fail.
    build_problems = [problem for problem in applier.findings if problem.rule != "unread"]
    errors = [problem for problem in build_problems if problem.severity is Severity.ERROR]
    if errors:
        text = "does not build"
        if tree is not commits.after:
            text = "did not build before, so earlier changes may be pending"
        blind_spot = BlindSpot(
            subject_name=applier.display_name, location=errors[0].place, message=text, changed_files=files
        )
        yield _BuildFailure(blind_spot)


def _rewritten_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that kustomize may rewrite with a feature that the built-in build lacks."""
    for build in applier.builds:
        if build.is_from_kustomize_binary:  # the real kustomize has built it, and supports every feature
            continue

        if may_copy_values(tree, build):
            text = "its replacements, vars or transformers are not evaluated"
            blind_spot = BlindSpot(
                subject_name=applier.display_name,
                location=change.location,
                message=text,
                changed_files=change.changed_files | change.changed_upstream_files,
            )
            for built_object in build.objects:
                if may_rewrite(tree.document_cache, build, built_object):
                    yield built_object, blind_spot

        yield from _objects_under_unsupported_keys(commits, change, tree, applier, build)


def _objects_under_unsupported_keys(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier, build: Build
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that an unsupported kustomization key, such as `images`, may now rewrite differently.

    That takes a change of the build's settings: a kustomization, a file that the key names, or the applier itself.
    Editing a manifest or a patch is not enough.
    """
    keys = _unsupported_keys(tree, build)
    if not keys:
        return

    changed_settings = commits.filter_changed_paths(_files_under_keys(tree, build, keys))
    changed_settings |= {path for path in change.changed_files if os.path.basename(path) in FILE_NAMES}
    if not (changed_settings or change.has_own_manifest_changed):
        return

    text = f"`{min(keys)}` in its kustomization is not evaluated"
    files = changed_settings | change.changed_upstream_files
    blind_spot = BlindSpot(
        subject_name=applier.display_name, location=change.location, message=text, changed_files=files
    )
    rewrites_only_images = keys <= _IMAGE_KEYS
    for built_object in build.objects:
        if not rewrites_only_images or _has_containers(built_object):
            yield built_object, blind_spot


def _unsupported_keys(tree: Tree, build: Build) -> set[str]:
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


def _generated_objects(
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


def _ambiguous_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that depend on changed YAML which parsers read in different ways."""
    for path in sorted(change.changed_files):
        new_text = commits.after.document_cache.read_text(path) or ""
        old_text = commits.before.document_cache.read_text(path) or ""
        ambiguity = find_ambiguous_change(new_text, old_text)
        if not ambiguity:
            continue

        text = f"parsers of YAML differ on {ambiguity.description}"
        blind_spot = BlindSpot(
            subject_name=path,
            location=SourceLocation(path, ambiguity.line),
            message=text,
            changed_files=frozenset([path]),
        )
        # A plain manifest affects only its own objects, whereas a patch can affect all of them.
        affects_all_objects = path not in change.changed_manifests
        for built_object in applier.objects:
            if affects_all_objects or path in commits.filter_changed_paths([built_object.file_path]):
                yield built_object, blind_spot
