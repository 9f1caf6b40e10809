"""Collection of the cluster data that the `doctor` checks need. One failed query does not affect the others."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from guards.kube.access import (
    CLAIM,
    CLUSTER,
    LEASE,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.storage.volumes import local_volumes
from workflows.doctor import access, expected, proofs, queries, undrained, volumes
from workflows.doctor.dependencies import claims_of, config_maps_of, dependencies
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import (
    CONFIG_MAP,
    DEPLOYMENT,
    EVERYWHERE,
    STORAGE_CLASS,
    Place,
)
from workflows.live.checks import Tried, try_checks
from workflows.live.mode import Proof
from workflows.manifests import rbac
from workflows.site import Cluster, Site
from workflows.site.check_levels import checks_of

T = TypeVar("T")


def look(client: Client, site: Site) -> Facts:
    """Query the management cluster for all the data that the `doctor` checks need.

    Raise KubeError if an initial discovery request, which any API server answers, fails.
    """
    facts = read(client, site)
    return replace(
        facts,
        denied={
            account: _result_or_error(partial(_find_missing_permissions, client, site, account))
            for account in expected.accounts(site)
        },
        access=access.review(client, site),
        volumes=volumes.surveys(client, site),
        undrained=undrained.surveys(client, facts),
        health_checks=_try_health_checks(client, site),
        proofs=_prove_all(client, site.enforced, proofs.prove_gate),
        protections=_prove_all(client, filter(site.protects, site.clusters), proofs.prove_protection),
    )


def read(client: Client, site: Site, template: Object | None = None) -> Facts:
    """Return only the stored objects: no permission is reviewed, no write tried and no workload cluster contacted.

    `template` is a WorkflowTemplate that is about to be applied. It takes the place of the stored one.
    """
    client.served_version(LEASE)  # an unreachable server fails here once, and not in every check
    runs_namespace = site.argo.namespace

    # The order matters: the Clusters name their control planes, the Deployments their ConfigMaps, and the
    # WorkflowTemplates the claims and Secrets of hooks.
    clusters = _get_all(client, [Place(CLUSTER, cluster.namespace, cluster.name) for cluster in site.clusters])
    lists = {}
    for listing in (*queries.listings(site), *queries.control_plane_listings(site, clusters.values())):
        lists[listing.kind, listing.namespace] = _result_or_error(partial(_list_objects, client, listing))

    config_maps = queries.controller_config_maps(lists[DEPLOYMENT, EVERYWHERE])
    objects = clusters | _get_all(client, [*queries.named_objects(site), *config_maps])
    if template:
        objects[Place(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)] = template

    needs = [need for _, need in expected.hook_needs(site, objects)]
    objects |= _get_all(client, [Place(need.kind, runs_namespace, need.name) for need in needs])
    if any(need.kind is CLAIM for need in needs):
        lists[STORAGE_CLASS, EVERYWHERE] = _result_or_error(partial(client.list, STORAGE_CLASS, EVERYWHERE, "", dict))

    facts = Facts(
        site=site,
        now=client.now(),
        context=client.connection.context,
        overruled=client.connection.overruled,
        served={
            kind: _result_or_error(partial(client.served_version, kind)) for kind in queries.kinds_to_discover(site)
        },
        single=objects,
        many=lists,
        denied={},
        proofs={},
    )
    with suppress(KubeError):  # the check `self-managed` meets the same error, and reports it
        if facts.self_managed_cluster():
            return _with_dependencies(client, facts)
    return facts


def _with_dependencies(client: Client, facts: Facts) -> Facts:
    """Add the ConfigMaps and volumes that could tie a controller to one Node."""
    objects = dict(facts.single)
    claims = []
    for deployment in dependencies(facts.all(DEPLOYMENT, EVERYWHERE)):
        with suppress(Malformed):  # the other Deployments are still checked
            for use in config_maps_of(deployment):
                key = Place(CONFIG_MAP, text(deployment, "metadata", "namespace"), use.name)
                if key not in objects:
                    objects[key] = _result_or_error(partial(client.get, *key))
            claims += claims_of(deployment)

    if claims:
        facts = replace(facts, local_volumes=_result_or_error(partial(local_volumes, client)))
    return replace(facts, single=objects)


def _get_all(client: Client, keys: Iterable[Place]) -> dict[Place, Object | KubeError]:
    """Fetch each distinct object once, and return it or the error of its request."""
    return {key: _result_or_error(partial(client.get, *key)) for key in dict.fromkeys(keys)}


def _list_objects(client: Client, listing: queries.Listing) -> list[Object]:
    """Return the objects with their `kind`, which the API server omits in lists of its built-in kinds."""
    kind, namespace, labels = listing
    return client.list(kind, namespace, labels, lambda resource: {"kind": kind.name} | resource)


def _try_health_checks(client: Client, site: Site) -> tuple[Tried, ...]:
    """Evaluate each health check of every enforced cluster once."""
    checks = []
    for cluster in site.enforced:
        checks += [(cluster.namespace, cluster.name, check) for check in checks_of(site, cluster)]
    return try_checks(client, site.argo.namespace, checks)


def _prove_all(
    client: Client, clusters: Iterable[Cluster], prove_policy: Callable[[Client, str, str], Proof]
) -> dict[tuple[str, str], Proof | KubeError]:
    """Probe an admission policy for each cluster, and return the results by namespace and name."""
    keys = [(cluster.namespace, cluster.name) for cluster in clusters]
    return {key: _result_or_error(partial(prove_policy, client, *key)) for key in keys}


def _result_or_error(request: Callable[[], T]) -> T | KubeError:
    """Return the result or the error. `Facts` raises the error when a check needs that result."""
    try:
        return request()
    except KubeError as error:
        return error


def _find_missing_permissions(client: Client, site: Site, account: str) -> list[str]:
    """Return the permissions that the exported Roles grant this ServiceAccount, but that it lacks in the cluster."""
    reviewer = client.reviews_of(f"{rbac.namespace_of(site, account)}:{account}")
    missing: list[str] = []
    for _, namespace, rules, holders in rbac.grants(site):
        if account not in holders:
            continue
        for rule in rules:
            kinds = [Kind("", rule.group, resource, ()) for resource in rule.resources]
            for name in rule.names or ("",):  # an empty name asks about every object
                missing += missing_permissions(reviewer, kinds, namespace, rule.verbs, name)
    return missing
