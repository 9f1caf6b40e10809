"""Read the management cluster's objects for the `doctor` checks. One failed request does not affect the others."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import ParamSpec, TypeVar

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER, LEASE, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.storage.local_volumes import read_local_volumes
from workflows.doctor import expected, named_objects, queries
from workflows.doctor.dependencies import claims_of, config_maps_of, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT, STORAGE_CLASS, ObjectKey
from workflows.site import Site

P = ParamSpec("P")
T = TypeVar("T")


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

    config_maps = named_objects.controller_config_maps(lists[DEPLOYMENT, ALL_NAMESPACES])
    objects = clusters | _get_all(client, [*named_objects.object_keys(site), *config_maps])
    if template:
        objects[ObjectKey(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)] = template

    hook_needs = [need for _hook, need in expected.find_hook_needs(site, objects)]
    need_keys = [ObjectKey(need.kind, runs_namespace, need.name) for need in hook_needs]
    objects |= _get_all(client, need_keys)
    if any(need.kind is CLAIM for need in hook_needs):
        list_classes = partial(client.list, STORAGE_CLASS, ALL_NAMESPACES, ANY_LABELS, dict)
        lists[STORAGE_CLASS, ALL_NAMESPACES] = result_or_error(list_classes)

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
    return {kind: result_or_error(client.served_version, kind) for kind in kinds}


def _with_dependencies(client: Client, facts: DoctorFacts) -> DoctorFacts:
    """Add the ConfigMaps and volumes that could tie a controller to one Node."""
    objects = dict(facts.objects_by_key)
    claims = []
    for deployment in select_dependencies(facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)):
        with suppress(Malformed):  # the other Deployments are still checked
            for use in config_maps_of(deployment):
                key = ObjectKey(CONFIG_MAP, get_str(deployment, "metadata", "namespace"), use.name)
                if key not in objects:
                    objects[key] = result_or_error(client.get, *key)
            claims += claims_of(deployment)

    if claims:
        facts = replace(facts, local_volumes=result_or_error(read_local_volumes, client))
    return replace(facts, objects_by_key=objects)


def _get_all(client: Client, keys: Iterable[ObjectKey]) -> dict[ObjectKey, Object | KubeError]:
    """Fetch each distinct object once, and return it or the error of its request."""
    return {key: result_or_error(client.get, *key) for key in dict.fromkeys(keys)}


def _list_all(
    client: Client, requests: Iterable[queries.ListRequest]
) -> dict[tuple[Kind, str], list[Object] | KubeError]:
    """Return the objects or the error of each request, by kind and namespace."""
    return {(request.kind, request.namespace): result_or_error(_list_objects, client, request) for request in requests}


def _list_objects(client: Client, request: queries.ListRequest) -> list[Object]:
    """Return the objects with their `kind`, which the API server omits in lists of its built-in kinds."""
    kind, namespace, label_selector = request
    return client.list(kind, namespace, label_selector, lambda resource: {"kind": kind.name} | resource)


def result_or_error(request: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | KubeError:
    """Return the result or the error. `DoctorFacts` raises the error when a check needs that result."""
    try:
        return request(*args, **kwargs)
    except KubeError as error:
        return error
