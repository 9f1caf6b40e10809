"""Let the real kustomize build what `Builder` cannot, and give its objects the locations that `Builder` found.

`Builder` is our reimplementation of kustomize. It knows the file and line of each value, but lacks features such as
`replacements`. The real program has every feature but reports no locations, so the two results are combined.
"""

from collections.abc import Sequence
from dataclasses import replace

from workflows.verify.findings import Severity, VerifyFinding
from workflows.verify.kustomize import program
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.private_copy import CopyError, PrivateCopy
from workflows.verify.kustomize.transforms import object_identity
from workflows.verify.objects import Object, group_pairs, objects_in
from workflows.yamls.located import SourceLocation, YamlNode, to_node
from workflows.yamls.reading import InvalidYaml, parse_documents

INSTALL_HINT = "install kustomize or kubectl, and it is built with that"


def rebuild_with_kustomize(build: Build, content: YamlNode, copy: PrivateCopy, command: Sequence[str]) -> Build:
    """Return the build with kustomize's objects in place of its errors. If that fails too, the errors stay.

    `content` is the kustomization that was built. `command` is empty if no program is installed.
    """
    errors = [problem for problem in build.problems if problem.level is Severity.ERROR]
    if not errors:
        return build

    try:
        folder = copy.add_kustomization(build.folder, content)
        if not command:
            return replace(build, problems=[_with_hint(problem, INSTALL_HINT) for problem in build.problems])
        output = list(parse_documents(program.run_build(command, copy.texts, folder), "the output of kustomize"))
    except (CopyError, program.BuildFailed, InvalidYaml) as error:
        hint = f"kustomize cannot take over: {error}"
        problems = [_with_hint(problem, hint) if problem.rule == "unread" else problem for problem in build.problems]
        return replace(build, problems=problems)

    real = []
    for document in output:
        real += objects_in(document)
    objects = restore_locations(real, build.objects, errors[0].place)
    warnings = [problem for problem in build.problems if problem.level is not Severity.ERROR]
    return replace(build, objects=objects, problems=warnings, files=build.files | copy.source_paths, by_kustomize=True)


def _with_hint(problem: VerifyFinding, text: str) -> VerifyFinding:
    return replace(problem, text=f"{problem.text}; {text}") if problem.level is Severity.ERROR else problem


def restore_locations(real: list[Object], built: list[Object], error_place: SourceLocation) -> list[Object]:
    """Return kustomize's `real` objects with the files and lines of the objects that `Builder` has `built`.

    A value that differs is located at `error_place`. Objects that kustomize names differently are paired by their order
    within their kind.
    """
    by_identity = {object_identity(item): item for item in built}
    real_identities = set(map(object_identity, real))
    renamed = group_pairs((item.kind, item) for item in reversed(built) if object_identity(item) not in real_identities)

    objects = []
    for item in real:
        counterpart = by_identity.get(object_identity(item))
        if counterpart is None and renamed.get(item.kind):
            counterpart = renamed[item.kind].pop()
        if counterpart is None:
            objects.append(Object(_copy_locations(item.root, None, error_place)))
        else:
            objects.append(Object(_copy_locations(item.root, counterpart.root, error_place), counterpart.former_names))
    return objects


def _copy_locations(real: YamlNode, counterpart: YamlNode | None, error_place: SourceLocation) -> YamlNode:
    """Return kustomize's value with the locations of `counterpart`, the same value in the built-in build."""
    if counterpart is None or type(real.value) is not type(counterpart.value):
        return to_node(real.to_python(), error_place)
    if isinstance(real.value, dict):
        fields = {
            key: _copy_locations(node, counterpart.value.get(key), error_place) for key, node in real.value.items()
        }
        return YamlNode(fields, counterpart.place)
    if isinstance(real.value, list):
        items = [_copy_locations(node, counterpart.at(index), error_place) for index, node in enumerate(real.value)]
        return YamlNode(items, counterpart.place)
    return counterpart if real.value == counterpart.value else YamlNode(real.value, error_place)
