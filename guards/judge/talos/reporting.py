"""Build the findings of the Talos checks, and attribute each to the object that the user must correct.

A machine's Talos configuration is patched by its pool, and under Sidero Metal also by the ServerClass and the Server.
Nobody knows in advance which Server the pool's next machine will get, so one pool can have several rendered
configurations. `for_each_server` repeats a check for each.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import wraps

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.rendering import Patch, RenderedConfig, render_config, render_per_server
from guards.shared.located import YamlNode

SIDERO_TEMPLATE = "MetalMachineTemplate"
_METAL_TEMPLATES = (SIDERO_TEMPLATE, "DevMachineTemplate")
"""The kinds of machine template whose machines are known to run Talos in metal mode, in which it installs itself.

Sidero boots Talos in that mode, and Cluster API's test machines stand in for Sidero's servers. With other providers,
including Metal3, the mode depends on the OS image, which is usually built for a cloud platform.
"""

RenderingCheck = Callable[[Successor, RenderedConfig], Iterable[RuleFinding]]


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


def for_each_server(check: RenderingCheck) -> Callable[[Successor], Iterator[RuleFinding]]:
    """Return a rule that applies the check to the configuration on each Server that the pool may get.

    A fault that appears only with a Server's patches is reported for that Server. A Server's patches can also repair a
    fault of the pool. So if the pool's Servers are known, a fault is reported only if it remains on one of them.
    """

    @wraps(check)
    def rule(successor: Successor) -> Iterator[RuleFinding]:
        unique: dict[object, RuleFinding] = {}
        for finding in _check_pool_and_servers(check, successor):
            unique.setdefault(finding.deduplication_key, finding)
        return iter(unique.values())

    return rule


def _check_pool_and_servers(check: RenderingCheck, successor: Successor) -> Iterator[RuleFinding]:
    pool_rendering = render_config(successor)
    pool_findings = {finding.deduplication_key: finding for finding in check(successor, pool_rendering)}
    has_known_server = any(server.is_certain for server in successor.candidate_servers or ())
    if not has_known_server:
        yield from pool_findings.values()

    for rendering in render_per_server(successor):
        server = rendering.server
        assert server
        server_has_patches = len(rendering.patch_steps) > len(pool_rendering.patch_steps)
        if not server_has_patches:
            yield from pool_findings.values()
            continue
        for finding in check(successor, rendering):
            if finding.deduplication_key in pool_findings:
                yield finding
            else:
                yield _attribute_to_server(finding, server)


def _attribute_to_server(finding: RuleFinding, server: ConfigObject) -> RuleFinding:
    """Move a finding to the Server whose patches cause it. Its text still names the object with the faulty value."""
    if finding.config_object is server:
        return finding
    text = f"with its patches, {finding.config_object}: {finding.text}"
    return make_finding(finding.level, server, server.spec, text)
