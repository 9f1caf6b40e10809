"""Find what the repository shows of a cluster's gate: its config entry, policy, binding and provider controllers.

The gate is a ValidatingAdmissionPolicy that rejects the removal of a machine unless the cluster's RolloutPermit allows
it. The policy's binding names that permit.

A repository can serve several management clusters, so an object counts only if its applier (the Argo CD Application,
Flux object or folder that applies it) has the same destination as the pool's.
"""

from collections.abc import Iterator
from contextlib import suppress

from guards.kube.capi.control_planes import registry
from guards.kube.errors import Malformed
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name, policy_name
from workflows.holding.deployments import (
    ProviderController,
    find_provider_deployments,
    parse_image_version,
    read_controller,
)
from workflows.holding.evidence import GatedPool, GateEvidence
from workflows.holding.policy import POLICY, GatePolicy, read_policy
from workflows.verify.appliers.model import Applier
from workflows.verify.configs import ClusterEntry
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules.exempt import find_run_parameters
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.tree import Tree, name_of

_POLICY_NAME_PREFIX = policy_name(namespace="")


def collect_evidence(tree: Tree, applier: Applier, manifest: Object) -> GateEvidence | None:
    """Return what the tree shows of the gate of the object's cluster, or None if there is no gate to check.

    There are up to three sources. The cluster's entry in the config file names the intended provider. The exported run
    parameters name the provider and the exempt pools. The policy shows which removals it matches. The last two are
    found through the policy's binding, so without a binding only the config file is evidence.
    """
    binding = find_binding(tree, applier, manifest)
    entry = find_config_entry(tree, applier, manifest)

    providers: tuple[str, ...] = (_configured_provider(entry),) if entry else ()
    if binding is None:
        if not entry or entry.is_setting_enabled("exempt", "controlPlane"):
            return None
        return GateEvidence(configured_providers=providers)  # the gate may be applied from elsewhere

    cluster = find_cluster_name(tree, (applier, manifest))
    namespace = binding.root.text("spec", "paramRef", "namespace")
    exempt_pool_keys: tuple[str, ...] | None = None  # unknown without the run parameters
    if parameters := find_run_parameters(tree, applier, namespace, cluster):
        providers += (parameters.get("controlPlaneProvider", registry.DEFAULT_PROVIDER),)
        exempt_pool_keys = tuple(filter(None, parameters.get("exempt", "").split(",")))

    return GateEvidence(
        configured_providers=providers,
        exempt_pool_keys=exempt_pool_keys,
        policy=_read_bound_policy(tree, applier, binding, cluster),
        inactive_reason=explain_inactive_binding(tree, applier, binding),
    )


def _configured_provider(entry: ClusterEntry) -> str:
    provider = entry.find_setting("controlPlaneProvider")
    return provider.text() if provider else registry.DEFAULT_PROVIDER


def _read_bound_policy(tree: Tree, applier: Applier, binding: Object, cluster: str) -> GatePolicy | None:
    """Return the policy that the binding names. Of several definitions, the last readable one counts."""
    policy = None
    for definition in _find_objects(tree, applier, POLICY.name, binding.root.text("spec", "policyName")):
        with suppress(Malformed):
            policy = read_policy(definition.plain_data, cluster)
    return policy


def explain_inactive_binding(tree: Tree, applier: Applier, binding: Object) -> str:
    """Return why a binding of the gate rejects nothing, or "" if it is in effect."""
    policy = binding.root.text("spec", "policyName")
    namespace = binding.root.text("spec", "paramRef", "namespace")
    if not any(action.value == "Deny" for action in binding.root.items("spec", "validationActions")):
        return f"{binding} lacks the action Deny"
    if not _find_objects(tree, applier, POLICY.name, policy):
        return f"{POLICY.name} {policy} is not applied"
    namespace_manifests = _find_objects(tree, applier, "Namespace", namespace)
    if any(manifest.label(GATE_LABEL) == GATE_DISABLED for manifest in namespace_manifests):
        return f"Namespace {namespace} has the label {GATE_LABEL}={GATE_DISABLED}"
    return ""


def bound_permit_name(item: Object) -> str:
    """Return the name of the RolloutPermit of a gate's binding. Empty for any other binding or object."""
    is_gate = item.kind == f"{POLICY.name}Binding" and _POLICY_NAME_PREFIX in item.root.text("spec", "policyName")
    return item.root.text("spec", "paramRef", "name") if is_gate else ""


def find_binding(tree: Tree, applier: Applier, manifest: Object) -> Object | None:
    """Return the ValidatingAdmissionPolicyBinding of the gate of the object's cluster, or None."""
    permit = permit_name(find_cluster_name(tree, (applier, manifest)))
    for other_applier, binding in tree.index_visible_objects(applier, bound_permit_name).get(permit, []):
        namespace = binding.root.text("spec", "paramRef", "namespace")
        is_same_namespace = may_be_same_namespace(namespace, manifest.namespace or applier.default_namespace)
        if other_applier.destination_cluster_id == applier.destination_cluster_id and is_same_namespace:
            return binding
    return None


def find_config_entry(tree: Tree, applier: Applier, manifest: Object) -> ClusterEntry | None:
    """Return the cluster's entry in the config file, if it sets `enforce`.

    Return None if several entries match, because any of them may belong to another management cluster.
    """
    candidates = tree.cluster_entries.get(find_cluster_name(tree, (applier, manifest)), [])
    namespace = manifest.namespace or applier.default_namespace
    entries = [entry for entry in candidates if may_be_same_namespace(entry.namespace, namespace)]
    if len(entries) == 1 and entries[0].is_setting_enabled("enforce"):
        return entries[0]
    return None


def _find_objects(tree: Tree, applier: Applier, kind: str, name: str) -> list[Object]:
    candidates = tree.index_visible_objects(applier, name_of).get(name, [])
    return [
        item
        for other_applier, item in candidates
        if other_applier.destination_cluster_id == applier.destination_cluster_id and item.kind == kind
    ]


def find_controllers(tree: Tree, applier: Applier, manifest: Object, pool: GatedPool) -> Iterator[ProviderController]:
    """Yield the provider's controllers, if the tree installs them itself or through the Cluster API Operator."""
    adapter = registry.adapter_for_provider(pool.providers[0]) if pool.providers else None
    if adapter is None:
        return

    # The Operator's resource gives the version, but not the controller's ServiceAccount.
    for provider in _find_objects(tree, applier, "ControlPlaneProvider", adapter.provider):
        version = provider.root.text("spec", "version")
        image_tag = f":{version}"
        yield ProviderController(str(provider), parse_image_version(image_tag), service_account="")

    for other_applier, deployment in tree.index_visible_objects(applier, _provider_image).get(adapter.image, []):
        if other_applier.destination_cluster_id != applier.destination_cluster_id:
            continue
        # The ServiceAccount is known only with a namespace, which a manifest may leave to its applier.
        metadata = {"name": deployment.name, "namespace": deployment.namespace or other_applier.default_namespace}
        deployment_with_namespace = deployment.plain_data | {"metadata": metadata}
        with suppress(Malformed):
            if find_provider_deployments(
                adapter, [deployment_with_namespace], manifest.namespace or applier.default_namespace
            ):
                yield read_controller(deployment_with_namespace, adapter)


def _provider_image(item: Object) -> str:
    """Return the name of the control-plane provider image that a Deployment runs. Empty for any other object."""
    if item.kind != "Deployment":
        return ""
    containers = item.root.items("spec", "template", "spec", "containers")
    images = " ".join(container.text("image") for container in containers)
    return next((adapter.image for adapter in registry.ADAPTERS if adapter.image in images), "")
