"""Turn a check of one rendering into a rule over all the configurations that a pool's next machine may get."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import wraps

from guards.judge.findings import Finding, Level
from guards.judge.successor import Part, Successor
from guards.judge.talos.rendering import Patch, Rendering, on_servers, rendered
from guards.shared.located import Node

Check = Callable[[Successor, Rendering], Iterable[Finding]]

SIDERO_TEMPLATE = "MetalMachineTemplate"
_METAL = (SIDERO_TEMPLATE, "DevMachineTemplate")
"""Sidero boots Talos in metal mode, and Cluster API's test machines stand in for such servers.

Elsewhere the OS image decides, and it is usually one for a cloud platform, also with Metal3.
"""


def is_metal(successor: Successor) -> bool:
    return successor.infrastructure_kind in _METAL


def report(level: Level, of: Part, at: Node, text: str) -> Finding:
    if level is Level.ERROR and of.kind in ("ServerClass", "Server"):  # a change to these starts no run
        text += ", and if a run has failed, start another with `capi-rollout submit`"
    return Finding(level, of, at, text)


def in_patch(patch: Patch, at: Node, text: str, level: Level = Level.ERROR) -> Finding:
    return report(level, patch.of, at, f"{patch.name}: {text}")


def about(successor: Successor, rendering: Rendering, at: Node, text: str, level: Level = Level.ERROR) -> Finding:
    """Return a finding about a value of the rendering, for the object whose patch set it."""
    if patch := rendering.author(at):
        return in_patch(patch, at, text, level)
    config = successor.talos or successor.pool
    return report(level, config, config.spec, text)


def on_metal(successor: Successor, finding: Finding) -> Finding:
    """Return a finding that holds only in Talos' metal mode: a warning, unless the pool is known to use it."""
    if is_metal(successor) or finding.level is not Level.ERROR:
        return finding
    return replace(finding, level=Level.WARNING, text=f"if the machines run Talos for bare metal, {finding.text}")


def for_each_server(check: Check) -> Callable[[Successor], Iterator[Finding]]:
    """Apply the check with the patches of each Server, and without any unless a Server is certain to be the pool's.

    What only a Server's patches bring about is reported for that Server.
    """

    @wraps(check)
    def rule(successor: Successor) -> Iterator[Finding]:
        base = rendered(successor)
        common = {finding.identity: finding for finding in check(successor, base)}
        has_known_server = any(server.certain for server in successor.servers or ())
        findings = {} if has_known_server else dict(common)
        for rendering in on_servers(successor):
            server = rendering.server
            assert server
            has_patches = len(rendering.steps) > len(base.steps)
            of_server = check(successor, rendering) if has_patches else common.values()
            for finding in of_server:
                if finding.of is not server and finding.identity not in common:  # the Server's patches cause it
                    text = f"with its patches, {finding.of}: {finding.text}"
                    finding = report(finding.level, server, server.spec, text)
                findings.setdefault(finding.identity, finding)
        return iter(findings.values())

    return rule
