"""Find out whether a control-plane provider could remove machines without the gate stopping it.

Providers begin a removal with different requests, and the admission policy is generated for one of them. With the wrong
provider, release or ServiceAccount, the policy is active but never matches. That is a gap.
"""

from dataclasses import replace

from guards.kube.access import CLUSTER, MACHINE
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, policy_name
from workflows.doctor.checks.providers import find_live_adapter
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, POLICY, SERVICE_ACCOUNT
from workflows.holding.deployments import ProviderController, find_provider_deployments, read_controller
from workflows.holding.evidence import GatedPool, GateEvidence, GateGap, collect_annotation_keys
from workflows.holding.gaps import find_gap
from workflows.holding.policy import GatePolicy, read_policy
from workflows.site import Cluster


def find_control_plane_gap(facts: DoctorFacts, cluster: Cluster, *, applied: bool) -> GateGap | None:
    """Return why the gate cannot hold the control plane, or None if it can. Raises KubeError.

    This always examines the policy that `export` would write. If `applied` is true, it also examines the policy that is
    installed in the cluster.
    """
    adapter = find_live_adapter(facts, cluster)
    live_cluster = facts.get(CLUSTER, cluster.namespace, cluster.name)
    pool = _control_plane_pool(live_cluster or {}, adapter)
    evidence = GateEvidence(
        configured_providers=(facts.site.provider_of(cluster),), exempt_pool_keys=cluster.exempt.keys
    )
    if live_cluster is None:
        return find_gap(pool, replace(evidence, inactive_reason="the Cluster does not exist"))

    # Look for a gap in the config file first, because reading the Machines or Deployments may raise an error.
    gap = find_gap(pool, evidence)
    if gap or adapter is None:
        return gap

    # Then compare the running provider with the policy that `export` would write.
    evidence = _add_provider_evidence(evidence, facts, cluster, adapter)
    if not applied:
        return find_gap(pool, evidence)

    policy = facts.get(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace))
    gap = find_gap(pool, evidence)
    if gap or not policy:
        return gap

    # The exported policy would hold the pool, but the applied one may differ from it.
    applied_policy = read_policy(policy, cluster.name)
    return find_gap(pool, replace(evidence, policy=applied_policy))


def _control_plane_pool(live_cluster: Object, adapter: Adapter | None) -> GatedPool:
    kind = get_str(live_cluster, "spec", "controlPlaneRef", "kind") or "its control plane"
    name = get_str(live_cluster, "spec", "controlPlaneRef", "name")
    providers = (adapter.provider,) if adapter else ()
    return GatedPool(kind, name, Scope.CONTROL_PLANE, providers)


def _add_provider_evidence(
    evidence: GateEvidence, facts: DoctorFacts, cluster: Cluster, adapter: Adapter
) -> GateEvidence:
    """Add what the Machines and the provider's Deployments show, and the policy that `export` would write."""
    in_namespace = facts.list_objects(MACHINE, cluster.namespace)
    machines = [machine for machine in in_namespace if get_label(machine, CLUSTER_LABEL) == cluster.name]
    evidence = replace(
        evidence,
        annotation_keys_by_machine=collect_annotation_keys(machines),
        controllers=find_controllers(facts, cluster, adapter),
    )
    account = facts.site.service_account_of(cluster)
    if not account or not isinstance(adapter.gate, DeleteGate):
        return evidence

    # A gate on DELETE requests recognizes the provider by its ServiceAccount. Without a controller
    # to compare that account with, at least check that it exists.
    is_missing = not evidence.controllers and not _account_exists(facts, account)
    exported_policy = GatePolicy(gated_service_account=account, hook_annotation=adapter.gate.hook)
    return replace(evidence, policy=exported_policy, is_account_missing=is_missing)


def find_controllers(facts: DoctorFacts, cluster: Cluster, adapter: Adapter) -> tuple[ProviderController, ...]:
    deployments = find_provider_deployments(adapter, facts.list_objects(DEPLOYMENT, ALL_NAMESPACES), cluster.namespace)
    return tuple(read_controller(deployment, adapter) for deployment in deployments)


def _account_exists(facts: DoctorFacts, account: str) -> bool:
    namespace, name = account.split("/")
    return facts.get(SERVICE_ACCOUNT, namespace, name) is not None
