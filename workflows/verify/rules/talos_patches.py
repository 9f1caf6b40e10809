"""Patches of Talos configurations: each one can be read as one, and leaves a configuration."""

from collections.abc import Iterator

from workflows.located import Node
from workflows.talos import Fault, faults, operation_faults
from workflows.verify.findings import Finding, finding
from workflows.verify.rules.talos import configurations
from workflows.verify.tree import Tree


def patches(tree: Tree) -> Iterator[Finding]:
    for _, item in tree.judged:
        for spec in configurations(item):
            for node, text in _wrong(tree, spec):
                yield finding("talos-patch", item, node.place, text)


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
        yield entry, "a strategic patch is text, begun with `|`; this is a value of its own"
        return
    documents, broken = tree.sources.try_inline(entry)
    if broken:
        yield Node(None, broken.place), f"the strategic patch {broken.text}"
    elif not documents:
        yield entry, "the strategic patch is empty"
    for document in documents:
        yield from faults(document, talos_version)
