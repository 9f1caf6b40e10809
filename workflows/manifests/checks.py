"""The Secrets and RBAC rules that the steps need to evaluate health checks."""

from collections.abc import Iterator

from guards.kube.rbac import RbacRule
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site import Site
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.storage_expansion import cluster_storage_entries

ROLE_NAME = "capi-rollout-checks"


def required_secret_names(site: Site, *, include_checks: bool = True) -> list[str]:
    """Return the names of the Secrets that the health checks and the preconditions use.

    If `include_checks` is false, leave out those of the health checks.
    """
    names: set[str] = set()
    if include_checks:
        names.update(check.source.secret for _, check in _checks_with_namespace(site) if check.source.secret)

    reads_every_cluster = site.preconditions.local_volumes or site.preconditions.workloads
    if any(reads_every_cluster or cluster_storage_entries(site, cluster) for cluster in site.enforced):
        names.add(KUBECONFIGS_SECRET)

    budgets = site.preconditions.disruption_budgets
    if budgets and site.enforced:
        names.add(budgets.secret)
    return sorted(names)


def rbac_rules_by_namespace(site: Site) -> dict[str, tuple[RbacRule, ...]]:
    """Return the RBAC rules that the health checks need, by namespace.

    A check of one named object needs `get`, and any other check needs `list`. A check with `allowEmpty: true` also
    needs `get` on its Namespace, to confirm that the Namespace exists.
    """
    by_namespace: dict[str, list[RbacRule]] = {}
    for namespace, check in _checks_with_namespace(site):
        source = check.source
        if not isinstance(source, ObjectCheck) or source.secret:
            continue  # it does not read the management cluster

        namespace_rules = by_namespace.setdefault(source.namespace or namespace, [])
        group = source.api_version.rpartition("/")[0]
        if source.name:
            namespace_rules.append(RbacRule(group, (source.resource,), verbs=("get",), resource_names=(source.name,)))
        else:
            namespace_rules.append(RbacRule(group, (source.resource,), verbs=("list",)))
        if source.allow_empty and source.namespace:
            namespace_rules.append(RbacRule("", ("namespaces",), verbs=("get",), resource_names=(source.namespace,)))
    return {namespace: tuple(dict.fromkeys(namespace_rules)) for namespace, namespace_rules in by_namespace.items()}


def _checks_with_namespace(site: Site) -> Iterator[tuple[str, Check]]:
    """Yield each health check of the clusters in enforce mode, after the namespace of its Cluster."""
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            yield cluster.namespace, check
