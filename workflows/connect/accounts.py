"""The ServiceAccounts that runs need in a workload cluster, and their RBAC rules, which are called *grants*.

They follow from the `Site`, the content of rollout.yaml. A cluster in watch mode gets no grants
for hooks and preconditions.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from guards.shared.argo.hooks import Phase, parse_hooks, select_hook_names
from guards.shared.check_specs import ObjectCheck
from guards.shared.drain import DRAIN_ACCESS, DRAIN_READ_ACCESS, DRAIN_SECRET
from guards.shared.workload_access import (
    DISRUPTION_BUDGET_ACCESS,
    EXTERNAL_CEPH_ACCESS,
    HEARTBEAT_ACCESS,
    KUBECONFIGS_SECRET,
    LOCAL_VOLUME_ACCESS,
    NODE_TEST_ACCESS,
    STORAGE_CLASS_ACCESS,
    STORAGE_SYSTEM_ACCESS,
    WORKLOAD_ACCESS,
    AccessRule,
    storage_secret_name,
)
from guards.storage.profile import STEP_READ_GRANTS, load_storage_profile
from workflows.manifests.hooks.pods import hook_kubeconfig_secret_name
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.cluster_parameters import drains_nodes
from workflows.site.hook_levels import hooks_parameter
from workflows.site.storage_levels import cluster_storage_entries

ACCOUNT_NAMESPACE = "kube-system"  # of the ServiceAccounts and their tokens
READER_ACCOUNT = "capi-rollout-reader"


@dataclass(frozen=True, slots=True)
class Account:
    """A ServiceAccount in a workload cluster, with the RBAC rules (`grants`) that it needs."""

    name: str  # also that of its token, roles and bindings
    kubeconfig_secret_name: str  # in `argo.namespace`
    grants: tuple[AccessRule, ...]


def required_accounts(site: Site, cluster: Cluster) -> tuple[Account, ...]:
    """Return the accounts that the cluster needs.

    The first is the read-only account. A storage system gets an account of its own if a run has to write to it, and
    so do the run's own drain and each hook with RBAC rules.
    """
    grants_by_secret: dict[str, list[AccessRule]] = {}
    for entry in cluster_storage_entries(site, cluster):
        secret_name = storage_secret_name(entry.kind)
        write_grants = load_storage_profile(entry).write_access_rules
        grants_by_secret.setdefault(secret_name, []).extend(write_grants)
    if site.enforces(cluster):
        grants_by_secret |= _hook_grants(site, cluster)
    if drains_nodes(site, cluster):
        grants_by_secret[DRAIN_SECRET] = list(DRAIN_ACCESS)

    accounts = [Account(READER_ACCOUNT, KUBECONFIGS_SECRET, _distinct(_reader_grants(site, cluster)))]
    for secret_name, grants in grants_by_secret.items():
        if grants:  # such an account is named after its Secret
            accounts.append(Account(name=secret_name, kubeconfig_secret_name=secret_name, grants=_distinct(grants)))
    return tuple(accounts)


def describe_grant(grant: AccessRule) -> str:
    """Return a rule in words, such as `list pods in rook-ceph`."""
    suffix = f".{grant.group}" if grant.group else ""
    resources = ", ".join(resource + suffix for resource in grant.resources)
    names = f" named {', '.join(grant.names)}" if grant.names else ""
    verbs = ", ".join(grant.verbs)
    location = grant.namespace or "the whole cluster"
    return f"{verbs} {resources}{names} in {location}"


def _hook_grants(site: Site, cluster: Cluster) -> dict[str, list[AccessRule]]:
    """Return the grants of each hook that runs for this cluster, by the name of its Secret."""
    # Use the JSON parameter that tells a run each pool's hooks, so that the accounts match what will run.
    hooks = parse_hooks(hooks_parameter(site, cluster))
    grants_by_secret = {}
    for phase in Phase:
        active_hook_names = select_hook_names(hooks, phase, hooks.keys())
        if not active_hook_names:
            continue
        for hook in site.hooks_in(phase):
            if hook.name not in active_hook_names:
                continue
            grants: list[AccessRule] = []
            for rule in hook.workload_rules:
                grants += rule.grants()
            grants_by_secret[hook_kubeconfig_secret_name(phase, hook)] = grants
    return grants_by_secret


def _distinct(grants: Iterable[AccessRule]) -> tuple[AccessRule, ...]:
    return tuple(dict.fromkeys(grants))


def _reader_grants(site: Site, cluster: Cluster) -> Iterator[AccessRule]:
    """Yield the grants of the read-only account.

    A check or precondition that names a Secret of its own uses the user's credentials, and needs no grants here.
    """
    yield from HEARTBEAT_ACCESS
    for check in collect_cluster_checks(site, cluster):
        if isinstance(check.source, ObjectCheck) and check.source.secret == KUBECONFIGS_SECRET:
            yield from _grants_for_check(check.source)

    for entry in cluster_storage_entries(site, cluster):
        profile = load_storage_profile(entry)
        yield from profile.read_access_rules
        if profile.steps:
            yield from STEP_READ_GRANTS

    if site.enforces(cluster):
        yield from _precondition_grants(site)
    if drains_nodes(site, cluster):
        yield from DRAIN_READ_ACCESS


def _precondition_grants(site: Site) -> Iterator[AccessRule]:
    budgets = site.preconditions.disruption_budgets
    if budgets and budgets.secret == KUBECONFIGS_SECRET:
        yield from DISRUPTION_BUDGET_ACCESS
    if site.preconditions.local_volumes:
        yield from EXTERNAL_CEPH_ACCESS
        yield from STORAGE_CLASS_ACCESS
        yield from LOCAL_VOLUME_ACCESS
    if site.preconditions.all_volumes:
        yield from STORAGE_SYSTEM_ACCESS
    if site.preconditions.workloads:
        yield from WORKLOAD_ACCESS
    if site.preconditions.node_test:
        yield from NODE_TEST_ACCESS


def _grants_for_check(check: ObjectCheck) -> Iterator[AccessRule]:
    group = check.api_version.rpartition("/")[0]
    if check.name:
        yield AccessRule(group, (check.resource,), verbs=("get",), namespace=check.namespace, names=(check.name,))
    else:
        yield AccessRule(group, (check.resource,), verbs=("list",), namespace=check.namespace)
    # A misspelled namespace also gives an empty list, so the check verifies that it exists.
    if check.allow_empty and check.namespace:
        yield AccessRule("", ("namespaces",), verbs=("get",), namespace=check.namespace, names=(check.namespace,))
