"""Find the objects of a changed build that may differ in more than the built-in build shows.

`plan` builds kustomizations with its own implementation of kustomize, which lacks some features and reads no Secret's
files. An object can therefore look the same at both commits and still change in the cluster. Each such object is paired
with a `BlindSpot`, which gives the reason: a failed build, an unsupported feature, an unread input of a generator,
ambiguous YAML, or a Flux variable of unknown value.

For example, a commit edits a file of a `secretGenerator`. Both builds show the same empty value in the Secret, so a
comparison of the builds alone would report that nothing changes.
"""

from collections.abc import Iterator
from typing import NamedTuple

from workflows.plan.accounting.flux_variables import find_variable_blind_spots
from workflows.plan.accounting.generator_inputs import find_generated_objects
from workflows.plan.accounting.kustomize_features import find_rewritten_objects
from workflows.plan.accounting.model import BlindSpot, GitRange
from workflows.plan.accounting.readers import ApplierChange
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity
from workflows.verify.objects import Object
from workflows.verify.tree import AppliedObject, Tree
from workflows.yamls.ambiguous import find_ambiguous_change
from workflows.yamls.located import SourceLocation


class _BuildFailure(NamedTuple):
    blind_spot: BlindSpot
    only_file: str | None = None
    """The file whose objects are affected. None if all objects of the applier are."""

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

        for find_objects in (find_rewritten_objects, find_generated_objects, _ambiguous_objects):
            for built_object, blind_spot in find_objects(git_range, change, tree, applier):
                yield (applier, built_object), blind_spot

    yield from find_variable_blind_spots(change)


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
    is_plain_folder = applier.display_name.startswith("folder ")
    relevant_files = change.changed_files if is_plain_folder else applier.file_paths
    parse_errors_by_path = tree.document_cache.findings_by_path
    for path in sorted(parse_errors_by_path.keys() & relevant_files):
        only_file = path if is_plain_folder else None
        parse_error = parse_errors_by_path[path][0]
        blind_spot = BlindSpot(
            subject_name=path, location=parse_error.place, message="cannot be parsed", changed_files=causing_files
        )
        yield _BuildFailure(blind_spot, only_file)

    # The rule `unread` reports a limit of this tool, which does not make the real build fail.
    build_findings = [finding for finding in applier.findings if finding.rule != "unread"]
    errors = [finding for finding in build_findings if finding.severity is Severity.ERROR]
    if errors:
        if tree is git_range.after:
            message = "does not build"
        else:
            message = "did not build before, so earlier changes may be pending"
        blind_spot = BlindSpot(
            subject_name=applier.display_name, location=errors[0].place, message=message, changed_files=causing_files
        )
        yield _BuildFailure(blind_spot)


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

        message = f"parsers of YAML differ on {ambiguity.description}"
        blind_spot = BlindSpot(
            subject_name=path,
            location=SourceLocation(path, ambiguity.line),
            message=message,
            changed_files=frozenset([path]),
        )
        # A plain manifest affects only its own objects, whereas a patch can affect all of them.
        affects_all_objects = path not in change.changed_manifests
        for built_object in applier.objects:
            if affects_all_objects or path in git_range.filter_changed_paths([built_object.file_path]):
                yield built_object, blind_spot
