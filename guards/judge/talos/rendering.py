"""The Talos configuration that a new machine gets.

The bootstrap provider generates it and applies the pool's patches. Sidero adds those of the ServerClass and the Server.

Sources: reconcileGenerate and genConfigs of the bootstrap provider, and the metadata server of Sidero Metal.

A `Rendering` imitates this without talosctl. It starts from the few generated values that the rules need, and keeps the
documents before and after each patch, so that a faulty value can be traced to the patch that set it. *Contract* is
Talos' term for the version that a configuration is generated for.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from guards.judge.successor import NOWHERE, NotYaml, Part, Successor
from guards.judge.talos.merging import MAIN, UNNAMED, Documents, NotFollowed, patched
from guards.judge.talos.releases import HOSTNAME_DOCUMENT, TESTED
from guards.shared.located import Node, written
from guards.talos.talosctl import Unavailable
from guards.talos.versions import Minor, minor

# The names of the settings that are treated as patches.
DATA = "data"
HOSTNAME = "hostname.source"
NETWORK = "the Cluster's clusterNetwork"
PATCH_LISTS = ("configPatches", "strategicPatches")


@dataclass(frozen=True, slots=True, repr=False)
class Patch:
    """One patch of a configuration, with the object that contains it and its place in that object."""

    of: Part
    name: str
    """Such as `strategicPatches[1]`."""
    at: Node
    text: str
    """What talosctl is given. It can contain secrets."""
    documents: tuple[Node, ...] = ()
    unreadable: NotYaml | None = None

    @property
    def is_implied(self) -> bool:
        """Whether it stands for something that the provider sets itself."""
        return self.name in (HOSTNAME, NETWORK)

    @property
    def is_json6902(self) -> bool:
        """Whether Talos reads the patch as JSON6902 operations, which it also does with an empty patch."""
        is_list = not self.documents or isinstance(self.documents[0].value, list)
        return is_list and self.name != DATA and self.unreadable is None


@dataclass(frozen=True, slots=True, repr=False)
class Step:
    """The documents of a configuration before and after one patch."""

    patch: Patch
    before: Documents
    after: Documents


@dataclass(frozen=True, slots=True, repr=False)
class Rendering:
    """The known part of a machine's Talos configuration, with the history of its patches."""

    contract: Minor | None
    """The Talos version that the configuration is generated for. None if it is not generated, or that is unknown."""
    documents: Documents
    """What the patches set, and the few generated values that rules depend on."""
    steps: tuple[Step, ...] = ()
    exact: bool = True
    """False if a patch could not be followed, so that `documents` may be wrong."""
    server: Part | None = None

    @property
    def main(self) -> Node:
        return self.documents.get(MAIN) or Node({}, NOWHERE)

    @property
    def patches(self) -> list[Patch]:
        return [step.patch for step in self.steps]

    def author(self, node: Node) -> Patch | None:
        """Return the patch that gave the configuration this value; None for a generated value."""
        for step in self.steps:
            if _contains(step.after, node):
                return None if _contains(step.before, node) else step.patch
        return None

    def up_to(self, count: int) -> "Rendering":
        """Return the rendering before the patch at index `count`."""
        return replace(self, documents=self.steps[count].before, steps=self.steps[:count])

    def with_patches(self, patches: Iterator[Patch]) -> "Rendering":
        """Return this rendering after further patches. A patch that cannot be applied makes the result inexact."""
        steps = list(self.steps)
        documents = self.documents
        exact = self.exact

        for patch in patches:
            before = documents
            if patch.unreadable is not None:
                exact = False
            try:
                for document in patch.documents:
                    documents = patched(documents, document)
            except (NotFollowed, RecursionError):
                exact = False
            steps.append(Step(patch, before, documents))
        return replace(self, documents=documents, steps=tuple(steps), exact=exact)


def rendered(successor: Successor) -> Rendering:
    """Return the configuration, without the patches of any Server but `successor.server`."""
    return successor.once(_render)


def on_servers(successor: Successor) -> list[Rendering]:
    """Return the configuration for each Server that is at hand."""
    return successor.once(_render_on_servers)


def _render(successor: Successor) -> Rendering:
    config = successor.talos
    contract = _resolve_contract(successor, config) if config and is_generated(config) else None
    rendering = Rendering(contract, _generated_documents(contract))
    if config:
        rendering = rendering.with_patches(_provider_patches(successor, config, contract))
    for part in filter(None, (successor.server_class, successor.server)):
        rendering = rendering.with_patches(_patches_of(successor, part))
    return rendering


def _render_on_servers(successor: Successor) -> list[Rendering]:
    base = rendered(successor)
    renderings = []
    for server in successor.servers or ():
        rendering = base.with_patches(_patches_of(successor, server))
        renderings.append(replace(rendering, server=server))
    return renderings


def is_generated(config: Part) -> bool:
    """Return whether the provider generates the configuration, instead of taking it from the field `data`."""
    return config.spec.text("generateType") != "none"


def declared(successor: Successor) -> Minor | None:
    """Return the version in the pool's `talosVersion`, or None if it is unset or malformed."""
    return minor(successor.talos.spec.text("talosVersion")) if successor.talos else None


def _resolve_contract(successor: Successor, config: Part) -> Minor | None:
    """Return the Talos version that the provider generates the configuration for, or None if it is unknown.

    This is `talosVersion`, limited to the Talos that the provider is built on, which is also the default. If the
    provider's version is unknown, the default is talosctl's version, or without talosctl that of the tested provider.
    """
    declared_version = declared(successor)
    provider = successor.provider_talos
    if declared_version:
        return min(declared_version, provider or declared_version)
    if config.spec.text("talosVersion"):  # malformed, or yet to be filled in
        return None

    if provider:
        return provider
    if successor.means.talosctl is None:
        return TESTED if successor.means.assumes_provider else None
    try:
        return minor(successor.means.talosctl().version)
    except Unavailable:
        return None


def _generated_documents(contract: Minor | None) -> Documents:
    """Return the few generated values that patches can conflict with, for this Talos version."""
    if contract is None:
        return {}
    if contract < HOSTNAME_DOCUMENT:
        return {MAIN: written({"machine": {"features": {"stableHostname": contract > (1, 1)}}}, NOWHERE)}

    # A provider that is built on Talos 1.14 generates no machine.install for it.
    main = {"machine": {"install": {"grubUseUKICmdline": True}}} if contract <= TESTED else {}
    return {MAIN: written(main, NOWHERE), ("HostnameConfig", UNNAMED): written({"auto": "stable"}, NOWHERE)}


def _provider_patches(successor: Successor, config: Part, contract: Minor | None) -> Iterator[Patch]:
    """Yield the pool's patches and what the provider sets itself, in the order in which it applies them."""
    if is_generated(config):
        if subnets := _subnets(successor):
            yield _implied_patch(config, NETWORK, config.spec, {"cluster": {"network": subnets}})
    elif data := config.spec.at(DATA):
        yield _parse_patch(successor, config, DATA, data)

    source = config.spec.at("hostname", "source")
    if contract is None or source is None or not source.text():
        yield from _patches_of(successor, config)
    elif declared(successor) and contract >= HOSTNAME_DOCUMENT:
        # The provider decides this by the text of talosVersion, not by what it generates.
        yield from _patches_of(successor, config)
        document = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": "machine"}
        yield _implied_patch(config, HOSTNAME, source, document)
    else:
        yield _implied_patch(config, HOSTNAME, source, {"machine": {"network": {"hostname": "machine"}}})
        yield from _patches_of(successor, config)


def _implied_patch(config: Part, name: str, node: Node, content: dict[str, Any]) -> Patch:
    """Return a patch that stands for something that the provider sets itself."""
    return Patch(config, name, at=node, text=json.dumps(content), documents=(written(content, node.place),))


def _subnets(successor: Successor) -> dict[str, list[str]]:
    if successor.network is None:
        return {}
    subnets = {}
    for talos_field, cluster_field in (("podSubnets", "pods"), ("serviceSubnets", "services")):
        if blocks := successor.network.items(cluster_field, "cidrBlocks"):
            subnets[talos_field] = [block.text() for block in blocks]
    return subnets


def _patches_of(successor: Successor, part: Part) -> Iterator[Patch]:
    """Yield an object's JSON6902 patches and then its strategic patches."""
    for index, entry in enumerate(part.spec.items("configPatches")):
        # The API server drops a null value, and the controllers send null for an absent one.
        operation = Node({"value": Node(None, entry.place), **entry.entries()}, entry.place)
        text = json.dumps([operation.plain()], ensure_ascii=False)
        yield Patch(part, f"configPatches[{index}]", at=entry, text=text, documents=(Node([operation], entry.place),))
    for index, entry in enumerate(part.spec.items("strategicPatches")):
        yield _parse_patch(successor, part, f"strategicPatches[{index}]", entry)


def _parse_patch(successor: Successor, part: Part, name: str, entry: Node) -> Patch:
    try:
        if not isinstance(entry.value, str):
            raise NotYaml("must be a string; start it with `|`", entry.place)
        return Patch(part, name, at=entry, text=entry.value, documents=tuple(successor.means.documents(entry)))
    except NotYaml as error:
        return Patch(part, name, at=entry, text=entry.text(), unreadable=error)


def _contains(documents: Documents, target: Node) -> bool:
    pending = list(documents.values())
    while pending:
        node = pending.pop()
        if node is target:
            return True
        pending += (*node.entries().values(), *node.items())
    return False
