"""Collect and validate the health checks of the config file's three levels: the top level, a cluster and a pool.

The levels add up: a pool gets its own checks, those of its cluster and those of the top level.
"""

from collections.abc import Iterator

from guards.checks.expression import CelMissing, find_compile_error
from guards.shared.check_specs import Check, ObjectCheck, admin_secret_name
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site.keys import SiteKeys
from workflows.site.sections.checks import Checks
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.sections.forms import KeyPath, raise_validation_errors
from workflows.site.storage_levels import storage_checks

UNCHECKED_EXPRESSIONS = (
    f"the expressions of `checks` were not type-checked, and an invalid one would hold a run: {CelMissing.CAUSE}"
)


def has_unchecked_expressions(site: SiteKeys) -> bool:
    """Return whether the user has written expressions that cannot be validated, because CEL is not installed.

    Those of `storage` are ours, and need no validation.
    """
    try:
        for cluster in site.clusters:
            for check in _written_checks(site, cluster):
                if isinstance(check.source, ObjectCheck):
                    find_compile_error(check.source.expression)  # called only to see whether it raises CelMissing
    except CelMissing:
        return True
    return False


def collect_cluster_checks(site: SiteKeys, cluster: Cluster) -> tuple[Check, ...]:
    """Return all health checks that apply to a cluster: the global ones, its own, its pools' and its storage's.

    Empty in watch mode.
    """
    return (*_written_checks(site, cluster), *storage_checks(site, cluster))


def _written_checks(site: SiteKeys, cluster: Cluster) -> list[Check]:
    """Return the cluster's checks from the three levels of `checks`. Empty in watch mode."""
    if not site.enforces(cluster):
        return []
    checks = [check.spec() for check in (*site.checks, *cluster.checks)]
    for entry in iter_pool_entries(cluster):
        checks += [check.spec(entry.key) for check in entry.pool.checks]
    return checks


def require_valid_checks(site: SiteKeys) -> None:
    """Raise a ValidationError for each duplicate check name and each use of an admin kubeconfig Secret."""
    raise_validation_errors(_find_mistakes(site))


def _find_mistakes(site: SiteKeys) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each invalid key, with its error message."""
    admin_secrets = {admin_secret_name(cluster.name) for cluster in site.clusters}
    budgets = site.preconditions.disruption_budgets
    if budgets and budgets.secret in admin_secrets:
        text = f"{budgets.secret} is Cluster API's admin kubeconfig; use {KUBECONFIGS_SECRET} and run `connect`"
        yield ("preconditions", "disruptionBudgets", "secret"), text

    yield from _find_level_mistakes(path=(), checks=site.checks, inherited=(), admin_secrets=admin_secrets)
    for index, cluster in enumerate(site.clusters):
        path = ("clusters", index)
        yield from _find_level_mistakes(path, cluster.checks, site.checks, admin_secrets)
        inherited = (*site.checks, *cluster.checks)
        for entry in iter_pool_entries(cluster):
            pool_path = (*path, *entry.key_path)
            yield from _find_level_mistakes(pool_path, entry.pool.checks, inherited, admin_secrets)


def _find_level_mistakes(
    path: KeyPath, checks: Checks, inherited: Checks, admin_secrets: set[str]
) -> Iterator[tuple[KeyPath, str]]:
    """Yield the mistakes in the checks of one level. `inherited` are the checks of the levels above it."""
    used_names = {check.name for check in inherited}
    for index, check in enumerate(checks):
        check_path = (*path, "checks", index)
        if check.name in used_names:
            text = f"another check is named {check.name}; checks add up and never override each other"
            yield (*check_path, "name"), text
        used_names.add(check.name)

        secret = check.spec().source.secret
        if secret in admin_secrets:
            text = f"{secret} is Cluster API's admin kubeconfig; remove the key and run `connect`"
            source_key = "objects" if check.objects else "prometheus"
            yield (*check_path, source_key, "secret"), text
