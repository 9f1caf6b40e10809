"""Generate the admission gate's objects (CRD, RolloutPermits, policies and bindings), in installation order.

Each namespace gets one gate policy, which rejects the removal of a machine without a permit. Each cluster gets a
RolloutPermit and a binding to that policy. `protect` adds further policies against deletions and large scale-downs.

Argo CD applies the bindings last, because a binding without its RolloutPermit rejects every update of the cluster's
Machines and MachineSets. The gate's sync waves all come before those of a cluster's own manifests (-2 to 0).
"""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.admission import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL
from guards.shared.naming import CLUSTER_LABEL, binding_name, permit_name, policy_name
from workflows.manifests.admission import crd, definitions, deletion, infrastructure, namespaces, policy, protection
from workflows.manifests.metadata import PART_OF_LABELS, SYNC_WAVE, Manifest, build_manifest
from workflows.site import Cluster, Site, strict

CRD_FILE = "gate-crd.yaml"
PERMITS_FILE = "gate-permits.yaml"
POLICY_FILE = "gate-policy.yaml"

# The Argo CD sync waves, in the order in which they are applied.
_CRD_WAVE = -6
_PERMIT_WAVE = -5
_POLICY_WAVE = -4
_BINDING_WAVE = -3

_ADMISSION_API_VERSION = "admissionregistration.k8s.io/v1"
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_NEVER_PRUNED = {
    _SYNC_OPTIONS: "Prune=false,Delete=false",
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}
"""Annotations that stop GitOps tools from pruning an object of the gate, which would release every held rollout.

No admission policy can protect a policy or a binding. `export` prints the command that deletes those that it drops.
"""


def build_gate_files(site: Site) -> dict[str, list[Manifest]]:
    """Return the admission gate's manifests, keyed by file name. Empty if no cluster is gated."""
    if not site.enforced:
        return {}

    gated_namespaces = dict.fromkeys(cluster.namespace for cluster in site.enforced)
    policies_and_bindings = [_gate_policy(site, namespace) for namespace in gated_namespaces]
    policies_and_bindings += map(_gate_binding, site.enforced)
    for namespace in gated_namespaces:
        policies_and_bindings += build_protection_objects(site, namespace)
    return {
        CRD_FILE: [build_crd()],
        PERMITS_FILE: [build_rollout_permit(site, cluster) for cluster in site.enforced],
        POLICY_FILE: policies_and_bindings,
    }


def build_crd() -> Manifest:
    """Return the RolloutPermit CRD.

    It deliberately has no clusterctl label. That label would make `clusterctl move` delete RolloutPermits that the
    admission policy still needs.
    """
    metadata = _metadata(crd.NAME, _CRD_WAVE)
    return build_manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", metadata, spec=crd.build_spec())


def build_rollout_permit(site: Site, cluster: Cluster) -> Manifest:
    """Return a cluster's RolloutPermit manifest.

    With `protect`, its metadata also holds the limits of a scale-down, and the exempt and the held pools.
    """
    metadata = _metadata(permit_name(cluster.name), _PERMIT_WAVE)
    # In the first sync, the CRD does not exist yet when Argo CD makes its dry run.
    metadata["annotations"][_SYNC_OPTIONS] += ",SkipDryRunOnMissingResource=true"
    metadata |= {"namespace": cluster.namespace, "labels": PART_OF_LABELS | {CLUSTER_LABEL: cluster.name}}

    if site.protects(cluster):
        metadata["labels"][protection.BUDGET_LABEL] = str(strict.unavailability_budget(site, cluster))
        if cluster.exempt.keys:
            metadata["annotations"][protection.EXEMPT_ANNOTATION] = ",".join(cluster.exempt.keys)

        metadata["labels"][SCALE_DOWN_STEP_LABEL] = str(strict.max_scale_down_step(site, cluster))
        if held_pools := strict.held_pools(site, cluster):
            metadata["annotations"][HELD_POOLS_ANNOTATION] = str(held_pools)
    return build_manifest(policy.PERMIT_API_VERSION, ROLLOUT_PERMIT.name, metadata)


def _holds_scale_downs(site: Site, namespace: str) -> bool:
    return any(strict.held_pools(site, cluster) for cluster in site.clusters_in(namespace))


def build_protection_objects(site: Site, namespace: str) -> list[Manifest]:
    """Return the admission policies and bindings for a namespace's clusters with `protect`."""
    protected_names = [cluster.name for cluster in site.clusters_in(namespace) if site.protects(cluster)]
    if not protected_names:
        return []

    run_namespace = site.argo.namespace
    holds_scale_downs = _holds_scale_downs(site, namespace)
    pool_policy = protection.policy_spec(
        run_namespace, namespace, protected_names, site.cluster_api_user, holds_scale_downs=holds_scale_downs
    )
    policies = [_policy_manifest(protection.policy_name(namespace), pool_policy)]
    bindings = []
    for cluster_name in protected_names:
        name = protection.binding_name(namespace, cluster_name)
        bindings.append(_binding_manifest(name, protection.binding_spec(namespace, cluster_name)))

    name = protection.scale_policy_name(namespace)
    scale_policy = protection.scale_policy_spec(run_namespace, namespace, holds_scale_downs=holds_scale_downs)
    policies.append(_policy_manifest(name, scale_policy))
    bindings.append(_binding_manifest(name, protection.scale_binding_spec(namespace)))

    name = deletion.policy_name(namespace)
    policies.append(_policy_manifest(name, deletion.policy_spec(namespace, protected_names)))
    bindings.append(_binding_manifest(name, deletion.binding_spec(namespace)))
    if namespace not in namespaces.UNDELETABLE_NAMESPACES:
        name = namespaces.policy_name(namespace)
        policies.append(_policy_manifest(name, namespaces.policy_spec(namespace)))
        bindings.append(_binding_manifest(name, namespaces.binding_spec(namespace)))

    groups = [provider.group for cluster in site.clusters_in(namespace) for provider in cluster.infrastructure]
    name = infrastructure.policy_name(namespace)
    policies.append(_policy_manifest(name, infrastructure.policy_spec(namespace, groups)))
    bindings.append(_binding_manifest(name, infrastructure.binding_spec(namespace, protected_names)))

    name = definitions.policy_name(namespace)
    policies.append(_policy_manifest(name, definitions.policy_spec(groups)))
    bindings.append(_binding_manifest(name, definitions.binding_spec(namespace)))
    return policies + bindings


def list_unneeded_protection(site: Site, namespace: str) -> list[str]:
    """Return the names of the namespace-wide policies of `protect`, if none of the namespace's clusters has that key.

    Each has a binding of the same name.
    """
    if any(map(site.protects, site.clusters_in(namespace))):
        return []
    names = [module.policy_name(namespace) for module in (deletion, namespaces, infrastructure, definitions)]
    return [protection.scale_policy_name(namespace), *names]


def _gate_policy(site: Site, namespace: str) -> Manifest:
    """Return the admission policy for all of a namespace's gated clusters."""
    clusters = list(filter(site.enforces, site.clusters_in(namespace)))
    spec = policy.policy_spec(
        run_namespace=site.argo.namespace,
        namespace=namespace,
        clusters=[cluster.name for cluster in clusters],
        exempt=[f"{cluster.name}/{pool}" for cluster in clusters for pool in cluster.exempt.keys],
        holds_scale_downs=_holds_scale_downs(site, namespace),
        core_user=site.cluster_api_user,
    )
    return _policy_manifest(policy_name(namespace), spec)


def _gate_binding(cluster: Cluster) -> Manifest:
    spec = policy.binding_spec(cluster.namespace, cluster.name)
    return _binding_manifest(binding_name(cluster.namespace, cluster.name), spec)


def _policy_manifest(name: str, spec: Manifest) -> Manifest:
    return build_manifest(_ADMISSION_API_VERSION, "ValidatingAdmissionPolicy", _metadata(name, _POLICY_WAVE), spec=spec)


def _binding_manifest(name: str, spec: Manifest) -> Manifest:
    metadata = _metadata(name, _BINDING_WAVE)
    return build_manifest(_ADMISSION_API_VERSION, "ValidatingAdmissionPolicyBinding", metadata, spec=spec)


def _metadata(name: str, wave: int) -> Manifest:
    return {"name": name, "labels": dict(PART_OF_LABELS), "annotations": {SYNC_WAVE: str(wave)} | _NEVER_PRUNED}
