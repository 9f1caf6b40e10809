"""Find the objects of a changed build that may differ in more than the built-in build shows.

`plan` builds kustomizations with its own implementation of kustomize, which lacks some features and reads no Secret's
files. An object can therefore look the same at both commits and still change in the cluster. Each such object is paired
with a `BlindSpot`, which gives the reason: a failed build, an unsupported feature, an unread input of a generator,
ambiguous YAML, or a Flux variable of unknown value.

For example, a commit edits a file of a `secretGenerator`. Both builds show the same empty value in the Secret, so a
comparison of the builds alone would report that nothing changes.
"""

import os
from collections.abc import Iterator
from typing import NamedTuple

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.accounting.fields import plain_value_at, walk_leaves
from workflows.gitops.accounting.kustomize_features import find_rewritten_objects, read_kustomizations
from workflows.gitops.accounting.model import BlindSpot, GitRange, Paths
from workflows.gitops.accounting.readers import ApplierChange, value_references
from workflows.gitops.appliers.model import Applier
from workflows.gitops.findings import Severity
from workflows.gitops.kustomize import generators
from workflows.gitops.kustomize.build import Build
from workflows.gitops.objects import Object
from workflows.gitops.tree import AppliedObject, Tree
from workflows.yamls.ambiguous import find_ambiguous_change


class _BuildFailure(NamedTuple):
    blind_spot: BlindSpot
    only_file: str | None = None  # the file whose objects are affected; None if all objects of the applier are

    def affects(self, built_object: Object) -> bool:
        return self.only_file is None or built_object.file_path == self.only_file


def find_blind_spots(git_range: GitRange, change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield each object of the applier that may change although its built manifest does not, with the reason.

    The objects of both commits are included, and an object is yielded once for each reason.
    """
    if not (change.changed_files or change.has_own_manifest_changed):
        return

    for tree, applier in change.applier_versions:
        for failure in _build_failures(git_range, change, tree, applier):
            for applied_object in _objects_hidden_by(failure, change):
                yield applied_object, failure.blind_spot

        for find_objects in (find_rewritten_objects, _find_generated_objects, _ambiguous_objects):
            for built_object, blind_spot in find_objects(git_range, change, tree, applier):
                yield (applier, built_object), blind_spot

    yield from _find_variable_blind_spots(change)


def _objects_hidden_by(failure: _BuildFailure, change: ApplierChange) -> Iterator[AppliedObject]:
    """Yield the affected objects of both commits. A failure in one hides the difference from the other too."""
    for _, applier in change.applier_versions:
        for built_object in applier.objects:
            if failure.affects(built_object):
                yield applier, built_object


def _build_failures(
    git_range: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[_BuildFailure]:
    """Yield the reasons why the applier's build fails in one commit.

    A build that fails applies nothing, so its fix also applies every change since it broke.
    """
    # The cause is a file that the applier reads, or an upstream file, which defines the applier or its variables.
    causing_files = change.changed_files | change.changed_upstream_files

    # An unparsable file fails the whole build. The exception is a folder without an Argo CD or Flux object: its files
    # are not known to be applied together, so each changed file fails alone.
    relevant_files = change.changed_files if applier.is_plain_folder else applier.file_paths
    parse_errors_by_path = tree.document_cache.findings_by_path
    for path in sorted(parse_errors_by_path.keys() & relevant_files):
        only_file = path if applier.is_plain_folder else None
        parse_error = parse_errors_by_path[path][0]
        blind_spot = BlindSpot(
            subject_name=path, location=parse_error.place, message="cannot be parsed", changed_files=causing_files
        )
        yield _BuildFailure(blind_spot, only_file)

    # The rule `unread` reports a limit of this tool, which does not make the real build fail.
    for finding in applier.findings:
        if finding.rule == "unread" or finding.severity is not Severity.ERROR:
            continue
        if tree is git_range.after:
            message = "does not build"
        else:
            message = "did not build before, so earlier changes may be pending"
        blind_spot = BlindSpot(
            subject_name=applier.display_name, location=finding.place, message=message, changed_files=causing_files
        )
        yield _BuildFailure(blind_spot)
        return  # one error is enough to fail the build


def _ambiguous_objects(
    git_range: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the objects that depend on changed YAML which parsers read in different ways."""
    for path in sorted(change.changed_files):
        new_text = git_range.after.document_cache.read_text(path) or ""
        old_text = git_range.before.document_cache.read_text(path) or ""
        ambiguity = find_ambiguous_change(new_text, old_text)
        if not ambiguity:
            continue

        blind_spot = BlindSpot(
            subject_name=path,
            location=SourceLocation(path, ambiguity.line),
            message=f"parsers of YAML differ on {ambiguity.description}",
            changed_files=frozenset([path]),
        )
        # A plain manifest affects only its own objects, whereas a patch can affect all of them.
        affects_all_objects = path not in change.changed_manifests
        for built_object in applier.objects:
            if affects_all_objects or path in git_range.filter_changed_paths([built_object.file_path]):
                yield built_object, blind_spot


def _find_generated_objects(
    git_range: GitRange, change: ApplierChange, tree: Tree, applier: Applier
) -> Iterator[tuple[Object, BlindSpot]]:
    """Yield the generated ConfigMaps and Secrets that have a changed input which the build did not read."""
    if change.changed_files == change.changed_manifests:  # only manifests have changed
        return
    for build in applier.builds:
        if build.is_from_kustomize_binary:
            continue
        for folder, kind, entry in _generator_entries(tree, build):
            files = _unread_inputs(git_range, tree, folder, kind, entry)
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


def _unread_inputs(git_range: GitRange, tree: Tree, folder: str, kind: str, entry: YamlNode) -> Paths:
    """Return the changed files of a generator entry that the build did not read.

    The built-in build reads no file of a Secret, and none that is not text.
    """
    paths = [os.path.normpath(f"{folder}/{file}") for _, _, file in generators.list_source_files(entry)]
    if kind != "Secret":
        return git_range.filter_changed_paths(path for path in paths if not tree.document_cache.read_text(path))

    # An edit of the entry itself, such as another file name, also changes the Secret.
    if paths and _has_generator_entry_changed(git_range, folder, entry):
        paths.append(entry.place.path)
    return git_range.filter_changed_paths(paths)


def _has_generator_entry_changed(git_range: GitRange, folder: str, entry: YamlNode) -> bool:
    """Return whether one of the two commits lacks this exact `secretGenerator` entry."""
    for tree in git_range.trees:
        kustomization = tree.document_cache.read_kustomization(folder)
        if kustomization is None:
            return True
        entries = [other.to_python() for other in kustomization.items("secretGenerator")]
        if entry.to_python() not in entries:
            return True
    return False


def _find_variable_blind_spots(change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield the objects in which Flux's variable substitution may now give another result.

    After a build, Flux replaces each `${NAME}` with a value from `spec.postBuild`, which can refer to ConfigMaps and
    Secrets. `plan` reads only the ConfigMaps of this repository, and any other source may set any variable. Even if a
    Secret stays the same, an object thus changes when a *use*, a field with a variable, goes from `${OLD}` to `${NEW}`.
    """
    after, before = change.after, change.before
    if not (after and after.manifest and before and before.manifest):
        return

    is_post_build_changed = _post_build(after.manifest) != _post_build(before.manifest)
    if not (_knows_all_values(after) and _knows_all_values(before)):
        affected = _objects_with_changed_uses(after, before, is_post_build_changed=is_post_build_changed)
    elif is_post_build_changed:
        affected = _objects_with_variable_keys(after)
    else:
        return

    message = "its variables, or their use, have changed, and not all their values are known"
    for built_object in affected:
        changed_manifest = change.changed_files & {built_object.file_path}
        blind_spot = BlindSpot(
            subject_name=after.display_name,
            location=change.location,
            message=message,
            changed_files=change.changed_shared_files | changed_manifest,
        )
        yield (after, built_object), blind_spot


def _objects_with_changed_uses(after: Applier, before: Applier, *, is_post_build_changed: bool) -> Iterator[Object]:
    """Yield the objects whose uses have changed. A changed `postBuild` may affect every use."""
    old_uses = {before.object_key(built_object): uses for built_object, uses in find_variable_uses(before)}
    for built_object, uses in find_variable_uses(after):
        key = after.object_key(built_object)
        has_use_changed = key in old_uses and uses != old_uses[key]
        if has_use_changed or (uses and is_post_build_changed):
            yield built_object


def _objects_with_variable_keys(applier: Applier) -> Iterator[Object]:
    """Yield the objects with a variable in a key. `plan` substitutes only values, but Flux substitutes keys too."""
    for built_object, _ in find_variable_uses(applier):
        if any("${" in str(path) for path, _value in walk_leaves(built_object.root)):
            yield built_object


def _knows_all_values(applier: Applier) -> bool:
    """Return whether all of the applier's variables come from ConfigMaps in this repository."""
    return all(source and source.kind == "ConfigMap" for _, source in value_references(applier))


def _post_build(manifest: Object) -> str:
    """Return the variable settings of a Flux Kustomization as text, for comparison."""
    return repr(plain_value_at(manifest.root, "spec", "postBuild"))


def find_variable_uses(applier: Applier) -> Iterator[tuple[Object, list[str]]]:
    """Yield each object of a Flux Kustomization with its fields that have a variable, before the substitution."""
    for build in applier.builds:
        for built_object, unsubstituted in zip(build.objects, build.unsubstituted_objects, strict=False):
            fields = map(repr, walk_leaves(unsubstituted.root))
            yield built_object, sorted(field for field in fields if "${" in field)
