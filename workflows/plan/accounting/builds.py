"""Find the objects of a changed build that may differ in more than the built-in build shows.

`plan` builds kustomizations with its own implementation of kustomize, which lacks some features and reads no Secret's
files. An object can therefore look the same at both commits and still change in the cluster. Each such object is paired
with a `BlindSpot`, which gives the reason: a failed build, an unsupported feature, an unread input of a generator,
ambiguous YAML, or a Flux variable of unknown value.
"""

import os
from collections.abc import Iterator

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import plain_at, walk_leaves
from workflows.plan.accounting.model import BlindSpot, GitRange, Paths
from workflows.plan.accounting.readers import ApplierChange, value_references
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
    "generators",
    "helmCharts",
    "helmGlobals",
    "helmChartInflationGenerator",
}
"""The kustomization keys that leave each built object as kustomize would. The last ones only add objects."""
_VALUE_COPYING_KEYS = ("replacements", *UNSUPPORTED_KEYS)
_IMAGE_KEYS = {"images", "imageTags"}


def find_blind_spots(commits: GitRange, change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield each object of the applier that may change although its built manifest does not, with the reason.

    The objects of both commits are included, and an object is yielded once for each reason.
    """
    if not (change.changed_files or change.is_edited):
        return

    for tree, applier in change.versions:
        for only_file, blind_spot in _build_failures(commits, change, tree, applier):
            for _, owner in change.versions:  # a failure in one commit hides the difference from the other too
                for item in owner.objects:
                    if only_file is None or item.path == only_file:
                        yield (owner, item), blind_spot

        for find_objects in (_rewritten_objects, _generated_objects, _ambiguous_objects):
            for item, blind_spot in find_objects(commits, change, tree, applier):
                yield (applier, item), blind_spot

    yield from _objects_with_unknown_variables(change)


def copies_values(tree: Tree, build: Build) -> bool:
    """Return whether kustomize may copy values between the build's objects, for example with `replacements`."""
    return any(any(map(content.at, _VALUE_COPYING_KEYS)) for _, content in read_kustomizations(tree, build))


def read_kustomizations(tree: Tree, build: Build) -> Iterator[tuple[str, YamlNode]]:
    """Yield the folder and the parsed content of each kustomization in the build."""
    for folder in sorted(build.folders):
        if content := tree.sources.kustomization(folder):
            yield folder, content


def _build_failures(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[str | None, BlindSpot]]:
    """Yield why the build fails in one commit, with the only file that this affects, or None if it affects all.

    A build that fails applies nothing, so its fix also applies every change since it broke.
    """
    files = change.changed_files | change.upstream_files
    is_plain_folder = applier.label.startswith("folder ")  # its files are not known to be applied together
    relevant_files = change.changed_files if is_plain_folder else applier.files
    for path in sorted(tree.sources.problems.keys() & relevant_files):
        only_file = path if is_plain_folder else None
        parse_error = tree.sources.problems[path][0]
        yield only_file, BlindSpot(name=path, location=parse_error.place, text="cannot be parsed", files=files)

    errors = [problem for problem in applier.problems if problem.level is Severity.ERROR and problem.rule != "unread"]
    if errors:
        text = "does not build" if tree is commits.after else "did not build before, so earlier changes may be pending"
        yield None, BlindSpot(name=applier.label, location=errors[0].place, text=text, files=files)


def _rewritten_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that kustomize may rewrite with a feature that the built-in build lacks."""
    for build in applier.builds:
        if build.by_kustomize:  # the real kustomize has built it, and supports every feature
            continue

        if copies_values(tree, build):
            text = "its replacements, vars or transformers are not evaluated"
            blind_spot = BlindSpot(
                name=applier.label,
                location=change.location,
                text=text,
                files=change.changed_files | change.upstream_files,
            )
            yield from ((item, blind_spot) for item in build.objects if may_rewrite(tree.sources, build, item))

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

    changed_settings = commits.filter_changed(_files_under_keys(tree, build, keys))
    changed_settings |= {path for path in change.changed_files if os.path.basename(path) in FILE_NAMES}
    if not (changed_settings or change.is_edited):
        return

    text = f"`{min(keys)}` in its kustomization is not evaluated"
    files = changed_settings | change.upstream_files
    blind_spot = BlindSpot(name=applier.label, location=change.location, text=text, files=files)
    rewrites_only_images = keys <= _IMAGE_KEYS
    for item in build.objects:
        if not rewrites_only_images or _has_containers(item):
            yield item, blind_spot


def _unsupported_keys(tree: Tree, build: Build) -> set[str]:
    """Return the kustomization keys that the built-in build does not implement, apart from those that copy values."""
    keys = set()
    for _, content in read_kustomizations(tree, build):
        keys |= content.entries().keys() - _SUPPORTED_KEYS - set(_VALUE_COPYING_KEYS)
        if any(entry.at("fields") for entry in content.items("labels")):  # it can write to any field
            keys.add("labels")
    return keys


def _files_under_keys(tree: Tree, build: Build, keys: set[str]) -> Iterator[str]:
    """Yield every value of these keys as a path, because any of them may name a file."""
    for folder, content in read_kustomizations(tree, build):
        for key in keys:
            for _, value in walk_leaves(content.at(key) or YamlNode("", content.place)):
                yield os.path.normpath(f"{folder}/{value}")


def _has_containers(item: Object) -> bool:
    return any("containers" in path or "initContainers" in path for path, _ in walk_leaves(item.root))


def _generated_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the generated ConfigMaps and Secrets that have a changed input which the build did not read."""
    if change.changed_files == change.changed_manifests:  # only manifests have changed
        return
    for build in applier.builds:
        if build.by_kustomize:
            continue
        for folder, kind, entry in _generator_entries(tree, build):
            files = _unread_inputs(commits, tree, folder, kind, entry)
            if not files:
                continue

            name = entry.text("name")
            blind_spot = BlindSpot(
                name=applier.label,
                location=entry.place,
                text=f"the files of the generated {kind} {name} are not read",
                files=files,
            )
            for item in build.objects:
                if item.kind == kind and name in item.name:  # it may have got a prefix or a suffix
                    yield item, blind_spot


def _generator_entries(tree: Tree, build: Build) -> Iterator[tuple[str, str, YamlNode]]:
    """Yield the folder, the generated kind and the YAML of each `configMapGenerator` or `secretGenerator` entry."""
    for folder, content in read_kustomizations(tree, build):
        for key, kind in generators.GENERATED_KINDS.items():
            for entry in content.items(key):
                yield folder, kind, entry


def _unread_inputs(commits: GitRange, tree: Tree, folder: str, kind: str, entry: YamlNode) -> Paths:
    """Return the changed files of a generator entry that the build did not read.

    The built-in build reads no file of a Secret, and none that is not text.
    """
    paths = [os.path.normpath(f"{folder}/{file}") for _, _, file in generators.list_source_files(entry)]
    if kind != "Secret":
        return commits.filter_changed(path for path in paths if not tree.sources.text(path))
    if paths and _has_generator_entry_changed(commits, folder, entry):
        paths.append(entry.place.path)
    return commits.filter_changed(paths)


def _has_generator_entry_changed(commits: GitRange, folder: str, entry: YamlNode) -> bool:
    """Return whether one of the two commits lacks this exact `secretGenerator` entry."""
    for tree in commits.trees:
        content = tree.sources.kustomization(folder)
        entries = content.items("secretGenerator") if content is not None else ()
        if entry.to_python() not in [other.to_python() for other in entries]:
            return True
    return False


def _ambiguous_objects(
    commits: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that depend on changed YAML which parsers read in different ways."""
    for path in sorted(change.changed_files):
        new_text = commits.after.sources.text(path) or ""
        old_text = commits.before.sources.text(path) or ""
        ambiguity = find_ambiguous_change(new_text, old_text)
        if not ambiguity:
            continue

        text = f"parsers of YAML differ on {ambiguity.description}"
        blind_spot = BlindSpot(
            name=path, location=SourceLocation(path, ambiguity.line), text=text, files=frozenset([path])
        )
        # A plain manifest affects only its own objects, whereas a patch can affect all of them.
        affects_all_objects = path not in change.changed_manifests
        for item in applier.objects:
            if affects_all_objects or path in commits.filter_changed([item.path]):
                yield item, blind_spot


def _objects_with_unknown_variables(change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield the objects in which Flux's variable substitution may now give another result.

    A source of variables that is not read, such as a Secret, may set any variable. Even if the Secret stays the same,
    an object changes when it starts to use another of those variables.
    """
    after, before = change.after, change.before
    if not (after and after.manifest and before and before.manifest):
        return

    knows_all_values = _knows_all_values(after) and _knows_all_values(before)
    is_post_build_changed = _post_build(after.manifest) != _post_build(before.manifest)
    if knows_all_values and not is_post_build_changed:
        return

    old_uses = {before.object_key(item): uses for item, uses in find_variable_uses(before)}
    for item, uses in find_variable_uses(after):
        if knows_all_values:  # only values are substituted here, but Flux substitutes keys too
            may_differ = any("${" in str(path) for path, _ in walk_leaves(item.root))
        else:
            has_use_changed = uses != old_uses.get(after.object_key(item), uses)
            may_differ = has_use_changed or (bool(uses) and is_post_build_changed)
        if may_differ:
            text = "its variables, or their use, have changed, and not all their values are known"
            files = change.shared_inputs | (change.changed_files & {item.path})
            yield (after, item), BlindSpot(name=after.label, location=change.location, text=text, files=files)


def _knows_all_values(applier: Applier) -> bool:
    """Return whether all of the applier's variables come from ConfigMaps in this repository."""
    return all(source and source.kind == "ConfigMap" for _, source in value_references(applier))


def _post_build(kustomization: Object) -> str:
    return repr(plain_at(kustomization.root, "spec", "postBuild"))


def find_variable_uses(applier: Applier) -> Iterator[tuple[Object, list[str]]]:
    """Yield each object of a Flux Kustomization with its fields that have a variable, before the substitution."""
    for build in applier.builds:
        for item, unfilled in zip(build.objects, build.unsubstituted_objects, strict=False):
            fields = map(repr, walk_leaves(unfilled.root))
            yield item, sorted(field for field in fields if "${" in field)
