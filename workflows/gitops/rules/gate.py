"""Report the pools that a cluster's gate is meant to hold but cannot, judging by the repository's manifests.

A gate can be installed and still miss a pool, for example if the control-plane provider's release is too old.
Such a *gap* is reported only if it contradicts the configuration.

The gate is a ValidatingAdmissionPolicy that rejects the removal of a machine unless the cluster's RolloutPermit allows
it. The policy's binding names that permit.

A repository can serve several management clusters, so an object counts only if its applier has the same destination as
the pool's.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Malformed
from guards.parameters import Scope
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name, policy_name
from guards.shared.releases import COMMUNITY_CONTROL_PLANE, TALOS_CONTROL_PLANE
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.exempt import find_run_parameters
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.clusters.providers import (
    find_installed_provider,
    find_providers,
    list_providers,
    list_talos_installations,
)
from workflows.gitops.clusters.references import NO_WORKER_CLASS, class_template_refs, resolve_references
from workflows.gitops.edits.schema import find_fitting_providers
from workflows.gitops.findings import VerifyFinding, edit_command, make_error
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.repository.config_files import ClusterEntry, export_command
from workflows.gitops.tree import CLUSTERCTL_VARIABLE, Tree, name_of
from workflows.holding.deployments import (
    ProviderController,
    find_provider_deployments,
    parse_image_version,
    read_controller,
)
from workflows.holding.evidence import GatedPool, GateEvidence, GateGap
from workflows.holding.gaps import find_gap, find_release_gap
from workflows.holding.policy import POLICY, GatePolicy, read_policy

_POLICY_NAME_PREFIX = policy_name(namespace="")


class _Definition(NamedTuple):
    """What the tree shows of a control plane."""

    namespace: str
    version: str  # its API version; empty if it is unknown
    manifest: Object | None  # its own, or its template in a ClusterClass


def check_gate_coverage(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each pool that its cluster's gate should hold, but does not."""
    for applier, manifest in tree.checked_objects:
        for gap in find_gate_coverage_gaps(tree, applier, manifest):
            if gap.contradicts_config:
                command = ""
                if gap.is_about_release and (installations := list_talos_installations(tree, applier)):
                    command = edit_command(installations[0].manifest.place("spec"))
                elif entry := find_config_entry(tree, applier, manifest):
                    command = f"{edit_command(entry.node.place)} && {export_command(entry.node.place.path)}"
                subject = gap.pool if manifest.is_kind(CLUSTER) else "it"
                text = f"{gap.describe_effect(subject)}: {gap.cause}; {gap.fix_message}"
                yield make_error("gate", manifest, manifest.place("kind"), text, next=command)


def is_gated(tree: Tree, applier: Applier, manifest: Object) -> bool:
    """Return whether the tree applies a gate for a Cluster or a pool, and nothing in it defeats that gate."""
    if _find_binding(tree, applier, manifest) is None:
        return False
    return not any(gap.contradicts_config for gap in find_gate_coverage_gaps(tree, applier, manifest))


def find_gate_coverage_gaps(tree: Tree, applier: Applier, manifest: Object) -> Iterator[GateGap]:
    """Yield the gaps of the pools that a manifest defines. A cluster in watch mode has none."""
    pools = list(_find_pools(tree, applier, manifest))
    if not pools:
        return
    evidence = _collect_evidence(tree, applier, manifest)
    if evidence is None:
        return

    if manifest.is_kind(CLUSTER) and evidence.exempt_pool_keys:
        # The topology controller appends a random suffix to a pool's name.
        without_suffix = [key.rpartition("-")[0] for key in evidence.exempt_pool_keys]
        evidence = replace(evidence, exempt_pool_keys=(*evidence.exempt_pool_keys, *without_suffix))

    for pool, definition in pools:
        if definition:
            gap = _find_control_plane_gap(tree, applier, pool, definition, evidence)
        else:
            gap = find_gap(pool, evidence)
        if gap:
            yield gap


def _find_control_plane_gap(
    tree: Tree, applier: Applier, pool: GatedPool, definition: _Definition, evidence: GateEvidence
) -> GateGap | None:
    """Return a control plane's gap. Only the tree's own installation of a provider refutes the configured one."""
    candidates = list_providers(pool.kind)
    controllers = tuple(_find_controllers(tree, applier, definition.namespace, pool))
    evidence = replace(evidence, controllers=controllers)
    if len(candidates) < 2:
        return find_gap(replace(pool, providers=candidates), evidence)

    installed = find_installed_provider(tree, applier)
    named = installed or tuple(name for name in evidence.configured_providers[:1] if name in candidates)
    serving = find_fitting_providers(pool.kind, definition.version, spec=None)
    if named and serving and named[0] not in serving:
        unserved = f"{named[0]}, but no known release of that serves {definition.version}"
        doubt = f"its provider is unclear: controlPlaneProvider is {unserved}, which {serving[0]} does"
        if installed:
            doubt = f"{list_talos_installations(tree, applier)[0].manifest} installs {unserved}"
        evidence = replace(evidence, provider_doubt=doubt)

    providers = installed or candidates
    if not named:
        manifest = definition.manifest
        providers = find_providers(tree, applier, manifest) if manifest else _in_order(candidates, serving)
    if not named and len(providers) > 1 and any(map(_may_be_community_release, controllers)):
        providers = providers[::-1]  # a gate that covers both is judged for the first
    pool = replace(pool, providers=providers)
    gap = find_gap(pool, evidence)
    if installed and (gap is None or gap.contradicts_config):  # no setting helps while the release is at fault
        return find_release_gap(pool, registry.covered_adapters(installed[0])[0], evidence) or gap
    return gap


def _in_order(candidates: tuple[str, ...], serving: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name for name in candidates if name in serving) or candidates


def _may_be_community_release(controller: ProviderController) -> bool:
    """Return whether the release is one that only the community is known to have made."""
    version = controller.version
    if version is None or COMMUNITY_CONTROL_PLANE.is_newer(version):
        return False
    return TALOS_CONTROL_PLANE.is_newer(version) and not COMMUNITY_CONTROL_PLANE.required_upgrade(version)


def _find_pools(tree: Tree, applier: Applier, manifest: Object) -> Iterator[tuple[GatedPool, _Definition | None]]:
    """Yield the pools that a manifest defines: the object itself, or those that a Cluster describes."""
    namespace = manifest.namespace or applier.default_namespace
    if manifest.is_control_plane:
        pool = GatedPool(manifest.kind, manifest.name, Scope.CONTROL_PLANE)
        yield pool, _Definition(namespace, manifest.version, manifest)
    elif manifest.is_machine_kind:
        yield GatedPool(manifest.kind, manifest.name, Scope.WORKERS), None
    elif manifest.is_kind(CLUSTER):
        yield from _control_plane_without_manifest(tree, applier, manifest)
        for kind, key in ((MACHINE_DEPLOYMENT.name, "machineDeployments"), ("MachinePool", "machinePools")):
            for entry in manifest.root.items(*topology.TOPOLOGY_PATH, "workers", key):
                yield GatedPool(kind, f"{manifest.name}-{entry.text('name')}", Scope.WORKERS), None


def _control_plane_without_manifest(
    tree: Tree, applier: Applier, cluster: Object
) -> Iterator[tuple[GatedPool, _Definition]]:
    """Yield a Cluster's control plane if it has no manifest of its own, as when a ClusterClass creates it."""
    namespace = cluster.namespace or applier.default_namespace
    cluster_class = topology.find_cluster_class(tree, applier, cluster)
    references = class_template_refs(cluster_class) if cluster_class else {}
    if reference := references.get((NO_WORKER_CLASS, "controlPlane")):
        template = topology.find_referenced_object(tree, applier, reference)
        pool = GatedPool(reference.kind.removesuffix("Template"), f"{cluster.name}-control-plane", Scope.CONTROL_PLANE)
        yield pool, _Definition(namespace, template.version if template else "", template)
        return

    kind = cluster.root.text("spec", "controlPlaneRef", "kind")
    name = cluster.root.text("spec", "controlPlaneRef", "name")
    version = cluster.root.text("spec", "controlPlaneRef", "apiVersion")
    has_manifest = any(other.is_control_plane for _, other in resolve_references(tree, applier, cluster))
    if kind and CLUSTERCTL_VARIABLE not in kind and not has_manifest:
        yield GatedPool(kind, name, Scope.CONTROL_PLANE), _Definition(namespace, version.rpartition("/")[2], None)


def _collect_evidence(tree: Tree, applier: Applier, manifest: Object) -> GateEvidence | None:
    """Return what the tree shows of the gate of the object's cluster, or None if there is no gate to check.

    There are up to three sources. The cluster's entry in the config file names the intended provider. The exported run
    parameters name the provider and the exempt pools. The policy shows which removals it matches. The last two are
    found through the policy's binding, so without a binding only the config file is evidence.
    """
    binding = _find_binding(tree, applier, manifest)
    entry = find_config_entry(tree, applier, manifest)

    providers: tuple[str, ...] = ()
    if entry:
        provider = entry.find_setting("controlPlaneProvider")
        providers = (provider.text() if provider else registry.ANY_PROVIDER,)
    if binding is None:
        if not entry or entry.is_setting_enabled("exempt", "controlPlane"):
            return None
        return GateEvidence(configured_providers=providers)  # the gate may be applied from elsewhere

    cluster = find_cluster_name(tree, (applier, manifest))
    namespace = binding.root.text("spec", "paramRef", "namespace")
    exempt_pool_keys: tuple[str, ...] | None = None  # unknown without the run parameters
    if parameters := find_run_parameters(tree, applier, namespace, cluster):
        providers += (parameters.get("controlPlaneProvider", registry.ANY_PROVIDER),)
        exempt_pool_keys = tuple(filter(None, parameters.get("exempt", "").split(",")))

    return GateEvidence(
        configured_providers=providers,
        exempt_pool_keys=exempt_pool_keys,
        policy=_read_bound_policy(tree, applier, binding, cluster),
        inactive_reason=explain_inactive_binding(tree, applier, binding),
    )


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


def _find_binding(tree: Tree, applier: Applier, manifest: Object) -> Object | None:
    permit = permit_name(find_cluster_name(tree, (applier, manifest)))
    for other_applier, binding in tree.index_visible_objects(applier, bound_permit_name).get(permit, []):
        namespace = binding.root.text("spec", "paramRef", "namespace")
        is_same_namespace = may_be_same_namespace(namespace, manifest.namespace or applier.default_namespace)
        if other_applier.destination_cluster_id == applier.destination_cluster_id and is_same_namespace:
            return binding
    return None


def find_config_entry(tree: Tree, applier: Applier, manifest: Object) -> ClusterEntry | None:
    """Return the cluster's entry in the config file, unless that chooses watch mode.

    Return None if several entries match, because any of them may belong to another management cluster.
    """
    candidates = tree.cluster_entries.get(find_cluster_name(tree, (applier, manifest)), [])
    namespace = manifest.namespace or applier.default_namespace
    entries = [entry for entry in candidates if may_be_same_namespace(entry.namespace, namespace)]
    if len(entries) == 1 and entries[0].is_enforced:
        return entries[0]
    return None


def _find_objects(tree: Tree, applier: Applier, kind: str, name: str) -> list[Object]:
    objects = []
    for other_applier, item in tree.index_visible_objects(applier, name_of).get(name, []):
        if other_applier.destination_cluster_id == applier.destination_cluster_id and item.kind == kind:
            objects.append(item)
    return objects


def _find_controllers(tree: Tree, applier: Applier, namespace: str, pool: GatedPool) -> Iterator[ProviderController]:
    """Yield the provider's controllers, if the tree installs them itself or through the Cluster API Operator."""
    adapters = registry.adapters_for_kind(pool.kind)
    if not adapters:
        return
    adapter = adapters[-1]  # a fork keeps the names of the original's image and of its entry for the Operator

    for provider in _find_objects(tree, applier, "ControlPlaneProvider", adapter.provider):
        image_tag = f":{provider.root.text('spec', 'version')}"
        yield ProviderController(str(provider), parse_image_version(image_tag))

    for other_applier, deployment in tree.index_visible_objects(applier, _provider_image).get(adapter.image, []):
        if other_applier.destination_cluster_id != applier.destination_cluster_id:
            continue
        # A manifest may leave its namespace to its applier.
        metadata = {"name": deployment.name, "namespace": deployment.namespace or other_applier.default_namespace}
        deployment_with_namespace = deployment.plain_data | {"metadata": metadata}
        with suppress(Malformed):
            if find_provider_deployments(adapter, [deployment_with_namespace], namespace):
                yield read_controller(deployment_with_namespace, adapter)


def _provider_image(item: Object) -> str:
    """Return the name of the control-plane provider image that a Deployment runs. Empty for any other object."""
    if item.kind != "Deployment":
        return ""
    containers = item.root.items("spec", "template", "spec", "containers")
    images = " ".join(container.text("image") for container in containers)
    return next((adapter.image for adapter in registry.ADAPTERS if adapter.image in images), "")
