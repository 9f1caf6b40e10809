"""Check that the objects which configure a pool's next Talos machine are well formed, and give it the right type.

The bootstrap provider and Sidero read these fields only for a new machine, when the old one has already been wiped.

The type is set by `generateType` in the TalosConfig, or by `machine.type` in a patch. With the wrong type, a rollout
could replace an etcd member with a worker. Neither provider compares it with the pool, and talosctl knows no pool. The
type of `controlPlaneConfig.init` is not judged: the control-plane provider uses it only while the cluster has no
machine.

Sources: bootControlPlane of that provider, genConfigs of the bootstrap provider, and argsForInit of Talos' etcd.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.patches import find_patch_faults
from guards.judge.talos.releases import TESTED_TALOS
from guards.judge.talos.rendering import DATA_FIELD, PATCH_LISTS, RenderedConfig, declared_talos_version, is_generated
from guards.judge.talos.reporting import make_finding, patch_finding, value_finding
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
    version = (declared_talos_version(successor) or TESTED_TALOS).tag
    for patch in rendering.patches:
        if patch.name == DATA_FIELD and patch.config_object.placeholder_pattern.match(patch.text):
            continue  # the whole configuration is encrypted, or filled in later
        if patch.parse_error:
            error_node = YamlNode(None, patch.parse_error.place)
            yield patch_finding(patch, error_node, f"the patch {patch.parse_error}; {_FIX}")
        for document in patch.documents:
            for node, text in find_patch_faults(document, version):
                yield patch_finding(patch, node, f"{text}; {_FIX}")


def wrong_machine_type(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report a control plane whose next machine is not of type controlplane, or workers not of type worker."""
    config = successor.talos_config
    if config is None or config.is_init_config:
        return
    for check in (_wrong_generate_type, _wrong_type_field):
        for finding in check(successor, rendering, config):
            if finding.config_object.is_certain:
                yield finding
            else:  # the new machine may not get the object as it is written
                yield replace(finding, level=RuleLevel.WARNING)


def _wrong_generate_type(
    successor: Successor, rendering: RenderedConfig, config: ConfigObject
) -> Iterator[RuleFinding]:
    node = config.spec.at("generateType")
    if node is None:
        return

    # A patch of `machine.type` can turn init into controlplane, and `_wrong_type_field` checks that patch. No patch
    # repairs another mismatch, because workers and control-plane machines are generated with different keys.
    is_init_overridden = node.text() == "init" and rendering.main_document.text("machine", "type")
    if successor.is_control_plane and is_init_overridden:
        return
    if fault := _describe_mismatch(successor, node.text()):
        yield make_finding(RuleLevel.ERROR, config, node, f"generateType {fault}")


def _wrong_type_field(successor: Successor, rendering: RenderedConfig, config: ConfigObject) -> Iterator[RuleFinding]:
    """Report a `machine.type`, from a patch or from `data`, that does not fit the pool."""
    node = rendering.main_document.at("machine", "type")
    if node and node.text():
        if fault := _describe_mismatch(successor, node.text()):
            yield value_finding(successor, rendering, node, f"machine.type {fault}")
    elif _data_lacks_type(successor, rendering, config):
        fault = _describe_mismatch(successor, machine_type="")
        if fault:
            yield make_finding(RuleLevel.ERROR, config, config.spec, f"data: machine.type {fault}")


def _data_lacks_type(successor: Successor, rendering: RenderedConfig, config: ConfigObject) -> bool:
    """Return whether a `machine.type` that was not found is certainly missing. Talos then starts a worker."""
    if is_generated(config):
        return False  # only a configuration that is given in `data` can lack it
    if not rendering.is_exact or rendering.main_document.at("machine") is None:
        return False
    has_placeholders = config.placeholder_pattern.search(config.spec.text("data")) is not None
    return successor.capabilities.has_live_objects or not has_placeholders  # in git, a placeholder may yet supply it


def _describe_mismatch(successor: Successor, machine_type: str) -> str | None:
    """Return the cause and the fix, or None if there is no mismatch."""
    if machine_type not in MACHINE_TYPES:
        return None  # other rules report an invalid type

    expected_type = "controlplane" if successor.is_control_plane else "worker"
    if machine_type == "init":
        effect = "starts an etcd cluster of its own"
    elif MACHINE_TYPES[machine_type] == expected_type:
        return None
    elif successor.is_control_plane:
        effect = "is a worker, and never becomes an etcd member"
    else:
        effect = "tries to join etcd, where no provider manages its member"
    return f"is {machine_type or 'empty'}, so a new machine {effect}; set it to {expected_type} in git"
