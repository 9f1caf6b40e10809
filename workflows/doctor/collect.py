"""Collection of the cluster data that the `doctor` checks need. One failed query does not affect the others."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import ParamSpec, TypeVar

from guards.kube.access import (
    ANY_LABELS,
    CLAIM,
    CLUSTER,
    LEASE,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.storage.volumes import read_local_volumes
from workflows.doctor import access, expected, proofs, queries, undrained, volumes
from workflows.doctor.dependencies import claims_of, config_maps_of, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import (
    ALL_NAMESPACES,
    CONFIG_MAP,
    DEPLOYMENT,
    STORAGE_CLASS,
    ObjectKey,
)
from workflows.live.checks import CheckEvaluation, evaluate_checks_once
from workflows.live.policy_liveness import PolicyTestResult
from workflows.manifests import rbac
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks

P = ParamSpec("P")
T = TypeVar("T")
_ANY_NAME = ""
"""In an access review, the name that asks about every object of a kind."""


def collect_facts(client: Client, site: Site) -> DoctorFacts:
    """Query the management cluster for all the data that the `doctor` checks need.

    Raise KubeError if an initial discovery request, which any API server answers, fails.
    """
    facts = collect_stored_objects(client, site)
    protected_clusters = [cluster for cluster in site.clusters if site.protects(cluster)]
    return replace(
        facts,
        missing_permissions={
            account: _result_or_error(_find_missing_permissions, client, site, account)
            for account in expected.required_accounts(site)
        },
        cluster_access=access.review_access(client, site),
        volume_surveys=volumes.survey_clusters(client, site),
        undrained_workloads=undrained.survey_control_planes(client, facts),
        health_check_results=_try_health_checks(client, site),
        gate_test_results=_probe_clusters(client, site.enforced, proofs.prove_gate),
        protection_test_results=_probe_clusters(client, protected_clusters, proofs.prove_protection),
    )


def collect_stored_objects(client: Client, site: Site, template: Object | None = None) -> DoctorFacts:
    """Return only the stored objects: no permission is reviewed, no write tried and no workload cluster contacted.

    `template` is a WorkflowTemplate that is about to be applied. It takes the place of the stored one.
    """
    client.served_version(LEASE)  # an unreachable server fails here once, and not in every check
    runs_namespace = site.argo.namespace

    # The order matters: the Clusters name their control planes, the Deployments their ConfigMaps, and the
    # WorkflowTemplates the claims and Secrets of hooks.
    cluster_keys = [ObjectKey(CLUSTER, cluster.namespace, cluster.name) for cluster in site.clusters]
    clusters = _get_all(client, cluster_keys)

    lists = _list_all(client, [*queries.list_requests(site), *queries.control_plane_requests(site, clusters.values())])

    config_maps = queries.controller_config_maps(lists[DEPLOYMENT, ALL_NAMESPACES])
    objects = clusters | _get_all(client, [*queries.object_keys(site), *config_maps])
    if template:
        objects[ObjectKey(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)] = template

    hook_needs = [need for _hook, need in expected.find_hook_needs(site, objects)]
    need_keys = [ObjectKey(need.kind, runs_namespace, need.name) for need in hook_needs]
    objects |= _get_all(client, need_keys)
    if any(need.kind is CLAIM for need in hook_needs):
        list_classes = partial(client.list, STORAGE_CLASS, ALL_NAMESPACES, ANY_LABELS, dict)
        lists[STORAGE_CLASS, ALL_NAMESPACES] = _result_or_error(list_classes)

    facts = DoctorFacts(
        site=site,
        now=client.now(),
        context_name=client.connection.context,
        overridden_contexts=client.connection.overridden_contexts,
        served_versions=_discover_versions(client, site),
        objects_by_key=objects,
        listed_objects=lists,
        missing_permissions={},
        gate_test_results={},
    )
    with suppress(KubeError):  # the check `self-managed` meets the same error, and reports it
        if facts.self_managed_cluster():
            return _with_dependencies(client, facts)
    return facts


def _discover_versions(client: Client, site: Site) -> dict[Kind, str | KubeError]:
    kinds = queries.kinds_to_discover(site)
    return {kind: _result_or_error(client.served_version, kind) for kind in kinds}


def _with_dependencies(client: Client, facts: DoctorFacts) -> DoctorFacts:
    """Add the ConfigMaps and volumes that could tie a controller to one Node."""
    objects = dict(facts.objects_by_key)
    claims = []
    for deployment in select_dependencies(facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)):
        with suppress(Malformed):  # the other Deployments are still checked
            for use in config_maps_of(deployment):
                key = ObjectKey(CONFIG_MAP, get_str(deployment, "metadata", "namespace"), use.name)
                if key not in objects:
                    objects[key] = _result_or_error(client.get, *key)
            claims += claims_of(deployment)

    if claims:
        facts = replace(facts, local_volumes=_result_or_error(read_local_volumes, client))
    return replace(facts, objects_by_key=objects)


def _get_all(client: Client, keys: Iterable[ObjectKey]) -> dict[ObjectKey, Object | KubeError]:
    """Fetch each distinct object once, and return it or the error of its request."""
    return {key: _result_or_error(client.get, *key) for key in dict.fromkeys(keys)}


def _list_all(
    client: Client, requests: Iterable[queries.ListRequest]
) -> dict[tuple[Kind, str], list[Object] | KubeError]:
    """Return the objects or the error of each request, by kind and namespace."""
    return {(request.kind, request.namespace): _result_or_error(_list_objects, client, request) for request in requests}


def _list_objects(client: Client, listing: queries.ListRequest) -> list[Object]:
    """Return the objects with their `kind`, which the API server omits in lists of its built-in kinds."""
    kind, namespace, labels = listing
    return client.list(kind, namespace, labels, lambda resource: {"kind": kind.name} | resource)


def _try_health_checks(client: Client, site: Site) -> tuple[CheckEvaluation, ...]:
    """Evaluate each health check of every enforced cluster once."""
    checks = []
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            checks.append((cluster.namespace, cluster.name, check))
    return evaluate_checks_once(client, site.argo.namespace, checks)


def _probe_clusters(
    client: Client, clusters: Iterable[Cluster], probe_policy: Callable[[Client, str, str], PolicyTestResult]
) -> dict[tuple[str, str], PolicyTestResult | KubeError]:
    """Probe an admission policy for each cluster, and return the results by namespace and name."""
    keys = [(cluster.namespace, cluster.name) for cluster in clusters]
    return {key: _result_or_error(probe_policy, client, *key) for key in keys}


def _result_or_error(request: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | KubeError:
    """Return the result or the error. `DoctorFacts` raises the error when a check needs that result."""
    try:
        return request(*args, **kwargs)
    except KubeError as error:
        return error


def _find_missing_permissions(client: Client, site: Site, account: str) -> list[str]:
    """Return the permissions that the exported Roles grant this ServiceAccount, but that it lacks in the cluster."""
    reviewer = client.reviewer_for(f"{rbac.service_account_namespace(site, account)}:{account}")
    missing: list[str] = []
    for role in rbac.list_bound_roles(site):
        if account not in role.service_account_names:
            continue
        for rule in role.rules:
            # An access review needs only the group and the resource, not a kind's name or versions.
            kinds = [Kind("", rule.group, resource, ()) for resource in rule.resources]
            names = rule.resource_names or (_ANY_NAME,)
            for name in names:
                missing += missing_permissions(reviewer, kinds, role.namespace, rule.verbs, name)
    return missing
