"""Check that the objects which configure a pool's next Talos machine, and the patches in them, are well formed.

The bootstrap provider and Sidero read these fields only for a new machine, when the old one has already been wiped.
"""

from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.generation import declared_talos_version, is_generated
from guards.judge.talos.patch_sources import DATA_FIELD, PATCH_LISTS
from guards.judge.talos.patches import find_patch_faults
from guards.judge.talos.releases import TESTED_TALOS, format_minor_version
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import make_finding, patch_finding
from guards.shared.located import YamlNode

MACHINE_TYPES = {
    "init": "controlplane",
    "controlplane": "controlplane",
    "worker": "worker",
    "join": "worker",
    "": "worker",
}
"""The role of a machine for each value that `generateType` or `machine.type` can have."""
_GENERATE_TYPES = (*MACHINE_TYPES, "none")
_HOSTNAME_SOURCES = ("", "MachineName", "InfrastructureName")
_FIX = "correct it in git"


def unusable_spec(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report the fields, apart from the patches' contents, that the bootstrap provider or Sidero would reject."""
    for config_object in (successor.talos_config, successor.server_class, rendering.server):
        if config_object is None:
            continue
        for key in PATCH_LISTS:
            node = config_object.spec.at(key)
            if node and not isinstance(node.value, list):
                yield make_finding(RuleLevel.ERROR, config_object, node, f"{key} is not a list; {_FIX}")
    if successor.talos_config:
        yield from _check_talos_config(successor, successor.talos_config)


def _check_talos_config(successor: Successor, config: ConfigObject) -> Iterator[RuleFinding]:
    """Report an invalid `generateType` or `hostname.source`, and missing `data`."""
    consequence = f"so a new machine gets no configuration; {_FIX}"
    generate_type = config.spec.at("generateType")
    if generate_type and _is_final(successor, config, generate_type) and generate_type.text() not in _GENERATE_TYPES:
        text = f"generateType is not controlplane, worker or none, {consequence}"
        yield make_finding(RuleLevel.ERROR, config, generate_type, text)

    source = config.spec.at("hostname", "source")
    if source and _is_final(successor, config, source) and source.text() not in _HOSTNAME_SOURCES:
        text = f"hostname.source is not MachineName or InfrastructureName, {consequence}"
        yield make_finding(RuleLevel.ERROR, config, source, text)

    if not is_generated(config) and not config.spec.text(DATA_FIELD):
        level = RuleLevel.ERROR if config.is_certain else RuleLevel.WARNING  # a ClusterClass may add the data
        yield make_finding(level, config, config.spec, f"generateType is none and data is empty, {consequence}")


def _is_final(successor: Successor, config: ConfigObject, node: YamlNode) -> bool:
    """Return whether a value stays as it is. In git, a placeholder such as `${ROLE}` has yet to be filled in."""
    return successor.capabilities.has_live_objects or not config.placeholder_pattern.search(node.text())


def malformed_patch(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each patch that is not YAML, has an unknown key in its first two levels, or deletes everything."""
    version = format_minor_version(declared_talos_version(successor) or TESTED_TALOS)
    for patch in rendering.patches:
        if patch.name == DATA_FIELD and patch.config_object.placeholder_pattern.match(patch.text):
            continue  # the whole configuration is encrypted, or filled in later
        if patch.parse_error:
            error_node = YamlNode(None, patch.parse_error.place)
            yield patch_finding(patch, error_node, f"the patch {patch.parse_error}; {_FIX}")
        for document in patch.documents:
            for node, text in find_patch_faults(document, version):
                yield patch_finding(patch, node, f"{text}; {_FIX}")
