"""Predict the Talos configuration of a pool's next machine, without running talosctl.

The bootstrap provider generates a configuration and applies the pool's patches. Sidero Metal then applies those of the
ServerClass and of the Server. A `RenderedConfig` imitates this. It keeps the documents before and after each patch, so
that a faulty value can be traced to the patch that set it.

The provider is *built on* the Talos library that it was compiled with, and cannot generate for a newer version. It also
sets the Cluster's subnets and the machine's hostname in code. Both are represented as patches, so that a conflict with
them can be traced like any other. So is a whole configuration in the field `data`.

Sources: reconcileGenerate and genConfigs of the bootstrap provider, and the metadata server of Sidero Metal.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from guards.judge.successor import NO_LOCATION, ConfigObject, InvalidPatchYaml, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED, Documents, UnpredictablePatch, apply_talos_patch
from guards.judge.talos.releases import HOSTNAME_CONFIG_SINCE, TESTED_TALOS
from guards.shared.located import YamlNode, to_node
from guards.shared.versions import Version, parse_minor_version
from guards.talos.talosctl import TalosctlUnavailable

_STABLE_HOSTNAME_SINCE = Version(1, 2)

# The names of the settings that are treated as patches.
DATA_FIELD = "data"
HOSTNAME_PATCH = "hostname.source"
NETWORK_PATCH = "the Cluster's clusterNetwork"
PATCH_LISTS = ("configPatches", "strategicPatches")
_DUMMY_HOSTNAME = "machine"  # stands for the name of the next machine, which is not known yet


@dataclass(frozen=True, slots=True, repr=False)
class Patch:
    """One patch of a configuration, with the object that contains it and its place in that object."""

    config_object: ConfigObject  # the pool's Talos configuration, a ServerClass or a Server
    name: str  # such as `strategicPatches[1]`
    node: YamlNode  # for its file and line
    text: str  # what talosctl is given; it can contain secrets
    documents: tuple[YamlNode, ...] = ()
    parse_error: InvalidPatchYaml | None = None

    @property
    def is_set_by_provider(self) -> bool:
        """Whether it stands for something that the provider sets itself."""
        return self.name in (HOSTNAME_PATCH, NETWORK_PATCH)

    @property
    def is_json6902(self) -> bool:
        """Whether Talos reads the patch as JSON6902 operations, which it also does with an empty patch."""
        if self.name == DATA_FIELD or self.parse_error is not None:
            return False
        return not self.documents or isinstance(self.documents[0].value, list)


@dataclass(frozen=True, slots=True, repr=False)
class PatchStep:
    """The documents of a configuration before and after one patch."""

    patch: Patch
    before: Documents
    after: Documents


@dataclass(frozen=True, slots=True, repr=False)
class RenderedConfig:
    """The known part of a machine's Talos configuration, with the history of its patches."""

    target_talos_version: Version | None  # what it is generated for; None if it is not, or that is unknown
    documents: Documents  # what the patches set, and the few generated values that rules depend on
    patch_steps: tuple[PatchStep, ...] = ()
    is_exact: bool = True  # False if a patch could not be followed, so that `documents` may be wrong
    server: ConfigObject | None = None  # the Server whose patches `render_per_server` has added

    @property
    def main_document(self) -> YamlNode:
        return self.documents.get(MAIN_DOCUMENT) or YamlNode({}, NO_LOCATION)

    @property
    def patches(self) -> list[Patch]:
        return [step.patch for step in self.patch_steps]

    def find_source_patch(self, node: YamlNode) -> Patch | None:
        """Return the patch that gave the configuration this value; None for a generated value."""
        for step in self.patch_steps:
            if _contains(step.after, node):
                return None if _contains(step.before, node) else step.patch
        return None

    def before_patch(self, index: int) -> RenderedConfig:
        return replace(self, documents=self.patch_steps[index].before, patch_steps=self.patch_steps[:index])

    def with_patches(self, patches: Iterator[Patch]) -> RenderedConfig:
        """Return this rendering after further patches. A patch that cannot be applied makes the result inexact."""
        steps = list(self.patch_steps)
        documents = self.documents
        is_exact = self.is_exact

        for patch in patches:
            before = documents
            if patch.parse_error is not None:
                is_exact = False
            try:
                for document in patch.documents:
                    documents = apply_talos_patch(documents, document)
            except UnpredictablePatch, RecursionError:
                is_exact = False
            steps.append(PatchStep(patch, before, documents))
        return replace(self, documents=documents, patch_steps=tuple(steps), is_exact=is_exact)


def render_config(successor: Successor) -> RenderedConfig:
    """Return the configuration, without the patches of any Server but `successor.assumed_server`."""
    return successor.cached(_render)


def render_per_server(successor: Successor) -> list[RenderedConfig]:
    """Return the configuration for each Server that is at hand."""
    return successor.cached(_render_on_servers)


def _render(successor: Successor) -> RenderedConfig:
    config = successor.talos_config
    talos_version = None
    if config and is_generated(config):
        talos_version = resolve_talos_version(successor, config)

    rendering = RenderedConfig(talos_version, _generated_documents(talos_version))
    if config:
        rendering = rendering.with_patches(_provider_patches(successor, config, talos_version))
    if successor.server_class:
        rendering = rendering.with_patches(_read_patches(successor, successor.server_class))
    if successor.assumed_server:
        rendering = rendering.with_patches(_read_patches(successor, successor.assumed_server))
    return rendering


def _render_on_servers(successor: Successor) -> list[RenderedConfig]:
    base = render_config(successor)
    renderings = []
    for server in successor.candidate_servers or ():
        rendering = base.with_patches(_read_patches(successor, server))
        renderings.append(replace(rendering, server=server))
    return renderings


def _contains(documents: Documents, target: YamlNode) -> bool:
    """Return whether this very YamlNode, and not merely an equal value, is part of the documents."""
    pending = list(documents.values())
    while pending:
        node = pending.pop()
        if node is target:
            return True
        pending += node.entries().values()
        pending += node.items()
    return False


def is_generated(config: ConfigObject) -> bool:
    """Return whether the provider generates the configuration, instead of taking it from the field `data`."""
    return config.spec.text("generateType") != "none"


def declared_talos_version(successor: Successor) -> Version | None:
    """Return the version in the pool's `talosVersion`, or None if it is unset or malformed."""
    if successor.talos_config is None:
        return None
    return parse_minor_version(successor.talos_config.spec.text("talosVersion"))


def resolve_talos_version(successor: Successor, config: ConfigObject) -> Version | None:
    """Return the Talos version that the provider generates the configuration for, or None if it is unknown.

    This is `talosVersion`, limited to the Talos that the provider is built on, which is also the default. If the
    provider's version is unknown, the default is talosctl's version, or without talosctl that of the tested provider.
    """
    declared_version = declared_talos_version(successor)
    provider = successor.provider_talos_version
    if declared_version and provider:
        return min(declared_version, provider)
    if declared_version:
        return declared_version
    if config.spec.text("talosVersion"):  # malformed, or yet to be filled in
        return None

    if provider:
        return provider
    if successor.capabilities.get_talosctl is None:
        return TESTED_TALOS if successor.capabilities.assumes_tested_provider else None
    return talosctl_version(successor)


def talosctl_version(successor: Successor) -> Version | None:
    """Return the version of the command's talosctl, or None if it has none that works."""
    get_talosctl = successor.capabilities.get_talosctl
    if get_talosctl is None:
        return None
    try:
        return parse_minor_version(get_talosctl().version)
    except TalosctlUnavailable:
        return None


def _generated_documents(talos_version: Version | None) -> Documents:
    """Return the few generated values that patches can conflict with, for this Talos version."""
    if talos_version is None:
        return {}
    if talos_version < HOSTNAME_CONFIG_SINCE:
        features = {"stableHostname": talos_version >= _STABLE_HOSTNAME_SINCE}
        return {MAIN_DOCUMENT: to_node({"machine": {"features": features}}, NO_LOCATION)}

    main = {}
    if talos_version <= TESTED_TALOS:  # a provider that is built on Talos 1.14 generates no machine.install for it
        main["machine"] = {"install": {"grubUseUKICmdline": True}}
    return {
        MAIN_DOCUMENT: to_node(main, NO_LOCATION),
        ("HostnameConfig", UNNAMED): to_node({"auto": "stable"}, NO_LOCATION),
    }


def _provider_patches(successor: Successor, config: ConfigObject, talos_version: Version | None) -> Iterator[Patch]:
    """Yield the pool's patches and what the provider sets itself, in the order in which it applies them."""
    if is_generated(config):
        if subnets := _subnets(successor):
            yield _implied_patch(config, NETWORK_PATCH, config.spec, {"cluster": {"network": subnets}})
    elif data := config.spec.at(DATA_FIELD):
        yield _parse_patch(successor, config, DATA_FIELD, data)

    source = config.spec.at("hostname", "source")
    if talos_version is None or source is None or not source.text():
        yield from _read_patches(successor, config)
    elif declared_talos_version(successor) and talos_version >= HOSTNAME_CONFIG_SINCE:
        # The provider uses a HostnameConfig only if talosVersion is set, even if its default is new enough.
        yield from _read_patches(successor, config)
        document = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": _DUMMY_HOSTNAME}
        yield _implied_patch(config, HOSTNAME_PATCH, source, document)
    else:
        yield _implied_patch(config, HOSTNAME_PATCH, source, {"machine": {"network": {"hostname": _DUMMY_HOSTNAME}}})
        yield from _read_patches(successor, config)


def _implied_patch(config: ConfigObject, name: str, node: YamlNode, content: dict[str, Any]) -> Patch:
    """Return a patch that stands for something that the provider sets itself."""
    return Patch(config, name, node=node, text=json.dumps(content), documents=(to_node(content, node.place),))


def _subnets(successor: Successor) -> dict[str, list[str]]:
    """Return the Cluster's pod and service CIDR blocks, under the names that Talos uses for them."""
    if successor.cluster_network is None:
        return {}
    subnets = {}
    for talos_field, cluster_field in (("podSubnets", "pods"), ("serviceSubnets", "services")):
        if blocks := successor.cluster_network.items(cluster_field, "cidrBlocks"):
            subnets[talos_field] = [block.text() for block in blocks]
    return subnets


def _read_patches(successor: Successor, config_object: ConfigObject) -> Iterator[Patch]:
    """Yield an object's JSON6902 patches and then its strategic patches."""
    for index, entry in enumerate(config_object.spec.items("configPatches")):
        yield _json6902_patch(config_object, f"configPatches[{index}]", entry)
    for index, entry in enumerate(config_object.spec.items("strategicPatches")):
        yield _parse_patch(successor, config_object, f"strategicPatches[{index}]", entry)


def _json6902_patch(config_object: ConfigObject, name: str, entry: YamlNode) -> Patch:
    """Return an entry of `configPatches` as a patch with a single operation."""
    # The API server drops a null value, and the controllers send null for an absent one.
    defaults = {"value": YamlNode(None, entry.place)}
    operation = YamlNode(defaults | entry.entries(), entry.place)
    document = YamlNode([operation], entry.place)
    text = json.dumps([operation.to_python()], ensure_ascii=False)
    return Patch(config_object, name, node=entry, text=text, documents=(document,))


def _parse_patch(successor: Successor, config_object: ConfigObject, name: str, entry: YamlNode) -> Patch:
    """Parse the text of a patch. A syntax error is stored in the result, so that a rule can report it."""
    try:
        if not isinstance(entry.value, str):
            raise InvalidPatchYaml("must be a string; start it with `|`", entry.place)
        documents = tuple(successor.capabilities.parse_documents(entry))
        return Patch(config_object, name, node=entry, text=entry.value, documents=documents)
    except InvalidPatchYaml as error:
        return Patch(config_object, name, node=entry, text=entry.text(), parse_error=error)
