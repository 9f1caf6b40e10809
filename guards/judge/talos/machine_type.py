"""The check that a machine's Talos type fits its pool. Neither provider compares them, and talosctl knows no pool.

The type is set by `generateType` in the TalosConfig, or by `machine.type` in a patch. With the wrong type, a rollout
could replace an etcd member with a worker.

`controlPlaneConfig.init` is not judged: the control-plane provider uses it only while the cluster has no machine.
Sources: bootControlPlane of that provider, genConfigs of the bootstrap provider, and argsForInit of Talos' etcd.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.checks import MACHINE_TYPES
from guards.judge.talos.generation import is_generated
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import make_finding, value_finding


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
    """Report a `generateType` that does not fit the pool."""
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
    elif _data_lacks_type(successor, rendering, config) and (fault := _describe_mismatch(successor, machine_type="")):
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
