"""The Secrets and RBAC rules that the steps need to evaluate health checks."""

from collections.abc import Iterator

from guards.kube.access import Rule
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.workload_access import KUBECONFIGS
from workflows.site import Site
from workflows.site.check_levels import checks_of
from workflows.site.storage_expansion import entries_of

ROLE = "capi-rollout-checks"


def secrets(site: Site, *, of_checks: bool = True) -> list[str]:
    """Return the names of the Secrets that the health checks and the preconditions use.

    If `of_checks` is false, leave out those of the health checks.
    """
    budgets = site.preconditions.disruption_budgets
    names = {check.source.secret for _, check in _all(site) if check.source.secret and of_checks}
    reads_every_cluster = site.preconditions.local_volumes or site.preconditions.workloads
    if any(reads_every_cluster or entries_of(site, cluster) for cluster in site.enforced):
        names.add(KUBECONFIGS)
    return sorted(names | ({budgets.secret} if budgets and site.enforced else set()))


def rules(site: Site) -> dict[str, tuple[Rule, ...]]:
    """Return the RBAC rules that the health checks need, by namespace.

    A check of one named object needs `get`, and any other check needs `list`. A check with `allowEmpty: true` also
    needs `get` on its Namespace, to confirm that the Namespace exists.
    """
    found: dict[str, dict[Rule, None]] = {}
    for namespace, check in _all(site):
        if isinstance(source := check.source, ObjectCheck) and not source.secret:
            verb, names = ("get", (source.name,)) if source.name else ("list", ())
            rule = Rule(source.api_version.rpartition("/")[0], (source.resource,), (verb,), names)
            found.setdefault(source.namespace or namespace, {})[rule] = None
            if source.allow_empty and source.namespace:
                found[source.namespace][Rule("", ("namespaces",), ("get",), (source.namespace,))] = None
    return {namespace: tuple(each) for namespace, each in found.items()}


def _all(site: Site) -> Iterator[tuple[str, Check]]:
    return ((cluster.namespace, check) for cluster in site.enforced for check in checks_of(site, cluster))
