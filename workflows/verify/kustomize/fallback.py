"""Let the real kustomize build what `Builder` cannot, and give its objects the locations that `Builder` found."""

from collections.abc import Sequence
from dataclasses import replace

from workflows.verify.findings import Finding, Level
from workflows.verify.kustomize import program
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.private_copy import NotCopied, PrivateCopy
from workflows.verify.kustomize.transforms import identity
from workflows.verify.objects import Object, grouped, objects_in
from workflows.yamls.located import Node, Place, written
from workflows.yamls.reading import NotYaml, documents

INSTALL = "install kustomize or kubectl, and it is built with that"


def rebuilt(build: Build, content: Node, copy: PrivateCopy, command: Sequence[str]) -> Build:
    """Return the build with kustomize's objects in place of its errors. If that fails too, the errors stay.

    `content` is the kustomization that was built. `command` is empty if no program is installed.
    """
    errors = [problem for problem in build.problems if problem.level is Level.ERROR]
    if not errors:
        return build
    try:
        folder = copy.add(build.folder, content)
        if not command:
            return replace(build, problems=[_with_hint(problem, INSTALL) for problem in build.problems])
        printed = list(documents(program.run(command, copy.texts, folder), "the output of kustomize"))
    except (NotCopied, program.Failed, NotYaml) as error:
        why = f"kustomize cannot take over: {error}"
        problems = [_with_hint(problem, why) if problem.rule == "unread" else problem for problem in build.problems]
        return replace(build, problems=problems)
    real = []
    for document in printed:
        real += objects_in(document)
    objects = located(real, build.objects, errors[0].place)
    warnings = [problem for problem in build.problems if problem.level is not Level.ERROR]
    return replace(build, objects=objects, problems=warnings, files=build.files | copy.read, by_kustomize=True)


def _with_hint(problem: Finding, text: str) -> Finding:
    return replace(problem, text=f"{problem.text}; {text}") if problem.level is Level.ERROR else problem


def located(real: list[Object], built: list[Object], cause: Place) -> list[Object]:
    """Return the `real` objects with the locations of the `built` ones. A value that differs is located at `cause`.

    Objects that kustomize names differently are paired by their order within their kind.
    """
    named = {identity(item): item for item in built}
    kept = set(map(identity, real))
    renamed = grouped((item.kind, item) for item in reversed(built) if identity(item) not in kept)
    objects = []
    for item in real:
        twin = named.get(identity(item))
        if twin is None and renamed.get(item.kind):
            twin = renamed[item.kind].pop()
        if twin is None:
            objects.append(Object(_copy_locations(item.root, None, cause)))
        else:
            objects.append(Object(_copy_locations(item.root, twin.root, cause), twin.names))
    return objects


def _copy_locations(real: Node, twin: Node | None, cause: Place) -> Node:
    """Return kustomize's value with the locations of `twin`, the same value in the built-in build."""
    if twin is None or type(real.value) is not type(twin.value):
        return written(real.plain(), cause)
    if isinstance(real.value, dict):
        return Node(
            {key: _copy_locations(node, twin.value.get(key), cause) for key, node in real.value.items()}, twin.place
        )
    if isinstance(real.value, list):
        return Node(
            [_copy_locations(node, twin.at(number), cause) for number, node in enumerate(real.value)], twin.place
        )
    return twin if real.value == twin.value else Node(real.value, cause)
