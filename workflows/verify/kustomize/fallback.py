"""Let the real kustomize build what `KustomizeBuilder` cannot, and restore the source locations of its objects.

`KustomizeBuilder` reimplements kustomize. It knows the file and line of each value, but lacks features such as
`replacements`. The real program has every feature but reports no locations, so the two results are combined.
"""

from collections.abc import Sequence
from dataclasses import replace

from workflows.verify.findings import Severity, VerifyFinding
from workflows.verify.kustomize import program
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.private_copy import CopyError, KustomizationCopy
from workflows.verify.kustomize.transforms import object_identity
from workflows.verify.objects import Object, group_pairs, objects_in
from workflows.yamls.located import SourceLocation, YamlNode, to_node
from workflows.yamls.reading import InvalidYaml, parse_documents

INSTALL_HINT = "install kustomize or kubectl, and it is built with that"
_UNSUPPORTED_FEATURE_RULE = "unread"


def rebuild_with_kustomize(
    build: Build, kustomization: YamlNode, private_copy: KustomizationCopy, command: Sequence[str]
) -> Build:
    """Return the build with kustomize's objects in place of its errors. If that fails too, the errors stay.

    `command` runs kustomize on the files in `private_copy`. It is empty if no program is installed.
    """
    errors = [finding for finding in build.findings if finding.severity is Severity.ERROR]
    if not errors:
        return build

    try:
        folder = private_copy.add_kustomization(build.folder, kustomization)
        if not command:  # checked second, because installing kustomize helps only if the files can be copied
            findings = [_with_hint(finding, INSTALL_HINT) for finding in build.findings]
            return replace(build, findings=findings)
        output = program.run_build(command, private_copy.text_by_path, folder)
        documents = list(parse_documents(output, "the output of kustomize"))
    except (CopyError, program.BuildFailed, InvalidYaml) as error:
        return _hint_at_unsupported_features(build, f"kustomize cannot take over: {error}")

    kustomize_objects = []
    for document in documents:
        kustomize_objects += objects_in(document)
    objects = restore_locations(kustomize_objects, build.objects, errors[0].place)
    warnings = [finding for finding in build.findings if finding.severity is not Severity.ERROR]
    file_paths = build.file_paths | private_copy.source_paths
    return replace(build, objects=objects, findings=warnings, file_paths=file_paths, is_from_kustomize_binary=True)


def _hint_at_unsupported_features(build: Build, hint: str) -> Build:
    findings = [
        _with_hint(finding, hint) if finding.rule == _UNSUPPORTED_FEATURE_RULE else finding
        for finding in build.findings
    ]
    return replace(build, findings=findings)


def _with_hint(finding: VerifyFinding, hint: str) -> VerifyFinding:
    """Append the hint to an error. Return a warning as it is."""
    if finding.severity is not Severity.ERROR:
        return finding
    return replace(finding, description=f"{finding.description}; {hint}")


def restore_locations(
    kustomize_objects: list[Object], builder_objects: list[Object], error_place: SourceLocation
) -> list[Object]:
    """Return kustomize's objects with the files and lines of their counterparts from `KustomizeBuilder`.

    A value that differs is located at `error_place`. Objects that kustomize names differently are paired by their order
    within their kind.
    """
    by_identity = {object_identity(item): item for item in builder_objects}
    kustomize_identities = {object_identity(item) for item in kustomize_objects}
    unpaired = [item for item in builder_objects if object_identity(item) not in kustomize_identities]
    unpaired_by_kind = group_pairs((item.kind, item) for item in unpaired)

    objects = []
    for item in kustomize_objects:
        counterpart = by_identity.get(object_identity(item))
        if counterpart is None and unpaired_by_kind.get(item.kind):
            counterpart = unpaired_by_kind[item.kind].pop(0)

        if counterpart is None:
            root = to_node(item.root.to_python(), error_place)
            objects.append(Object(root))
        else:
            root = _copy_locations(item.root, counterpart.root, error_place)
            objects.append(Object(root, counterpart.former_names))
    return objects


def _copy_locations(node: YamlNode, counterpart: YamlNode | None, error_place: SourceLocation) -> YamlNode:
    """Return kustomize's value with the locations of `counterpart`, the same value from `KustomizeBuilder`."""
    if counterpart is None or type(node.value) is not type(counterpart.value):
        return to_node(node.to_python(), error_place)
    if isinstance(node.value, dict):
        fields = {
            key: _copy_locations(child, counterpart.value.get(key), error_place) for key, child in node.value.items()
        }
        return YamlNode(fields, counterpart.place)
    if isinstance(node.value, list):
        items = [_copy_locations(child, counterpart.at(index), error_place) for index, child in enumerate(node.value)]
        return YamlNode(items, counterpart.place)
    return counterpart if node.value == counterpart.value else YamlNode(node.value, error_place)
