"""The ServiceAccounts that the config file needs in a workload cluster, and their rights."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from guards.shared.check_specs import ObjectCheck
from guards.shared.hooks import Phase, hooks_of, parse_hooks
from guards.shared.workload_access import (
    DISRUPTION_BUDGETS,
    EXTERNAL_CEPHS,
    HEARTBEATS,
    KUBECONFIGS,
    LOCAL_VOLUMES,
    STORAGE_SYSTEMS,
    WORKLOADS,
    Grant,
    storage_secret,
)
from guards.storage.profile import STEP_READS, profile_of
from workflows.manifests.hook_access import secret_of
from workflows.site import Cluster, Site
from workflows.site.check_levels import checks_of
from workflows.site.hook_levels import hooks_parameter
from workflows.site.storage_expansion import entries_of

HOME = "kube-system"
"""The namespace of the ServiceAccounts and their tokens."""
READER = "capi-rollout-reader"


@dataclass(frozen=True, slots=True)
class Account:
    """A ServiceAccount in a workload cluster, with the RBAC rules (`grants`) that it needs."""

    name: str
    """The name of the ServiceAccount, and of its token, roles and bindings."""
    secret: str
    """The Secret in `argo.namespace` that holds its kubeconfig."""
    grants: tuple[Grant, ...]


def accounts_of(site: Site, cluster: Cluster) -> tuple[Account, ...]:
    """Return the accounts that the cluster needs.

    The first is the read-only account. Each storage system that runs modify, and each hook with RBAC rules, gets an
    account of its own.
    """
    grants_by_secret: dict[str, list[Grant]] = {}
    for entry in entries_of(site, cluster):
        grants_by_secret.setdefault(storage_secret(entry.kind), []).extend(profile_of(entry).changes)
    if site.enforces(cluster):
        grants_by_secret |= _hook_grants(site, cluster)

    accounts = [Account(READER, KUBECONFIGS, _distinct(_reader_grants(site, cluster)))]
    for secret, grants in grants_by_secret.items():
        if grants:
            accounts.append(Account(name=secret, secret=secret, grants=_distinct(grants)))
    return tuple(accounts)


def _hook_grants(site: Site, cluster: Cluster) -> dict[str, list[Grant]]:
    """Return the rights of each hook that runs for this cluster, by the name of its Secret."""
    parameter = hooks_parameter(site, cluster)
    grants_by_secret = {}
    for phase in Phase:
        names = hooks_of(parameter, phase, parse_hooks(parameter))
        for hook in site.hooks_in(phase):
            if hook.name not in names:
                continue
            grants: list[Grant] = []
            for rule in hook.workload_rules:
                grants += rule.grants()
            grants_by_secret[secret_of(phase, hook)] = grants
    return grants_by_secret


def described(grant: Grant) -> str:
    """Return a rule in words, such as `list pods in rook-ceph`."""
    suffix = f".{grant.group}" if grant.group else ""
    resources = ", ".join(resource + suffix for resource in grant.resources)
    names = f" named {', '.join(grant.names)}" if grant.names else ""
    return f"{', '.join(grant.verbs)} {resources}{names} in {grant.namespace or 'the whole cluster'}"


def _distinct(grants: Iterable[Grant]) -> tuple[Grant, ...]:
    return tuple(dict.fromkeys(grants))


def _reader_grants(site: Site, cluster: Cluster) -> Iterator[Grant]:
    """Yield the rights of the read-only account.

    A check or precondition that names a Secret of its own uses the user's credentials, and needs no rights here.
    """
    yield from HEARTBEATS
    for check in checks_of(site, cluster):
        if isinstance(check.source, ObjectCheck) and check.source.secret == KUBECONFIGS:
            yield from _grants_for_check(check.source)

    for entry in entries_of(site, cluster):
        profile = profile_of(entry)
        yield from profile.reads
        if profile.steps:
            yield from STEP_READS

    if site.enforces(cluster):
        budgets = site.preconditions.disruption_budgets
        if budgets and budgets.secret == KUBECONFIGS:
            yield from DISRUPTION_BUDGETS
        if site.preconditions.local_volumes:
            yield from (*EXTERNAL_CEPHS, *LOCAL_VOLUMES)
        if site.preconditions.all_volumes:
            yield from STORAGE_SYSTEMS
        if site.preconditions.workloads:
            yield from WORKLOADS


def _grants_for_check(check: ObjectCheck) -> Iterator[Grant]:
    group = check.api_version.rpartition("/")[0]
    if check.name:
        yield Grant(group, (check.resource,), verbs=("get",), namespace=check.namespace, names=(check.name,))
    else:
        yield Grant(group, (check.resource,), verbs=("list",), namespace=check.namespace)
    # A misspelled namespace also gives an empty list, so the check verifies that it exists.
    if check.allow_empty and check.namespace:
        yield Grant("", ("namespaces",), verbs=("get",), namespace=check.namespace, names=(check.namespace,))
