"""The checks of all levels of the config file: the top level, a cluster and its pools."""

from collections.abc import Iterator

from guards.checks.expression import CelMissing, why_invalid
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.check_specs import Check, ObjectCheck, admin_secret
from guards.shared.workload_access import KUBECONFIGS
from workflows.site.checks import Checks, raise_mistakes
from workflows.site.clusters import Cluster
from workflows.site.keys import SiteKeys
from workflows.site.storage_expansion import storage_checks

_Location = tuple[str | int, ...]


def _levels(cluster: Cluster) -> Iterator[tuple[_Location, str, Checks]]:
    """Yield (config path, pool key, checks) for the cluster itself and then for each of its pools."""
    yield (), "", cluster.checks
    if cluster.control_plane:
        yield ("controlPlane",), str(Scope.CONTROL_PLANE), cluster.control_plane.checks
    for number, pool in enumerate(cluster.workers):
        yield ("workers", number), pool_key(Scope.WORKERS, pool.name), pool.checks


def uncompiled_warning(site: SiteKeys) -> str:
    """Return a warning if the config file's CEL health checks cannot be validated because the CEL library is missing.

    Otherwise return an empty string.
    """
    try:
        for check in (check for cluster in site.clusters for check in checks_of(site, cluster)):
            if isinstance(check.source, ObjectCheck):
                why_invalid(check.source.expression)
    except CelMissing as error:
        return f"the expressions of `checks` were not evaluated or type-checked: {error}"
    return ""


def checks_of(site: SiteKeys, cluster: Cluster) -> tuple[Check, ...]:
    """Return all health checks that apply to a cluster: the global ones, its own, its pools' and its storage's.

    Empty in watch mode.
    """
    own = (check.spec(pool) for _, pool, checks in _levels(cluster) for check in checks)
    found = (*(check.spec() for check in site.checks), *own, *storage_checks(site, cluster))
    return found if site.enforces(cluster) else ()


def require_valid_checks(site: SiteKeys) -> None:
    """Raise a ValidationError for each duplicate check name and each use of an admin kubeconfig Secret."""
    raise_mistakes(_mistakes(site))


def _mistakes(site: SiteKeys) -> Iterator[tuple[_Location, str]]:
    admin = {admin_secret(cluster.name) for cluster in site.clusters}
    if (budgets := site.preconditions.disruption_budgets) and budgets.secret in admin:
        text = f"{budgets.secret} is Cluster API's admin kubeconfig; use {KUBECONFIGS} and run `connect`"
        yield ("preconditions", "disruptionBudgets", "secret"), text
    yield from _mistakes_in((), site.checks, (), admin)
    for index, cluster in enumerate(site.clusters):
        for path, pool, checks in _levels(cluster):
            above = (*site.checks, *(cluster.checks if pool else ()))
            yield from _mistakes_in(("clusters", index, *path), checks, above, admin)


def _mistakes_in(path: _Location, checks: Checks, above: Checks, admin: set[str]) -> Iterator[tuple[_Location, str]]:
    for number, check in enumerate(checks):
        here = (*path, "checks", number)
        if any(check.name == other.name for other in (*above, *checks[:number])):
            yield (*here, "name"), f"another check is named {check.name}; checks add up and never override each other"
        if (secret := check.spec().source.secret) in admin:
            text = f"{secret} is Cluster API's admin kubeconfig; remove the key and run `connect`"
            yield (*here, "objects" if check.objects else "prometheus", "secret"), text
