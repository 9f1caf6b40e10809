"""The discovery and list requests that `doctor` sends to the management cluster. No I/O."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, MACHINE_SET, WORKFLOW, Kind
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.storage.volumes import NODE
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT, EVENT_SOURCE, POD
from workflows.manifests import settings
from workflows.site import Cluster, Site, strict


class ListRequest(NamedTuple):
    """A request for all objects of one kind in a namespace."""

    kind: Kind
    namespace: str
    label_selector: str = ""


def kinds_to_discover(site: Site) -> set[Kind]:
    """Return the kinds whose served API version a check reports."""
    kinds = {CLUSTER, WORKFLOW, EVENT_SOURCE}
    for namespace in site.namespaces:
        for adapter in site.adapters_in(namespace):
            kinds.update(adapter.kinds)
    return kinds


def list_requests(site: Site) -> Iterator[ListRequest]:
    """Yield the list requests that follow from the config file alone."""
    yield ListRequest(DEPLOYMENT, ALL_NAMESPACES)
    # Argo CD itself requires this label on its ConfigMaps.
    yield ListRequest(CONFIG_MAP, ALL_NAMESPACES, label_selector="app.kubernetes.io/part-of=argocd")
    if site.max_concurrent_clusters or settings.needs_config_maps(site):
        yield ListRequest(CONFIG_MAP, site.argo.namespace, label_selector="app.kubernetes.io/part-of=capi-rollout")

    yield ListRequest(POD, site.argo.namespace)
    if site.events.enabled and site.trigger_namespace != site.argo.namespace:
        yield ListRequest(POD, site.trigger_namespace)
    yield ListRequest(WORKFLOW, site.argo.namespace, label_selector="capi-rollout/cluster")
    yield from _cluster_api_requests(site)
    yield ListRequest(NODE, ALL_NAMESPACES)


def _cluster_api_requests(site: Site) -> Iterator[ListRequest]:
    """Yield the requests for Machines, and for the other Cluster API kinds where a check needs them."""
    for namespace in site.namespaces:
        yield ListRequest(MACHINE, namespace)

    # An override of the gate can name a MachineSet.
    for namespace in _namespaces_of(site.enforced):
        yield ListRequest(MACHINE_SET, namespace)

    # Each exempt pool must exist.
    with_exempt_pools = [cluster for cluster in site.clusters if cluster.exempt.machine_deployments]
    for namespace in _namespaces_of(with_exempt_pools):
        yield ListRequest(MACHINE_DEPLOYMENT, namespace)

    # No autoscaler or MachineHealthCheck should act on a pool that `protect: strict` holds.
    with_held_pools = [cluster for cluster in site.enforced if strict.held_pools(site, cluster)]
    for namespace in _namespaces_of(with_held_pools):
        yield ListRequest(MACHINE_DEPLOYMENT, namespace)
        yield ListRequest(MACHINE_HEALTH_CHECK, namespace)


def _namespaces_of(clusters: Iterable[Cluster]) -> set[str]:
    return {cluster.namespace for cluster in clusters}


def control_plane_requests(site: Site, live_clusters: Iterable[Object | KubeError]) -> set[ListRequest]:
    """Return the requests that list each Cluster's control plane.

    They cover the configured kind and the kind that the Cluster actually references, in every supported API version.
    """
    requests = set()
    for cluster, live_cluster in zip(site.clusters, live_clusters, strict=True):
        if configured := site.adapter_of(cluster):
            requests.add(ListRequest(configured.kind, cluster.namespace))
        if isinstance(live_cluster, KubeError):
            continue
        with suppress(Malformed):
            live_kind = get_str(live_cluster, "spec", "controlPlaneRef", "kind")
            for adapter in registry.adapters_for_kind(live_kind):
                requests.add(ListRequest(adapter.kind, cluster.namespace))
    return requests
