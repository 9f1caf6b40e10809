"""Check that the gate can hold each cluster's control-plane provider.

Providers begin a machine's removal with different requests. With an unknown kind or release, the policy is active but
never matches. That is a gap.

`adapter.gate` says which request the policy rejects:

- `AnnotationGate`: the write of the annotation `etcd-leaving`. This depends on the provider's release.
- `DeleteGate`: the DELETE of the Machine. The provider must run as a ServiceAccount, whichever that is.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes.adapter import Adapter, AnnotationGate, DeleteGate
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.naming import policy_name
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, POLICY
from workflows.doctor.rows import ResultRow, Severity, good, warning_row
from workflows.holding.deployments import ProviderController, find_provider_deployments, read_controller
from workflows.holding.evidence import GatedPool, GateEvidence, GateGap, collect_annotation_keys
from workflows.holding.gaps import find_gap
from workflows.holding.policy import read_policy
from workflows.site import Cluster


def check_provider_is_gated(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the applied policy holds the cluster's control plane."""
    cluster_name = f"{cluster.namespace}/{cluster.name}"
    adapter = facts.adapter_of(cluster)
    if cluster.exempt.control_plane:
        yield good(f"{cluster_name}: not needed, its control plane is exempt")
    elif gap := find_control_plane_gap(facts, cluster, applied=True):
        severity = Severity.BAD if gap.contradicts_config else Severity.UNKNOWN
        row = ResultRow(severity, str(gap), next_command=gap.fix_message, upgrade_message=gap.upgrade_message)
        yield row.for_cluster(cluster_name)
    elif adapter:
        controllers = find_provider_controllers(facts, cluster, adapter)
        for row in report_controllers(adapter, controllers):
            yield row.for_cluster(cluster_name)


def check_watch_mode_providers(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn about each cluster in watch mode whose provider is too old to be gated."""
    for cluster in facts.site.clusters:
        adapter = facts.adapter_of(cluster)
        if adapter is None or facts.site.enforces(cluster):
            continue
        if not isinstance(adapter.gate, AnnotationGate):
            continue  # only a gate on annotations depends on the provider's version

        pool = GatedPool(adapter.kind.name, name="", scope=Scope.CONTROL_PLANE, providers=(adapter.provider,))
        controllers = find_provider_controllers(facts, cluster, adapter)
        gap = find_gap(pool, GateEvidence(controllers=controllers))
        if gap and gap.upgrade_message:
            row = ResultRow(Severity.UNKNOWN, f"{pool} {gap.cause}", gap.fix_message, gap.upgrade_message)
            yield row.for_cluster(f"{cluster.namespace}/{cluster.name}")


def report_controllers(adapter: Adapter, controllers: tuple[ProviderController, ...]) -> Iterator[ResultRow]:
    """Yield a row for each controller of a provider that has no known gap.

    A gate on DELETE requests needs the controller to be a ServiceAccount, and any other gate depends on its version.
    The row is a pass if that and the release are known, and a warning otherwise.
    """
    if not controllers:
        yield warning_row(f"no Deployment runs {adapter.image}; it may not be gated")
    for controller in controllers:
        if controller.version and adapter.component.is_newer(controller.version):
            yield warning_row(adapter.component.describe_unknown(controller.version))
        elif isinstance(adapter.gate, DeleteGate) and not controller.has_own_credentials:
            yield good(f"{controller.name} runs as a ServiceAccount")
        elif isinstance(adapter.gate, DeleteGate):
            yield warning_row(f"{controller.name} authenticates with --kubeconfig, so it may not be gated")
        elif controller.version:
            yield good(f"{adapter.kind} provider {controller.version}")
        else:
            yield warning_row(f"the image of {controller.name} has no version; it may not be gated")


def find_control_plane_gap(facts: DoctorFacts, cluster: Cluster, *, applied: bool) -> GateGap | None:
    """Return why the gate cannot hold the control plane, or None if it can. Raises KubeError.

    This always examines the policy that `export` would write. If `applied` is true, it also examines the policy that is
    installed in the cluster.
    """
    adapter, doubt = facts.identity_of(cluster) or (None, "")
    live_cluster = facts.get(CLUSTER, cluster.namespace, cluster.name)
    pool = _control_plane_pool(live_cluster or {}, adapter)
    evidence = GateEvidence(
        configured_providers=(facts.site.covered_provider_of(cluster),),
        exempt_pool_keys=cluster.exempt.keys,
        provider_doubt=doubt,
    )
    if live_cluster is None:
        return find_gap(pool, replace(evidence, inactive_reason="the Cluster does not exist"))

    # Look for a gap in the config file first, because reading the Machines or Deployments may raise an error.
    gap = find_gap(pool, evidence)
    if (gap and not gap.is_about_runs) or adapter is None:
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
    return find_gap(pool, replace(evidence, policy=read_policy(policy, cluster.name)))


def _control_plane_pool(live_cluster: Object, adapter: Adapter | None) -> GatedPool:
    kind = get_str(live_cluster, "spec", "controlPlaneRef", "kind") or "its control plane"
    name = get_str(live_cluster, "spec", "controlPlaneRef", "name")
    providers = (adapter.provider,) if adapter else ()
    return GatedPool(kind, name, Scope.CONTROL_PLANE, providers)


def _add_provider_evidence(
    evidence: GateEvidence, facts: DoctorFacts, cluster: Cluster, adapter: Adapter
) -> GateEvidence:
    """Add what the Machines and the provider's Deployments show."""
    return replace(
        evidence,
        annotation_keys_by_machine=collect_annotation_keys(facts.machines_of(cluster)),
        controllers=find_provider_controllers(facts, cluster, adapter),
    )


def find_provider_controllers(facts: DoctorFacts, cluster: Cluster, adapter: Adapter) -> tuple[ProviderController, ...]:
    deployments = find_provider_deployments(adapter, facts.list_objects(DEPLOYMENT, ALL_NAMESPACES), cluster.namespace)
    return tuple(read_controller(deployment, adapter) for deployment in deployments)
