"""The list of all rules that examine a pool's next machine, and the function that applies them.

Each entry has the rule's function, the precondition under which a run reports it, and optionally another ID for
`verify`.

Under Sidero Metal, the next machine may get any of several Servers. A *plain* Server uses the pool's configuration as
it is. A *customized* one has patches or an Environment of its own, which can cause a fault or repair one. For example,
one Server's patch may pin an installer that is too old for the pool's new Kubernetes version. `on_each_server` repeats
a rule for each such Server.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import wraps

from guards.judge import images, kubeadm, talos_versions, versions
from guards.judge.bootstrap_manifests import addon_turned_on, manifests_stay_old
from guards.judge.etcd import etcd_too_old
from guards.judge.findings import Rule, RuleFinding
from guards.judge.removed_flags import removed_flag
from guards.judge.successor import SERVER_KEYS, ConfigObject, Successor
from guards.judge.talos import rules as talos_rules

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


VERSION_STEP_RULES = (
    Rule(versions.minor_skip, precondition_id="minor-skip"),
    Rule(versions.downgrade, precondition_id="downgrade"),
)
"""The rules that compare a pool's new Kubernetes version with its previous one."""
_SKEW_RULE = Rule(versions.worker_skew, precondition_id="version-skew")

GATE_VERSION_RULES = (*VERSION_STEP_RULES, _SKEW_RULE)
"""The rules that a run's gate evaluates at each poll, with the same functions and the versions of the machines."""


ETCD_RULE = Rule(on_each_server(etcd_too_old), precondition_id="downgrade")

COMPARISON_RULES = (
    *GATE_VERSION_RULES,
    ETCD_RULE,
    Rule(manifests_stay_old, precondition_id="talos-config", verify_id="no-effect"),
    Rule(addon_turned_on, precondition_id="talos-config", verify_id="talos-patch"),
    Rule(talos_versions.talos_version_changed, precondition_id="talos-config", verify_id="talos-version"),
    Rule(kubeadm.provider_too_old, precondition_id="version-skew", verify_id="provider-version"),
)
"""The rules that can find more if they know the pool before the change."""

TABLE_RULES = (
    Rule(on_each_server(removed_flag), precondition_id="removed-flag"),
    Rule(on_each_server(talos_versions.unknown_talos), precondition_id="talos-config", verify_id="talos-version"),
)
"""The rules that report a version which this release does not know as not checked. No command may drop that."""

RULES: tuple[Rule, ...] = (
    *COMPARISON_RULES,
    Rule(versions.version_format, precondition_id="version-skew"),
    Rule(versions.image_of_another_version, precondition_id="version-skew"),
    Rule(kubeadm.commands_of_another_version, precondition_id="version-skew"),
    *TABLE_RULES,
    Rule(on_each_server(versions.pinned_component), precondition_id="talos-config", verify_id="talos-version"),
    Rule(talos_versions.talos_version_format, precondition_id="talos-config", verify_id="talos-version"),
    Rule(on_each_server(talos_versions.kubernetes_too_old), precondition_id="talos-config", verify_id="talos-version"),
    Rule(on_each_server(talos_versions.kubernetes_too_new), precondition_id="talos-config", verify_id="talos-version"),
    Rule(
        on_each_server(talos_versions.talos_older_than_its_configuration),
        precondition_id="talos-config",
        verify_id="talos-version",
    ),
    Rule(talos_versions.installer_beside_the_factory, precondition_id="talos-config", verify_id="talos-version"),
    *talos_rules.RULES,
    Rule(images.os_image, precondition_id="missing-image"),
    Rule(on_each_server(images.installer_image), precondition_id="missing-image"),
    Rule(on_each_server(images.kubernetes_image), precondition_id="missing-image"),
)


def judge(successor: Successor, rules: Iterable[Rule] = RULES) -> Iterator[tuple[Rule, RuleFinding]]:
    """Yield what the rules find about a pool's next machine, waived or not."""
    for rule in rules:
        for finding in rule.find(successor):
            yield rule, finding
