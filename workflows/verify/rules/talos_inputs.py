"""Find what else in a repository shapes a pool's Talos configuration: Sidero's Servers, and the bootstrap provider."""

from collections.abc import Iterator

from guards.judge.successor import Part
from guards.judge.talos.releases import PROVIDER_IMAGE, built_on
from guards.kube.access import SIDERO
from guards.talos.versions import Minor
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.tree import Tree


def servers(tree: Tree, applier: Applier, template: Part, of_class: Part | None) -> Iterator[tuple[Object, bool]]:
    """Yield the Servers that a pool may be given, each with whether that is certain. Labels may be set outside git."""
    pinned = template.spec.text("serverRef", "name")
    wanted = of_class.spec.entries("selector", "matchLabels") if of_class else {}
    has_more = of_class and (of_class.spec.at("selector", "matchExpressions") or of_class.spec.entries("qualifiers"))
    for server in of_kind(tree, applier, SIDERO, "Server"):
        if pinned:
            yield from [(server, True)] if server.name == pinned else ()
        elif all(server.label(key) in ("", value.text()) for key, value in wanted.items()):
            is_out = server.root.text("spec", "cordoned") == "True" or server.root.text("spec", "accepted") == "False"
            yield from () if is_out else [(server, bool(wanted) and all(map(server.label, wanted)) and not has_more)]


def environments(tree: Tree, applier: Applier) -> list[Object]:
    return of_kind(tree, applier, SIDERO, "Environment")


def provider_talos(tree: Tree, applier: Applier) -> Minor | None:
    """Return the Talos version that the bootstrap provider is built on, if the repository has its Deployment."""
    found = of_kind(tree, applier, "apps", "Deployment")
    containers = (each for item in found for each in item.root.items("spec", "template", "spec", "containers"))
    versions = {built_on(each.text("image")) for each in containers if PROVIDER_IMAGE in each.text("image")}
    return versions.pop() if len(versions) == 1 else None


def of_kind(tree: Tree, applier: Applier, group: str, kind: str) -> list[Object]:
    found = [each for each in tree.around(applier, _kind).get(kind, []) if each[1].group == group]
    return [item for by, item in found if by.realm == applier.realm]


def _kind(item: Object) -> str:
    return item.kind
