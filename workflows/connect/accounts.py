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
    name: str
    """The name of the ServiceAccount, and of its token, roles and bindings."""
    secret: str
    """The Secret in `argo.namespace` that holds its kubeconfig."""
    grants: tuple[Grant, ...]


def accounts_of(site: Site, cluster: Cluster) -> tuple[Account, ...]:
    """Return the read-only account, then one for each storage system that is changed, and for each hook with rules."""
    others: dict[str, list[Grant]] = {}
    for entry in entries_of(site, cluster):
        others.setdefault(storage_secret(entry.kind), []).extend(profile_of(entry).changes)
    hooks = hooks_parameter(site, cluster) if site.enforces(cluster) else ""
    for phase in Phase:
        names = hooks_of(hooks, phase, parse_hooks(hooks))
        for hook in (each for each in site.hooks_in(phase) if each.name in names):
            others[secret_of(phase, hook)] = [grant for rule in hook.workload_rules for grant in rule.grants()]
    reader = Account(READER, KUBECONFIGS, _distinct(_reads(site, cluster)))
    return reader, *(Account(name, name, _distinct(grants)) for name, grants in others.items() if grants)


def described(grant: Grant) -> str:
    """Return a rule in words, such as `list pods in rook-ceph`."""
    resources = ", ".join(f"{each}.{grant.group}" if grant.group else each for each in grant.resources)
    names = f" named {', '.join(grant.names)}" if grant.names else ""
    return f"{', '.join(grant.verbs)} {resources}{names} in {grant.namespace or 'the whole cluster'}"


def _distinct(grants: Iterable[Grant]) -> tuple[Grant, ...]:
    return tuple(dict.fromkeys(grants))


def _reads(site: Site, cluster: Cluster) -> Iterator[Grant]:
    """Yield the rights of the read-only account. Whatever names another Secret brings its own account."""
    yield from HEARTBEATS
    for check in checks_of(site, cluster):
        if isinstance(check.source, ObjectCheck) and check.source.secret == KUBECONFIGS:
            yield from _of_check(check.source)
    for entry in entries_of(site, cluster):
        profile = profile_of(entry)
        yield from (*profile.reads, *(STEP_READS if profile.steps else ()))
    if site.enforces(cluster):
        budgets = site.preconditions.disruption_budgets
        yield from DISRUPTION_BUDGETS if budgets and budgets.secret == KUBECONFIGS else ()
        yield from (*EXTERNAL_CEPHS, *LOCAL_VOLUMES) if site.preconditions.local_volumes else ()
        yield from STORAGE_SYSTEMS if site.preconditions.all_volumes else ()
        yield from WORKLOADS if site.preconditions.workloads else ()


def _of_check(check: ObjectCheck) -> Iterator[Grant]:
    verb, names = ("get", (check.name,)) if check.name else ("list", ())
    yield Grant(check.api_version.rpartition("/")[0], (check.resource,), (verb,), check.namespace, names)
    if check.allow_empty and check.namespace:
        yield Grant("", ("namespaces",), ("get",), check.namespace, (check.namespace,))
