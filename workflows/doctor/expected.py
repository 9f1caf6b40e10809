"""The objects that rollout.yaml expects in the management cluster, and the requests that read them. No I/O.

`object_keys` lists what `doctor` reads by name, and `list_requests` what it lists. `ALL_NAMESPACES` also marks a
cluster-scoped object. The gate has an admission policy, and the setting `protect` adds further ones.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from guards.kube.access import (
    CLUSTER,
    CRON_WORKFLOW,
    LEASE,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    WORKFLOW,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.shared.argo.hooks import Phase
from guards.shared.naming import BACKSTOP_NAME, WORKFLOW_TEMPLATE, binding_name, lease_name, permit_name, policy_name
from guards.storage.volumes import NODE
from workflows.doctor.controllers import CONTROLLER_IMAGE, config_map_of
from workflows.doctor.kinds import (
    ALL_NAMESPACES,
    BINDING,
    CLUSTER_TEMPLATE,
    CONFIG_MAP,
    CRD,
    DEPLOYMENT,
    EVENT_BUS,
    EVENT_SOURCE,
    NAMESPACE,
    POD,
    POLICY,
    SECRET,
    SENSOR,
    SERVICE_ACCOUNT,
    ObjectKey,
)
from workflows.holding.deployments import find_container
from workflows.manifests import backstop, rbac, settings
from workflows.manifests.admission import crd, objects, protection
from workflows.manifests.hooks.pods import PodDependency, find_pod_dependencies
from workflows.sensor import TRIGGER_NAME, trigger_object_names
from workflows.site import Cluster, Site
from workflows.site.storage_levels import StorageHook


class HookTemplate(NamedTuple):
    """The Argo template that a hook runs."""

    owner: ObjectKey  # the WorkflowTemplate or ClusterWorkflowTemplate that contains it
    name: str


def expected_namespaces(site: Site) -> list[str]:
    needed = [site.argo.namespace]
    if site.has_trigger:
        needed.append(site.trigger_namespace)
    needed += site.namespaces
    return list(dict.fromkeys(needed))


def required_accounts(site: Site) -> tuple[str, ...]:
    """Return the ServiceAccounts that the exported Roles are bound to."""
    accounts: list[str] = []
    for role in rbac.list_bound_roles(site):
        accounts += role.service_account_names
    return tuple(dict.fromkeys(accounts))


def trigger_objects(site: Site) -> list[tuple[Kind, str]]:
    """Return the kind and name of each Argo Events Sensor and EventSource that `doctor` looks for in the cluster.

    The default Sensor and EventSource are always included, even if `export` does not generate them.
    """
    objects = [(SENSOR, TRIGGER_NAME)]
    for kind_name, name in trigger_object_names(site):
        kind = SENSOR if kind_name == SENSOR.name else EVENT_SOURCE
        objects.append((kind, name))
    objects.append((EVENT_SOURCE, TRIGGER_NAME))
    return list(dict.fromkeys(objects))


def referenced_templates(site: Site) -> dict[HookTemplate, str]:
    """Map each template that a hook references by `templateRef` to that hook's name."""
    hook_names = {}
    for phase in Phase:
        for hook in site.hooks_in(phase):
            reference = hook.template_ref
            if reference is None:
                continue
            if reference.cluster_scope:
                owner = ObjectKey(CLUSTER_TEMPLATE, ALL_NAMESPACES, reference.name)
            else:
                owner = ObjectKey(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, reference.name)
            hook_names[HookTemplate(owner, reference.template)] = hook.name
    return hook_names


def find_hook_needs(site: Site, objects: Mapping[ObjectKey, Object | KubeError]) -> Iterator[tuple[str, PodDependency]]:
    """Yield each hook's name with a claim or Secret that it needs.

    `objects` holds what `doctor` has read by name, or the error for each. The needs are taken from the applied
    templates among them, because `doctor` runs no hook code. A missing template is skipped: another check reports it.
    """
    hook_names = _exported_hooks(site) | referenced_templates(site)
    for template, hook_name in hook_names.items():
        owner = objects[template.owner]
        if isinstance(owner, KubeError):
            continue
        with suppress(Malformed):
            for need in _template_needs(owner, template.name):
                yield hook_name, need


def _exported_hooks(site: Site) -> dict[HookTemplate, str]:
    """Map the template of each user's hook in the orchestrator's WorkflowTemplate to that hook's name."""
    owner = ObjectKey(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE)
    hook_names = {}
    for phase in Phase:
        for hook in site.hooks_in(phase):
            if not isinstance(hook, StorageHook):
                hook_names[HookTemplate(owner, phase.template_of(hook.name))] = hook.name
    return hook_names


def _template_needs(owner: Object, name: str) -> Iterator[PodDependency]:
    """Yield the claims and Secrets that the named template of the WorkflowTemplate `owner` uses."""
    for template in get_list(owner, "spec", "templates"):
        if get_str(template, "name") == name:
            yield from find_pod_dependencies(template)


def object_keys(site: Site) -> Iterator[ObjectKey]:
    """Yield each object that `doctor` reads by its name."""
    for namespace in expected_namespaces(site):
        yield ObjectKey(NAMESPACE, ALL_NAMESPACES, namespace)

    yield from _service_accounts(site)
    for cluster in site.clusters:
        yield ObjectKey(LEASE, cluster.namespace, lease_name(cluster.name))
    if site.enforced and site.preconditions.workloads:
        yield ObjectKey(CRD, ALL_NAMESPACES, crd.NAME)  # the CRD must be new enough for that precondition

    yield from _gate_objects(site)
    yield from _run_objects(site)
    for secret_name in _secret_names(site):
        if secret_name:  # an optional Secret may not be configured
            yield ObjectKey(SECRET, site.argo.namespace, secret_name)
    for pull_secret in site.pod_template.image_pull_secrets:
        yield ObjectKey(SECRET, site.argo.namespace, pull_secret.name)


def _service_accounts(site: Site) -> Iterator[ObjectKey]:
    """Yield this tool's ServiceAccounts."""
    for account in required_accounts(site):
        yield ObjectKey(SERVICE_ACCOUNT, rbac.service_account_namespace(site, account), account)


def _gate_objects(site: Site) -> Iterator[ObjectKey]:
    """Yield the admission policies, bindings, RolloutPermits and Clusters that the gate and `protect` depend on."""
    # A cluster that is no longer gated may have bindings left over.
    for cluster in site.clusters:
        yield ObjectKey(BINDING, ALL_NAMESPACES, binding_name(cluster.namespace, cluster.name))
    yield from _protection_objects(site)

    # The clusters of a namespace share one policy.
    yield from {ObjectKey(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace)) for cluster in site.enforced}
    for cluster in site.enforced:
        yield ObjectKey(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))
    for cluster in site.clusters:
        if site.protects(cluster):
            yield ObjectKey(CLUSTER, cluster.namespace, cluster.name)


def _protection_objects(site: Site) -> Iterator[ObjectKey]:
    """Yield the bindings of `protect` that may be left over, and then the policies and bindings that should exist."""
    for cluster in site.clusters:
        if not site.enforces(cluster):
            yield ObjectKey(BINDING, ALL_NAMESPACES, protection.binding_name(cluster.namespace, cluster.name))
    for namespace in site.namespaces:
        for name in objects.list_unneeded_protection(site, namespace):
            yield ObjectKey(BINDING, ALL_NAMESPACES, name)
        for manifest in objects.build_protection_objects(site, namespace):
            kind = POLICY if manifest["kind"] == POLICY.name else BINDING
            yield ObjectKey(kind, ALL_NAMESPACES, manifest["metadata"]["name"])


def _run_objects(site: Site) -> Iterator[ObjectKey]:
    runs_namespace = site.argo.namespace
    yield ObjectKey(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)
    for template in referenced_templates(site):
        yield template.owner  # the object that a hook's `templateRef` names

    if site.events.enabled:
        yield ObjectKey(EVENT_BUS, site.trigger_namespace, site.events.event_bus.name)
        for kind, name in trigger_objects(site):
            yield ObjectKey(kind, site.trigger_namespace, name)
    yield ObjectKey(CRON_WORKFLOW, runs_namespace, BACKSTOP_NAME)


def _secret_names(site: Site) -> Iterator[str | None]:
    """Yield the names of the Secrets with the runs' credentials and notification URLs."""
    kubeconfigs: set[str] = set()
    for cluster in site.clusters:
        kubeconfigs.update(backstop.kubeconfig_secret_names(site, cluster))

    yield from backstop.talos_secret_names(site)
    yield from kubeconfigs
    yield from site.notify_secrets
    yield site.backstop_ping


def controller_config_maps(deployments: list[Object] | KubeError) -> Iterator[ObjectKey]:
    """Yield each Argo workflow controller's ConfigMap.

    A controller is skipped if its Deployment is unreadable or malformed. A `doctor` check reports that later.
    """
    if isinstance(deployments, KubeError):
        return
    for deployment in deployments:
        with suppress(Malformed):
            if find_container(deployment, CONTROLLER_IMAGE):
                yield ObjectKey(CONFIG_MAP, *config_map_of(deployment))


class ListRequest(NamedTuple):
    kind: Kind
    namespace: str
    label_selector: str = ""


def kinds_to_discover(site: Site) -> set[Kind]:
    """Return the kinds whose served API version a check reports."""
    kinds = {CLUSTER, WORKFLOW, EVENT_SOURCE}
    for namespace in site.namespaces:
        for adapter in site.adapters_in(namespace):
            kinds.update(kind for each in registry.adapters_for_kind(adapter.kind.name) for kind in each.kinds)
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
    # Finished runs are large, and only the check of the trigger's last event reads them.
    unfinished = "" if site.events.enabled else ",workflows.argoproj.io/completed!=true"
    yield ListRequest(WORKFLOW, site.argo.namespace, label_selector=f"capi-rollout/cluster{unfinished}")
    yield from _cluster_api_requests(site)
    yield ListRequest(NODE, ALL_NAMESPACES)


def _cluster_api_requests(site: Site) -> Iterator[ListRequest]:
    """Yield the requests for Machines, and for the other Cluster API kinds where a check needs them."""
    for namespace in site.namespaces:
        yield ListRequest(MACHINE, namespace)

    # An override of the gate can name a MachineSet, and Argo CD must not wait for held workers.
    for namespace in _namespaces_of(site.enforced):
        yield ListRequest(MACHINE_SET, namespace)
        yield ListRequest(MACHINE_DEPLOYMENT, namespace)

    # Each exempt pool must exist.
    with_exempt_pools = [cluster for cluster in site.clusters if cluster.exempt.machine_deployments]
    for namespace in _namespaces_of(with_exempt_pools):
        yield ListRequest(MACHINE_DEPLOYMENT, namespace)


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
