"""Read the Talos patches of a TalosConfig, ServerClass or Server, in the order in which they are applied.

The bootstrap provider also sets the Cluster's subnets and the machine's hostname in code. Both are represented as
patches, so that a conflict with them can be traced like any other. So is a whole configuration in the field `data`.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from guards.judge.successor import ConfigObject, InvalidPatchYaml, Successor
from guards.judge.talos.generation import declared_talos_version, is_generated
from guards.judge.talos.releases import HOSTNAME_CONFIG_SINCE
from guards.shared.located import YamlNode, to_node
from guards.talos.versions import MinorVersion

# The names of the settings that are treated as patches.
DATA_FIELD = "data"
HOSTNAME_PATCH = "hostname.source"
NETWORK_PATCH = "the Cluster's clusterNetwork"
PATCH_LISTS = ("configPatches", "strategicPatches")
_DUMMY_HOSTNAME = "machine"
"""Stands for the name of the next machine, which is not known yet."""


@dataclass(frozen=True, slots=True, repr=False)
class Patch:
    """One patch of a configuration, with the object that contains it and its place in that object."""

    config_object: ConfigObject
    """The object that contains the patch: the pool's Talos configuration, a ServerClass or a Server."""
    name: str
    """Such as `strategicPatches[1]`."""
    node: YamlNode
    """The YAML value in that object, for its file and line."""
    text: str
    """What talosctl is given. It can contain secrets."""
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


def provider_patches(successor: Successor, config: ConfigObject, talos_version: MinorVersion | None) -> Iterator[Patch]:
    """Yield the pool's patches and what the provider sets itself, in the order in which it applies them."""
    if is_generated(config):
        if subnets := _subnets(successor):
            yield _implied_patch(config, NETWORK_PATCH, config.spec, {"cluster": {"network": subnets}})
    elif data := config.spec.at(DATA_FIELD):
        yield _parse_patch(successor, config, DATA_FIELD, data)

    source = config.spec.at("hostname", "source")
    if talos_version is None or source is None or not source.text():
        yield from read_patches(successor, config)
    elif declared_talos_version(successor) and talos_version >= HOSTNAME_CONFIG_SINCE:
        # The provider uses a HostnameConfig only if talosVersion is set, even if its default is new enough.
        yield from read_patches(successor, config)
        document = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": _DUMMY_HOSTNAME}
        yield _implied_patch(config, HOSTNAME_PATCH, source, document)
    else:
        yield _implied_patch(config, HOSTNAME_PATCH, source, {"machine": {"network": {"hostname": _DUMMY_HOSTNAME}}})
        yield from read_patches(successor, config)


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


def read_patches(successor: Successor, config_object: ConfigObject) -> Iterator[Patch]:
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
