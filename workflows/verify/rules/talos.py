"""Find Talos configurations, and check that their talosVersion supports the Kubernetes version."""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, TALOS_CONFIG_TEMPLATE, TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.talos import TALOS
from workflows.talos.patches import CONTRACT, SUPPORTED, minor
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules import topology
from workflows.verify.rules.references import TEMPLATE, referred
from workflows.verify.tree import Tree
from workflows.yamls.located import Node


def configurations(item: Object) -> list[Node]:
    """Return the TalosConfig specs in an object."""
    if item.is_a(TALOS_CONFIG_TEMPLATE):
        found = [item.root.at("spec", "template", "spec")]
    elif item.is_a(TALOS_CONTROL_PLANE):
        found = [item.root.at("spec", "controlPlaneConfig", which) for which in ("controlplane", "init")]
    elif item.is_a(TALOS.template):
        found = [item.root.at(*TEMPLATE, "controlPlaneConfig", "controlplane")]
    else:
        return []
    return [each for each in found if each is not None]


def versions(tree: Tree) -> Iterator[Finding]:
    for applier, item in tree.judged:
        owners = [item] if item.is_a(TALOS_CONTROL_PLANE) else []
        field: tuple[str, ...] = ("spec", "version")
        if item.is_a(MACHINE_DEPLOYMENT):
            owners, field = [other for _, other in referred(tree, applier, item)], (*TEMPLATE, "version")
        elif item.is_a(CLUSTER):
            owners, field = list(topology.made_from(tree, applier, item)), (*topology.TOPOLOGY, "version")
        for spec in (spec for owner in owners for spec in configurations(owner)):
            yield from _fit(item, spec, field)
        for spec in configurations(item):
            talos = spec.at("talosVersion")
            if talos is not None and CONTRACT.match(str(talos.value)) is None:
                text = f"talosVersion is {talos.value!r}, expected one like v1.13"
                yield finding("talos-version", item, talos.place, text)


def _fit(item: Object, spec: Node, field: tuple[str, ...]) -> Iterator[Finding]:
    talos, kubernetes = minor(spec.text("talosVersion")), minor(item.root.text(*field))
    if talos is None or kubernetes is None:
        return
    newest = max(SUPPORTED)  # newer Talos versions have at least this minimum; their maximum is unknown
    if (known := SUPPORTED.get(min(talos, newest))) is None:
        return
    oldest, latest = known
    if kubernetes < oldest:
        text = f"version is {item.root.text(*field)}, must be v{oldest[0]}.{oldest[1]} or newer for {_named(spec)}"
        yield finding("talos-version", item, item.place(*field), text)
    elif kubernetes > latest and talos <= newest:
        text = (
            f"version is {item.root.text(*field)}, at most v{latest[0]}.{latest[1]} is supported by {_named(spec)}; "
            "fine where the machines run a newer Talos than that"
        )
        yield warning("talos-version", item, item.place(*field), text)


def _named(spec: Node) -> str:
    return f"talosVersion {spec.text('talosVersion')} ({spec.place.path}:{spec.value['talosVersion'].place.line})"
