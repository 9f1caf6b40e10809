"""The `doctor` checks for `protect: true`, the setting that blocks the deletion of pools.

They verify that its admission policies are installed as generated and are enforced. They also verify that a whole
Cluster can still be deleted.
"""

from collections.abc import Iterator

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.fields import get_annotation, get_label
from guards.kube.ports import Object
from guards.shared.naming import permit_name
from guards.shared.strict import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.checks.protection_prerequisites import check_prerequisites
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING, POLICY
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.live.policy_liveness import Liveness, PolicyTestResult
from workflows.manifests.admission import objects
from workflows.manifests.admission.protection_cel import BUDGET_LABEL, EXEMPT_ANNOTATION
from workflows.site import Cluster

EXPORT_AND_APPLY = f"capi-rollout export && {APPLY_MANAGEMENT_OVERLAY}"


def check_protection(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the policies match the export, and that they are in effect for each protected cluster."""
    site = facts.site
    for namespace in site.namespaces:
        differences = list(_compare_with_export(facts, namespace))
        yield from differences
        for cluster in site.clusters_in(namespace):
            yield from _check_cluster(facts, cluster, policies_match=not differences)
    yield from check_prerequisites(facts)


def _compare_with_export(facts: DoctorFacts, namespace: str) -> Iterator[ResultRow]:
    """Yield a failure for each of the namespace's policies and bindings that is missing or differs from the export."""
    for exported in objects.build_protection_objects(facts.site, namespace):
        kind = POLICY if exported["kind"] == POLICY.name else BINDING
        name = exported["metadata"]["name"]
        applied = facts.get(kind, ALL_NAMESPACES, name)
        if applied is None:
            yield failure_row(f"{kind} {name} does not exist", EXPORT_AND_APPLY)
        elif applied.get("spec") != exported["spec"]:
            yield failure_row(f"{kind} {name} differs from the export", EXPORT_AND_APPLY)


def _check_cluster(facts: DoctorFacts, cluster: Cluster, *, policies_match: bool) -> Iterator[ResultRow]:
    """Check one cluster's settings and probe. `policies_match` is whether its namespace's policies match the export."""
    site = facts.site
    cluster_name = f"{cluster.namespace}/{cluster.name}"
    permit = None
    if site.enforces(cluster):
        permit = facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))

    applied_settings = _protect_settings(permit or {})
    exported_settings = _protect_settings(objects.build_rollout_permit(site, cluster))
    if applied_settings != exported_settings:
        message = f"{cluster_name}: its RolloutPermit lacks the config file's protect, budget, exempt or held pools"
        yield failure_row(message, EXPORT_AND_APPLY)
    elif not site.protects(cluster):
        keys = "protect: true" if site.enforces(cluster) else "enforce: true and protect: true"
        yield good(f"{cluster_name}: off, so deleting a pool deletes all its machines; {keys} would reject that")
    else:
        yield from _report_probe(facts.protection_test_result(cluster), cluster_name, policies_match=policies_match)


def _report_probe(probe: PolicyTestResult, cluster_name: str, *, policies_match: bool) -> Iterator[ResultRow]:
    """Report whether the policy rejected the dry-run write that it must always reject."""
    if probe.state is Liveness.DOWN:
        yield failure_row(f"{cluster_name} is not protected: {probe.failure_reason}")
    elif probe.state is Liveness.UNVERIFIED:
        yield warning_row(f"{cluster_name} could not be probed: {probe.failure_reason}")
    elif policies_match:  # an altered policy may reject the probe, and still admit a deletion
        yield good(f"{cluster_name}: active, the policy rejected a dry-run probe")


def _protect_settings(permit: Object) -> list[str | None]:
    """Return the labels and annotations in which a RolloutPermit carries the settings of `protect`."""
    return [
        get_label(permit, BUDGET_LABEL),
        get_label(permit, SCALE_DOWN_STEP_LABEL),
        get_annotation(permit, EXEMPT_ANNOTATION),
        get_annotation(permit, HELD_POOLS_ANNOTATION),
    ]
