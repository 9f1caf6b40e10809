"""The list of all rules that examine a pool's next machine, and the function that applies them.

Each entry has the rule's function, the precondition under which a run reports it, and optionally another ID for
`verify`. `on_each_server` repeats a rule for each Sidero Server whose own settings could change the result.
"""

from collections.abc import Iterable, Iterator

from guards.judge import images, kubeadm, talos_support, talos_versions, upgrade_path, versions
from guards.judge.bootstrap_manifests import manifests_stay_old
from guards.judge.etcd import etcd_too_old
from guards.judge.findings import Rule, RuleFinding
from guards.judge.flags.rules import removed_flag
from guards.judge.servers import on_each_server
from guards.judge.successor import Successor
from guards.judge.talos import rules as talos_rules

VERSION_STEP_RULES = (
    Rule(upgrade_path.minor_skip, precondition_id="minor-skip"),
    Rule(upgrade_path.downgrade, precondition_id="downgrade"),
)
"""The rules that compare a pool's new Kubernetes version with its previous one."""
SKEW_RULE = Rule(upgrade_path.worker_skew, precondition_id="version-skew")

GATE_VERSION_RULES = (*VERSION_STEP_RULES, SKEW_RULE)
"""The rules that a run's gate evaluates at each poll, with the same functions and the versions of the machines."""

ETCD_RULE = Rule(on_each_server(etcd_too_old), precondition_id="downgrade")

COMPARISON_RULES = (
    *GATE_VERSION_RULES,
    ETCD_RULE,
    Rule(manifests_stay_old, precondition_id="talos-config", verify_id="no-effect"),
    Rule(kubeadm.provider_too_old, precondition_id="version-skew", verify_id="provider-version"),
)
"""The rules that can find more if they know the pool before the change."""

TABLE_RULES = (
    Rule(on_each_server(removed_flag), precondition_id="removed-flag"),
    Rule(on_each_server(talos_support.unknown_talos), precondition_id="talos-config", verify_id="talos-version"),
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
    Rule(on_each_server(talos_support.kubernetes_too_old), precondition_id="talos-config", verify_id="talos-version"),
    Rule(on_each_server(talos_support.kubernetes_too_new), precondition_id="talos-config", verify_id="talos-version"),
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
