"""Find the Sidero Metal ServerClass and Servers that each pool may use, because their patches also change the pool's
Talos configuration.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.rules.references import TEMPLATE, referred
from workflows.verify.rules.talos import configurations
from workflows.verify.tree import Tree
from workflows.yamls.located import Node

GROUP = "metal.sidero.dev"


@dataclass(frozen=True, slots=True)
class SideroPool:
    owner: Object
    """The TalosControlPlane or TalosConfigTemplate that contains the pool's Talos configuration (`spec`)."""
    spec: Node
    server_class: Object | None
    """The ServerClass from which the pool takes its servers. None if it is not in the repository."""
    server_name: str
    """The name of the Server, if the pool's machine template refers to one specific Server. Empty otherwise."""

    def takes(self, server: Object) -> bool | None:
        """Return whether the pool can be given this server; None if unknown, since labels may be set outside git."""
        if self.server_name:
            return self.server_name == server.name
        wanted = self.server_class.root.entries("spec", "selector", "matchLabels") if self.server_class else {}
        if any(server.label(key) not in ("", value.text()) for key, value in wanted.items()):
            return False
        return True if wanted and all(map(server.label, wanted)) else None


def has_patches(item: Object) -> bool:
    """Return whether this is a ServerClass or Server with patches."""
    return item.group == GROUP and any(item.root.at("spec", key) for key in ("configPatches", "strategicPatches"))


def pools(tree: Tree) -> Iterator[SideroPool]:
    """Yield the pools under verification whose machines come from Sidero Metal."""
    for applier, item in tree.judged:
        if item.is_pool:
            related = [found for _, found in referred(tree, applier, item)]
            for template in (each.root for each in related if each.kind == "MetalMachineTemplate"):
                server_class = _server_class(tree, applier, template.text(*TEMPLATE, "serverClassRef", "name"))
                for owner in (item, *related):
                    for spec in configurations(owner):
                        yield SideroPool(owner, spec, server_class, template.text(*TEMPLATE, "serverRef", "name"))


def _server_class(tree: Tree, applier: Applier, name: str) -> Object | None:
    found = tree.meant(applier, name, lambda item: (item.group, item.kind) == (GROUP, "ServerClass"))
    return found[0][1] if found else None
