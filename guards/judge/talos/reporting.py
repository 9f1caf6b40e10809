"""Build the findings of the Talos checks, and attribute each to the object that the user must correct.

A machine's Talos configuration is patched by its pool, and under Sidero Metal also by the ServerClass and the Server.
"""

from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.patch_sources import Patch
from guards.judge.talos.rendering import RenderedConfig
from guards.shared.located import YamlNode

SIDERO_TEMPLATE = "MetalMachineTemplate"
_METAL_TEMPLATES = (SIDERO_TEMPLATE, "DevMachineTemplate")
"""The kinds of machine template whose machines are known to run Talos in metal mode, in which it installs itself.

Sidero boots Talos in that mode, and Cluster API's test machines stand in for Sidero's servers. With other providers,
including Metal3, the mode depends on the OS image, which is usually built for a cloud platform.
"""


def is_metal_mode(successor: Successor) -> bool:
    """Return whether the pool's machines are known to run Talos in metal mode."""
    return successor.infrastructure_kind in _METAL_TEMPLATES


def make_finding(level: RuleLevel, config_object: ConfigObject, node: YamlNode, text: str) -> RuleFinding:
    """Return a finding about the value `node` in `config_object`.

    Correcting a ServerClass or a Server triggers no run, so an error in either also says how to start one.
    """
    if level is RuleLevel.ERROR and config_object.kind in ("ServerClass", "Server"):
        text += ", and if a run has failed, start another with `capi-rollout submit`"
    return RuleFinding(level, config_object, node, text)


def patch_finding(patch: Patch, node: YamlNode, text: str, level: RuleLevel = RuleLevel.ERROR) -> RuleFinding:
    """Return a finding about the value `node` in a patch. Its text begins with the patch's name."""
    return make_finding(level, patch.config_object, node, f"{patch.name}: {text}")


def value_finding(
    successor: Successor, rendering: RenderedConfig, node: YamlNode, text: str, level: RuleLevel = RuleLevel.ERROR
) -> RuleFinding:
    """Return a finding about the value `node` of the rendering, attributed to the patch that set it.

    A value that no patch has set is attributed to the pool's bootstrap configuration.
    """
    if patch := rendering.find_source_patch(node):
        return patch_finding(patch, node, text, level)
    config = successor.talos_config or successor.pool
    return make_finding(level, config, config.spec, text)


def as_warning_unless_metal(successor: Successor, finding: RuleFinding) -> RuleFinding:
    """Turn an error that occurs only in metal mode into a warning, unless the pool is known to use that mode."""
    if is_metal_mode(successor) or finding.level is not RuleLevel.ERROR:
        return finding
    return replace(finding, level=RuleLevel.WARNING, text=f"if the machines run Talos for bare metal, {finding.text}")
