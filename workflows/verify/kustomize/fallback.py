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
    errors = [each for each in build.problems if each.level is Level.ERROR]
    if not errors:
        return build
    try:
        folder = copy.add(build.folder, content)
        if not command:
            return replace(build, problems=[_with(each, INSTALL) for each in build.problems])
        printed = list(documents(program.run(command, copy.texts, folder), "the output of kustomize"))
    except (NotCopied, program.Failed, NotYaml) as error:
        why = f"kustomize cannot take over: {error}"
        return replace(build, problems=[_with(each, why) if each.rule == "unread" else each for each in build.problems])
    objects = located([item for each in printed for item in objects_in(each)], build.objects, errors[0].place)
    warnings = [each for each in build.problems if each.level is not Level.ERROR]
    return replace(build, objects=objects, problems=warnings, files=build.files | copy.read, by_kustomize=True)


def _with(found: Finding, text: str) -> Finding:
    return replace(found, text=f"{found.text}; {text}") if found.level is Level.ERROR else found


def located(real: list[Object], own: list[Object], cause: Place) -> list[Object]:
    """Return the `real` objects with the locations of the `own` ones. A value that differs is located at `cause`.

    Objects that kustomize names differently are paired by their order within their kind.
    """
    named, kept = {identity(item): item for item in own}, set(map(identity, real))
    renamed = grouped((item.kind, item) for item in reversed(own) if identity(item) not in kept)
    found = []
    for item in real:
        twin = named.get(identity(item)) or (renamed[item.kind].pop() if renamed.get(item.kind) else None)
        found.append(Object(_placed(item.root, twin.root if twin else None, cause), twin.names if twin else ()))
    return found


def _placed(real: Node, own: Node | None, cause: Place) -> Node:
    if own is None or type(real.value) is not type(own.value):
        return written(real.plain(), cause)
    if isinstance(real.value, dict):
        return Node({key: _placed(each, own.value.get(key), cause) for key, each in real.value.items()}, own.place)
    if isinstance(real.value, list):
        return Node([_placed(each, own.at(number), cause) for number, each in enumerate(real.value)], own.place)
    return own if real.value == own.value else Node(real.value, cause)
