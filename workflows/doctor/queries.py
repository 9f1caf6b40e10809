"""The requests that `doctor` sends to the management cluster. No I/O."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from guards.kube.access import (
    CLUSTER,
    LEASE,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    WORKFLOW,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE, binding_name, lease_name, permit_name, policy_name
from guards.storage.volumes import NODE
from workflows.doctor.controllers import IMAGE, config_map_of
from workflows.doctor.expected import accounts, namespaces, references, trigger_parts
from workflows.doctor.kinds import (
    BINDING,
    CONFIG_MAP,
    CRD,
    CRON_WORKFLOW,
    DEPLOYMENT,
    EVENT_BUS,
    EVENT_SOURCE,
    EVERYWHERE,
    NAMESPACE,
    POD,
    POLICY,
    SECRET,
    SERVICE_ACCOUNT,
    Place,
)
from workflows.holding.deployments import container_of
from workflows.manifests import backstop, rbac, settings
from workflows.manifests.admission import crd, objects, protection
from workflows.manifests.metadata import BACKSTOP
from workflows.site import Site, strict


class Listing(NamedTuple):
    """A list request."""

    kind: Kind
    namespace: str
    labels: str = ""


def kinds_to_discover(site: Site) -> set[Kind]:
    """Return the kinds whose served API version a check reports."""
    kinds = {CLUSTER, WORKFLOW, EVENT_SOURCE}
    for namespace in site.namespaces:
        for adapter in site.adapters_in(namespace):
            kinds.update(adapter.kinds)
    return kinds


def listings(site: Site) -> Iterator[Listing]:
    """Yield the list requests that follow from the config file alone."""
    yield Listing(DEPLOYMENT, EVERYWHERE)
    # Argo CD itself requires this label on its ConfigMaps.
    yield Listing(CONFIG_MAP, EVERYWHERE, labels="app.kubernetes.io/part-of=argocd")
    if site.max_concurrent_clusters or settings.are_separate(site):
        yield Listing(CONFIG_MAP, site.argo.namespace, labels="app.kubernetes.io/part-of=capi-rollout")

    yield Listing(POD, site.argo.namespace)
    if site.events.enabled and site.trigger_namespace != site.argo.namespace:
        yield Listing(POD, site.trigger_namespace)
    yield Listing(WORKFLOW, site.argo.namespace, labels="capi-rollout/cluster")
    yield from _cluster_api_listings(site)
    yield Listing(NODE, EVERYWHERE)


def _cluster_api_listings(site: Site) -> Iterator[Listing]:
    """Yield the requests for Machines, and for the other Cluster API kinds where a check needs them."""
    for namespace in site.namespaces:
        yield Listing(MACHINE, namespace)
    for namespace in {cluster.namespace for cluster in site.enforced}:
        yield Listing(MACHINE_SET, namespace)
    for namespace in {cluster.namespace for cluster in site.clusters if cluster.exempt.machine_deployments}:
        yield Listing(MACHINE_DEPLOYMENT, namespace)
    for namespace in {cluster.namespace for cluster in site.enforced if strict.held_pools(site, cluster)}:
        yield Listing(MACHINE_DEPLOYMENT, namespace)
        yield Listing(MACHINE_HEALTH_CHECK, namespace)


def control_plane_listings(site: Site, live_clusters: Iterable[Object | KubeError]) -> set[Listing]:
    """Return the requests that list each Cluster's control plane.

    They cover the configured kind and the kind that the Cluster actually references, in every supported API version.
    """
    requests = set()
    for cluster, live in zip(site.clusters, live_clusters, strict=True):
        if configured := site.adapter_of(cluster):
            requests.add(Listing(configured.kind, cluster.namespace))
        if isinstance(live, KubeError):
            continue
        with suppress(Malformed):
            for adapter in registry.of_kind(text(live, "spec", "controlPlaneRef", "kind")):
                requests.add(Listing(adapter.kind, cluster.namespace))
    return requests


def named_objects(site: Site) -> Iterator[Place]:
    """Yield each object that `doctor` reads by its name."""
    for namespace in namespaces(site):
        yield Place(NAMESPACE, EVERYWHERE, namespace)

    for account in accounts(site):
        yield Place(SERVICE_ACCOUNT, rbac.namespace_of(site, account), account)
    for cluster in site.enforced:
        if provider_account := site.service_account_of(cluster):
            namespace, _, name = provider_account.partition("/")
            yield Place(SERVICE_ACCOUNT, namespace, name)
    for cluster in site.clusters:
        yield Place(LEASE, cluster.namespace, lease_name(cluster.name))
    if site.enforced and site.preconditions.workloads:
        yield Place(CRD, EVERYWHERE, crd.NAME)

    yield from _gate_objects(site)
    yield from _run_objects(site)


def _gate_objects(site: Site) -> Iterator[Place]:
    """Yield the admission policies, bindings, RolloutPermits and Clusters that the gate and `protect` depend on."""
    # A cluster that is no longer in enforce mode may have bindings left over.
    for cluster in site.clusters:
        yield Place(BINDING, EVERYWHERE, binding_name(cluster.namespace, cluster.name))
    for cluster in site.clusters:
        if not site.enforces(cluster):
            yield Place(BINDING, EVERYWHERE, protection.binding_name(cluster.namespace, cluster.name))
    for namespace in site.namespaces:
        for manifest in objects.protecting(site, namespace):
            kind = POLICY if manifest["kind"] == POLICY.name else BINDING
            yield Place(kind, EVERYWHERE, manifest["metadata"]["name"])

    yield from {Place(POLICY, EVERYWHERE, policy_name(cluster.namespace)) for cluster in site.enforced}
    for cluster in site.enforced:
        yield Place(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))
    for cluster in site.clusters:
        if site.is_strict(cluster):
            yield Place(CLUSTER, cluster.namespace, cluster.name)


def _run_objects(site: Site) -> Iterator[Place]:
    """Yield the templates, triggers and Secrets of runs."""
    runs_namespace = site.argo.namespace
    yield Place(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)
    for template in references(site):
        yield template.owner

    if site.events.enabled:
        yield Place(EVENT_BUS, site.trigger_namespace, site.events.event_bus.name)
        for kind, name in trigger_parts(site):
            yield Place(kind, site.trigger_namespace, name)
    yield Place(CRON_WORKFLOW, runs_namespace, BACKSTOP)

    kubeconfigs: set[str] = set()
    for cluster in site.clusters:
        kubeconfigs.update(backstop.kubeconfig_secrets(site, cluster))
    secret_names = (*backstop.talos_secrets(site), *kubeconfigs, *site.notify_secrets, site.backstop_ping)
    for name in filter(None, secret_names):
        yield Place(SECRET, runs_namespace, name)
    for secret in site.pod_template.image_pull_secrets:
        yield Place(SECRET, runs_namespace, secret.name)


def controller_config_maps(deployments: list[Object] | KubeError) -> Iterator[Place]:
    """Yield each Argo workflow controller's ConfigMap.

    A controller is skipped if its Deployment is unreadable or malformed. A `doctor` check reports that later.
    """
    if isinstance(deployments, KubeError):
        return
    for deployment in deployments:
        with suppress(Malformed):
            if container_of(deployment, IMAGE):
                yield Place(CONFIG_MAP, *config_map_of(deployment))
