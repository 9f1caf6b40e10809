"""Apply a rule to each Sidero Server that has patches or an Environment of its own.

A pool's next machine may get any of several Servers. A *plain* Server uses the pool's configuration as it is. A
*customized* one changes it, which can cause a fault or repair one. For example, one Server's patch may pin an installer
that is too old for the pool's new Kubernetes version.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import wraps

from guards.judge.findings import RuleFinding
from guards.judge.successor import SERVER_KEYS, ConfigObject, Successor

RuleFunction = Callable[[Successor], Iterable[RuleFinding]]


def on_each_server(find: RuleFunction) -> RuleFunction:
    """Wrap a rule so that it covers every Server that the pool may get.

    A finding that occurs only with a Server's own settings is prefixed with that Server's name.
    """

    @wraps(find)
    def rule(successor: Successor) -> Iterator[RuleFinding]:
        pool_findings = {finding.deduplication_key: finding for finding in find(successor)}
        findings = dict(pool_findings) if _may_get_a_plain_server(successor) else {}

        for machine in successor.cached(_customized_successors):
            for finding in find(machine):
                key = finding.deduplication_key  # without the prefix, so that only the first Server is named
                if key not in pool_findings and finding.config_object is not machine.assumed_server:
                    finding = replace(finding, text=f"on {machine.assumed_server}, {finding.text}")
                findings.setdefault(key, finding)
        return iter(findings.values())

    return rule


def _may_get_a_plain_server(successor: Successor) -> bool:
    """Return False if the pool's Servers are known, and each has settings that may override those of the pool."""
    known_servers = [server for server in successor.candidate_servers or () if server.is_certain]
    return not known_servers or not all(_is_customized(server) for server in known_servers)


def _customized_successors(successor: Successor) -> list[Successor]:
    servers = successor.candidate_servers or ()
    return [replace(successor, assumed_server=server) for server in servers if _is_customized(server)]


def _is_customized(server: ConfigObject) -> bool:
    return any(server.spec.at(key) for key in SERVER_KEYS)
