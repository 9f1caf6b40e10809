"""The objects that `doctor` reads by name from the management cluster. No I/O.

They follow from the `Site`, the content of rollout.yaml. The *gate* is the admission policy that blocks removals in the
enforced clusters, and the setting `protect` adds further policies. `ALL_NAMESPACES` marks a cluster-scoped object.
"""

from collections.abc import Iterator
from contextlib import suppress

from guards.kube.access import CLUSTER, LEASE, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import KubeError, Malformed
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE, binding_name, lease_name, permit_name, policy_name
from workflows.doctor.controllers import CONTROLLER_IMAGE, config_map_of
from workflows.doctor.expected import expected_namespaces, referenced_templates, required_accounts, trigger_objects
from workflows.doctor.kinds import (
    ALL_NAMESPACES,
    BINDING,
    CONFIG_MAP,
    CRD,
    CRON_WORKFLOW,
    EVENT_BUS,
    NAMESPACE,
    POLICY,
    SECRET,
    SERVICE_ACCOUNT,
    ObjectKey,
)
from workflows.holding.deployments import find_container
from workflows.manifests import backstop, rbac
from workflows.manifests.admission import crd, objects, protection
from workflows.manifests.metadata import BACKSTOP_NAME
from workflows.site import Site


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
    """Yield this tool's ServiceAccounts, and those of the enforced clusters' control-plane providers."""
    for account in required_accounts(site):
        yield ObjectKey(SERVICE_ACCOUNT, rbac.service_account_namespace(site, account), account)
    for cluster in site.enforced:
        if provider_account := site.service_account_of(cluster):
            namespace, _, name = provider_account.partition("/")
            yield ObjectKey(SERVICE_ACCOUNT, namespace, name)


def _gate_objects(site: Site) -> Iterator[ObjectKey]:
    """Yield the admission policies, bindings, RolloutPermits and Clusters that the gate and `protect` depend on."""
    # A cluster that is no longer in enforce mode may have bindings left over.
    for cluster in site.clusters:
        yield ObjectKey(BINDING, ALL_NAMESPACES, binding_name(cluster.namespace, cluster.name))
    yield from _protection_objects(site)

    # The clusters of a namespace share one policy.
    yield from {ObjectKey(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace)) for cluster in site.enforced}
    for cluster in site.enforced:
        yield ObjectKey(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))
    for cluster in site.clusters:
        if site.is_strict(cluster):
            yield ObjectKey(CLUSTER, cluster.namespace, cluster.name)


def _protection_objects(site: Site) -> Iterator[ObjectKey]:
    """Yield the bindings of `protect` that may be left over, and then the policies and bindings that should exist."""
    for cluster in site.clusters:
        if not site.enforces(cluster):
            yield ObjectKey(BINDING, ALL_NAMESPACES, protection.binding_name(cluster.namespace, cluster.name))
    for namespace in site.namespaces:
        for manifest in objects.build_protection_objects(site, namespace):
            kind = POLICY if manifest["kind"] == POLICY.name else BINDING
            yield ObjectKey(kind, ALL_NAMESPACES, manifest["metadata"]["name"])


def _run_objects(site: Site) -> Iterator[ObjectKey]:
    """Yield the templates and triggers of runs."""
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
