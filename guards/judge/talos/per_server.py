"""Repeat a check of the Talos configuration for each Sidero Server that a pool may get.

Every Server (a physical host) can have patches of its own, and nobody knows in advance which one the pool's next
machine will run on. One pool can therefore have several rendered configurations.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import wraps

from guards.judge.findings import RuleFinding
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.rendering import RenderedConfig, render_config, render_per_server
from guards.judge.talos.reporting import make_finding

RenderingCheck = Callable[[Successor, RenderedConfig], Iterable[RuleFinding]]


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
