"""Check `protect`, the setting that blocks the deletion of pools.

Its admission policies must be installed as generated, and enforced. No setting of the cluster may bypass them or
conflict with them, and it must still be possible to delete a whole Cluster.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.kube.fields import describe_object, get_annotation, get_label, get_str
from guards.kube.ports import Object
from guards.shared.admission import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL
from guards.shared.messages.cli_hints import INSTALL_COMMAND
from guards.shared.naming import AUTOSCALER_PREFIX, permit_name
from workflows.doctor.checks.programs import CAPI_IMAGE, find_deployments
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING, POLICY
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.deployments import read_flag, read_service_account
from workflows.holding.evidence import APPLY_HINT
from workflows.live.gate import Liveness, PolicyTestResult
from workflows.manifests.admission import deletion, objects
from workflows.manifests.admission.policy import CORE_ACCOUNT
from workflows.manifests.admission.protection import BUDGET_LABEL, EXEMPT_ANNOTATION
from workflows.site import Cluster, strict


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
            yield failure_row(f"{kind} {name} does not exist", INSTALL_COMMAND)
        elif applied.get("spec") != exported["spec"]:
            yield failure_row(f"{kind} {name} differs from the export", INSTALL_COMMAND)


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
        yield failure_row(message, INSTALL_COMMAND)
    elif not site.protects(cluster):
        key = "protect" if site.enforces(cluster) else "enforce"
        yield good(f"{cluster_name}: off by {key}: false, so deleting a pool deletes all its machines")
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


def check_prerequisites(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check the parts that do not need the policies to be installed yet."""
    site = facts.site
    for cluster in site.clusters:
        yield from _check_deletion_annotation(facts, cluster)
        yield from _check_held_pools(facts, cluster)
    if site.enforced:
        yield from _check_core_controller(facts)


def _check_deletion_annotation(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Fail if the Cluster has the annotation that allows its deletion despite `protect: true`."""
    if not facts.site.protects(cluster):
        return
    live_cluster = facts.get(CLUSTER, cluster.namespace, cluster.name)
    if not live_cluster:
        return

    # The annotation takes effect only if its value is the Cluster's UID.
    annotation = deletion.ALLOW_DELETION_ANNOTATION
    if get_annotation(live_cluster, annotation) == get_str(live_cluster, "metadata", "uid"):
        message = f"{describe_object(live_cluster)} has the annotation {annotation}, so it can be deleted"
        undo = f"kubectl -n {cluster.namespace} annotate {CLUSTER.resource} {cluster.name} {annotation}-"
        yield failure_row(message, undo)


def _check_held_pools(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Warn if an autoscaler acts on a pool whose scale-downs `protect: true` holds."""
    held = strict.held_pools(facts.site, cluster)
    if not held:
        return

    for pool in facts.list_objects(MACHINE_DEPLOYMENT, cluster.namespace):
        name = get_str(pool, "metadata", "name")
        is_held = name in held and get_str(pool, "spec", "clusterName") == cluster.name
        if is_held and get_annotation(pool, f"{AUTOSCALER_PREFIX}-max-size") is not None:
            subject = describe_object(pool)
            message = f"{subject} is autoscaled, but `protect` holds each scale-down until a run permits it"
            yield warning_row(message, f"list {name} under exempt.machineDeployments {APPLY_HINT}")


def _check_core_controller(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that Cluster API's core controller runs as the user by which the gate and `protect` recognize it."""
    configured = facts.site.cluster_api_user
    expected = configured or f"a ServiceAccount named {CORE_ACCOUNT}"
    deployments = find_deployments(facts, CAPI_IMAGE)
    if not deployments:
        yield warning_row(f"no Deployment runs {CAPI_IMAGE}; the policies recognize it only if it runs as {expected}")

    for deployment in deployments:
        subject = describe_object(deployment)
        user = f"system:serviceaccount:{read_service_account(deployment).replace('/', ':')}"
        if read_flag(deployment, "kubeconfig", image=CAPI_IMAGE):
            yield warning_row(f"{subject} authenticates with --kubeconfig, perhaps not as {expected}")
        elif not _may_delete_pools(user, configured):
            message = f"{subject} does not run as {expected}, so the gate holds no deletion by a MachineHealthCheck"
            if any(map(facts.site.protects, facts.site.clusters)):
                message += ", and the pools of a deleted Cluster cannot be deleted"
            yield failure_row(message, f"set clusterApiUser: {user} {APPLY_HINT}")


def _may_delete_pools(user: str, configured_user: str | None) -> bool:
    """Return whether `protect` admits the user. By default it admits the core's account in any namespace."""
    if configured_user:
        return user == configured_user
    return user.endswith(f":{CORE_ACCOUNT}")
