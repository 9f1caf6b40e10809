"""Generate the admission gate's objects (CRD, RolloutPermits, policies and bindings), in installation order.

Argo CD applies the bindings last and prunes them first, because a binding without its RolloutPermit rejects every
update of the cluster's Machines and MachineSets. The gate's sync waves all come before those of a cluster's own
manifests (-2 to 0).
"""

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.shared.naming import CLUSTER_LABEL, binding_name, permit_name, policy_name
from guards.shared.strict import HELD_ANNOTATION, STEP_LABEL
from workflows.manifests.admission import crd, deletion, namespaces, policy, protection
from workflows.manifests.admission.by_cluster import GatedDelete
from workflows.manifests.metadata import PART_OF, SYNC_WAVE, Manifest, manifest
from workflows.site import Cluster, Site, strict

CRD_FILE = "gate-crd.yaml"
PERMITS_FILE = "gate-permits.yaml"
POLICY_FILE = "gate-policy.yaml"

# The Argo CD sync waves, in the order in which they are applied.
_CRD_WAVE = -6
_PERMIT_WAVE = -5
_POLICY_WAVE = -4
_BINDING_WAVE = -3

_ADMISSION = "admissionregistration.k8s.io/v1"
_POLICY = "ValidatingAdmissionPolicy"
_BINDING = "ValidatingAdmissionPolicyBinding"
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_NEVER_PRUNED = {
    _SYNC_OPTIONS: "Prune=false,Delete=false",
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}
"""Annotations that stop GitOps tools from pruning the CRD, which would delete every installation's RolloutPermits."""


def files(site: Site) -> dict[str, list[Manifest]]:
    """Return the admission gate's manifests, keyed by file name. Empty if no cluster is in enforce mode."""
    if not site.enforced:
        return {}
    gated_namespaces = dict.fromkeys(cluster.namespace for cluster in site.enforced)
    policies = [_policy(site, namespace) for namespace in gated_namespaces]
    policies += map(_binding, site.enforced)
    for namespace in gated_namespaces:
        policies += protecting(site, namespace)
    return {
        CRD_FILE: [definition()],
        PERMITS_FILE: [permit(site, cluster) for cluster in site.enforced],
        POLICY_FILE: policies,
    }


def definition() -> Manifest:
    """Return the RolloutPermit CRD.

    It deliberately has no clusterctl label. That label would make `clusterctl move` delete RolloutPermits that the
    admission policy still needs.
    """
    head = _metadata(crd.NAME, _CRD_WAVE, _NEVER_PRUNED)
    return manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", head, spec=crd.spec())


def permit(site: Site, cluster: Cluster) -> Manifest:
    """Return a cluster's RolloutPermit manifest.

    With `protect`, its metadata also holds the limits of a scale-down, and the exempt and the held pools.
    """
    head = _metadata(permit_name(cluster.name), _PERMIT_WAVE, {_SYNC_OPTIONS: "SkipDryRunOnMissingResource=true"})
    head |= {"namespace": cluster.namespace, "labels": PART_OF | {CLUSTER_LABEL: cluster.name}}
    if site.protects(cluster):
        head["labels"][protection.BUDGET_LABEL] = str(strict.budget(site, cluster))
        if cluster.exempt.keys:
            head["annotations"][protection.EXEMPT_ANNOTATION] = ",".join(cluster.exempt.keys)
    if site.is_strict(cluster):
        head["labels"][STEP_LABEL] = str(strict.step(site, cluster))
        if held := strict.held_pools(site, cluster):
            head["annotations"][HELD_ANNOTATION] = str(held)
    return manifest(policy.PERMIT_API, ROLLOUT_PERMIT.name, head)


def _holds_scale_downs(site: Site, namespace: str) -> bool:
    return any(strict.held_pools(site, cluster) for cluster in site.clusters_in(namespace))


def protecting(site: Site, namespace: str) -> list[Manifest]:
    """Return the admission policies and bindings for a namespace's clusters with `protect`."""
    clusters = [cluster.name for cluster in site.clusters_in(namespace) if site.protects(cluster)]
    if not clusters:
        return []
    run_namespace = site.argo.namespace
    scale_name = protection.scale_name(namespace)
    holds = _holds_scale_downs(site, namespace)
    core = site.cluster_api_user
    policies = {
        protection.policy_name(namespace): protection.spec(run_namespace, namespace, clusters, core, holds=holds),
        scale_name: protection.scale_spec(run_namespace, namespace, holds=holds),
    }
    bindings = {protection.binding_name(namespace, name): protection.binding_spec(namespace, name) for name in clusters}
    bindings[scale_name] = protection.scale_binding_spec(namespace)
    if strict_clusters := [cluster.name for cluster in site.clusters_in(namespace) if site.is_strict(cluster)]:
        policies[deletion.name(namespace)] = deletion.spec(namespace, strict_clusters)
        bindings[deletion.name(namespace)] = deletion.binding_spec(namespace)
    if strict_clusters and namespace not in namespaces.PERMANENT:
        policies[namespaces.name(namespace)] = namespaces.spec(namespace)
        bindings[namespaces.name(namespace)] = namespaces.binding_spec(namespace)
    return [
        *(manifest(_ADMISSION, _POLICY, _metadata(name, _POLICY_WAVE), spec=spec) for name, spec in policies.items()),
        *(manifest(_ADMISSION, _BINDING, _metadata(name, _BINDING_WAVE), spec=spec) for name, spec in bindings.items()),
    ]


def _policy(site: Site, namespace: str) -> Manifest:
    clusters = list(filter(site.enforces, site.clusters_in(namespace)))
    adapters = {cluster.name: site.adapter_of(cluster) for cluster in clusters}
    control_planes = {name: adapter.kind.name for name, adapter in adapters.items() if adapter and adapter.gate}
    deletes = [_gated_delete(site, cluster) for cluster in clusters]
    exempt = []
    for cluster in clusters:
        exempt += [f"{cluster.name}/{pool}" for pool in cluster.exempt.keys]
    gated = list(filter(None, deletes))
    holds = _holds_scale_downs(site, namespace)
    spec = policy.spec(site.argo.namespace, namespace, list(adapters), control_planes, gated, exempt, holds=holds)
    return manifest(_ADMISSION, _POLICY, _metadata(policy_name(namespace), _POLICY_WAVE), spec=spec)


def _gated_delete(site: Site, cluster: Cluster) -> GatedDelete | None:
    """Return how to gate a control plane whose provider begins a removal with a DELETE. None for any other."""
    adapter = site.adapter_of(cluster)
    account = site.service_account_of(cluster)
    if not (adapter and account and isinstance(adapter.gate, DeleteGate)):
        return None
    return GatedDelete(cluster.name, account, adapter.gate.hook, adapter.remediates_itself)


def _binding(cluster: Cluster) -> Manifest:
    head = _metadata(binding_name(cluster.namespace, cluster.name), _BINDING_WAVE)
    spec = policy.binding_spec(cluster.namespace, cluster.name)
    return manifest(_ADMISSION, _BINDING, head, spec=spec)


def _metadata(name: str, wave: int, annotations: dict[str, str] | None = None) -> Manifest:
    return {"name": name, "labels": dict(PART_OF), "annotations": {SYNC_WAVE: str(wave), **(annotations or {})}}
