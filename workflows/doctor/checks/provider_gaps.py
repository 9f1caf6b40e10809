"""Checks that the gate can hold each cluster's control-plane provider.

Providers begin a machine's removal with different requests, and the admission policy is generated for one of them. With
the wrong provider, release or ServiceAccount, the policy is active but never matches. That is a gap.

`adapter.gate` says which request the policy rejects:

- `AnnotationGate`: the write of the annotation `etcd-leaving`. This depends on the provider's release.
- `DeleteGate`: the DELETE of the Machine. This depends on the ServiceAccount as which the provider runs.
"""

from collections.abc import Iterator

from guards.kube.capi.control_planes.adapter import Adapter, AnnotationGate, DeleteGate
from guards.parameters import Scope
from guards.shared.naming import policy_name
from workflows.doctor.checks.control_plane_gap import find_control_plane_gap, find_controllers
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, POLICY
from workflows.doctor.rows import ResultRow, Severity, failure_row, good, warning_row
from workflows.holding.deployments import ProviderController, format_version
from workflows.holding.evidence import GatedPool, GateEvidence
from workflows.holding.gaps import find_gap
from workflows.holding.policy import read_policy
from workflows.site import Cluster


def check_provider_is_gated(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the applied policy holds the cluster's control plane."""
    cluster_name = f"{cluster.namespace}/{cluster.name}"
    adapter = facts.site.adapter_of(cluster)
    if cluster.exempt.control_plane:
        yield good(f"{cluster_name}: not needed, its control plane is exempt")
    elif gap := find_control_plane_gap(facts, cluster, applied=True):
        severity = Severity.BAD if gap.contradicts_config else Severity.UNKNOWN
        row = ResultRow(severity, str(gap), next_command=gap.fix_message, upgrade_message=gap.upgrade_message)
        yield row.for_cluster(cluster_name)
    elif adapter:
        controllers = find_controllers(facts, cluster, adapter)
        rows = [*report_controllers(adapter, controllers), *_check_policy_account(facts, cluster)]
        yield from (row.for_cluster(cluster_name) for row in rows)


def _check_policy_account(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Fail if the installed policy gates another ServiceAccount than the one configured for the provider."""
    account = facts.site.service_account_of(cluster)
    policy = facts.get(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace))
    if not account or not policy:
        return
    if read_policy(policy, cluster.name).gated_service_account != account:
        yield failure_row(
            f"the applied policy does not hold ServiceAccount {account}",
            f"capi-rollout export && {APPLY_MANAGEMENT_OVERLAY}",
        )


def check_watch_mode_providers(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn about each cluster in watch mode whose provider is too old to be gated."""
    for cluster in facts.site.clusters:
        adapter = facts.site.adapter_of(cluster)
        if adapter is None or facts.site.enforces(cluster):
            continue
        if not isinstance(adapter.gate, AnnotationGate):
            continue  # only a gate on annotations depends on the provider's version

        pool = GatedPool(adapter.kind.name, name="", scope=Scope.CONTROL_PLANE, providers=(adapter.provider,))
        controllers = find_controllers(facts, cluster, adapter)
        gap = find_gap(pool, GateEvidence(controllers=controllers))
        if gap and gap.upgrade_message:
            row = ResultRow(
                Severity.UNKNOWN,
                f"{pool} {gap.cause}",
                next_command=gap.fix_message,
                upgrade_message=gap.upgrade_message,
            )
            yield row.for_cluster(f"{cluster.namespace}/{cluster.name}")


def report_controllers(adapter: Adapter, controllers: tuple[ProviderController, ...]) -> Iterator[ResultRow]:
    """Yield a row for each controller of a provider that has no known gap.

    A gate on DELETE requests depends on the controller's ServiceAccount, and any other gate on its version. The row is
    a pass if that value is known, and a warning otherwise.
    """
    if not controllers:
        yield warning_row(f"no Deployment runs {adapter.image}; it may not be gated")
    for controller in controllers:
        if isinstance(adapter.gate, DeleteGate) and controller.service_account:
            yield good(f"{controller.name} runs as {controller.service_account}")
        elif isinstance(adapter.gate, DeleteGate):
            yield warning_row(f"{controller.name} authenticates with --kubeconfig, so it may not be gated")
        elif adapter.gate and controller.version and controller.version > adapter.gate.newest_release:
            yield warning_row(
                f"not checked: whether {adapter.kind} provider {format_version(controller.version)} can be gated; "
                f"this release knows it up to {format_version(adapter.gate.newest_release)}"
            )
        elif controller.version:
            yield good(f"{adapter.kind} provider {format_version(controller.version)}")
        else:
            yield warning_row(f"the image of {controller.name} has no version; it may not be gated")
