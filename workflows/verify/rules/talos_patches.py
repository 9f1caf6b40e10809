"""Validate Talos configuration patches, both individually and applied together."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace

from workflows.talos.configuration import Configuration
from workflows.talos.patches import Fault, faults, operation_faults
from workflows.verify.findings import Finding, Level, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules import sidero
from workflows.verify.rules.talos import configurations
from workflows.verify.tree import Tree
from workflows.yamls.located import Node


def patches(tree: Tree) -> Iterator[Finding]:
    chains, pools = _Chains(tree), list(sidero.pools(tree))
    on_sidero = {id(pool.spec) for pool in pools}
    for _, item in tree.judged:
        for spec in [item.root.value["spec"]] if sidero.has_patches(item) else configurations(item):
            yield from (finding("talos-patch", item, node.place, text) for node, text in _wrong(tree, spec))
        for spec in configurations(item):
            yield from () if id(spec) in on_sidero else chains.findings(item, spec)
    for pool in pools:
        yield from chains.findings(pool.owner, pool.spec, pool.server_class)
    if servers := [item for _, item in tree.applied if item.kind == "Server" and sidero.has_patches(item)]:
        distinct = {(json.dumps(each.spec.plain()), id(each.server_class), each.server_name): each for each in pools}
        for server in servers:
            yield from _of_server(server, list(distinct.values()), chains)


def _of_server(server: Object, pools: Sequence[sidero.SideroPool], chains: "_Chains") -> Iterator[Finding]:
    """Yield the problems in a Sidero Server's Talos patches.

    The patches are checked on top of those of each pool that may use the Server. A problem is only a warning if the
    Server might instead join another pool, for which the patches work.
    """
    results = []
    for pool in pools:
        if (takes := pool.takes(server)) is not False:
            found = chains.findings(pool.owner, pool.spec, pool.server_class, server)
            results.append((takes, [each for each in found if each.object == str(server)]))
    everywhere = all(found for _, found in results)
    for takes, own in results:
        yield from own if takes or everywhere else (replace(each, level=Level.WARNING) for each in own)


class _Chains:
    """A validator that applies Talos patches in their real order: the pool's, then the ServerClass's, then the
    Server's.
    """

    def __init__(self, tree: Tree) -> None:
        self._sources = tree.sources
        self._parsed: dict[int, list[Node]] = {}

    def findings(self, owner: Object, spec: Node, *later: Object | None) -> Iterator[Finding]:
        steps = [
            (owner, spec),
            *((each, each.root.value["spec"]) for each in later if each and sidero.has_patches(each)),
        ]
        generated = spec.text("generateType") != "none"
        configuration = Configuration.generated(spec.text("talosVersion")) if generated else Configuration({})
        set_by: dict[int, Object] = {}
        for item, of_item in steps:
            for document in self._documents(of_item):
                for node, text in configuration.refuses(document):
                    yield finding("talos-patch", item, node.place, text)
                configuration = configuration.patched(document)
                set_by = {id(node): item for node in configuration.fields.values()} | set_by
        for level, found in ((finding, configuration.errors()), (warning, configuration.warnings())):
            yield from (level("talos-patch", set_by[id(node)], node.place, text) for node, text in found)

    def _documents(self, spec: Node) -> list[Node]:
        """Return a Talos config spec's YAML documents in the order applied: `data`, `configPatches`, then
        `strategicPatches`.
        """

        def inline(entry: Node | None) -> list[Node]:
            return self._sources.try_inline(entry)[0] if entry and isinstance(entry.value, str) else []

        if id(spec) not in self._parsed:
            data = inline(spec.at("data")) if spec.text("generateType") == "none" else []
            operations = [node] if (node := spec.at("configPatches")) and node.items() else []
            strategic = [document for entry in spec.items("strategicPatches") for document in inline(entry)]
            self._parsed[id(spec)] = data + operations + strategic
        return self._parsed[id(spec)]


def _wrong(tree: Tree, spec: Node) -> Iterator[Fault]:
    for key in ("strategicPatches", "configPatches"):
        if (node := spec.at(key)) and not isinstance(node.value, list):
            yield node, f"{key} is {str(node.value)[:40]!r}, expected a list"
    for entry in spec.items("strategicPatches"):
        yield from _strategic(tree, entry, spec.text("talosVersion"))
    for entry in spec.items("configPatches"):
        yield from operation_faults(entry)


def _strategic(tree: Tree, entry: Node, talos_version: str) -> Iterator[Fault]:
    if not isinstance(entry.value, str):
        yield entry, "a strategic patch must be a string; start it with `|`"
        return
    documents, broken = tree.sources.try_inline(entry)
    if broken:
        yield Node(None, broken.place), f"the strategic patch {broken.text}"
    elif not documents:
        yield entry, "the strategic patch is empty"
    for document in documents:
        yield from faults(document, talos_version)
