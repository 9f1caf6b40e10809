"""The `doctor` checks for `protect: true`, the setting that blocks the deletion of pools.

They verify that its admission policies are installed as generated and are enforced. They also verify that a whole
Cluster can still be deleted.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, ROLLOUT_PERMIT, Kind
from guards.kube.fields import annotation, describe, label, mapping, selector, text
from guards.kube.ports import Object
from guards.shared.naming import permit_name
from guards.shared.resources import MACHINE_HEALTH_CHECKS
from guards.shared.strict import HELD_ANNOTATION, STEP_LABEL
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.checks.programs import CAPI, running
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import BINDING, EVERYWHERE, POLICY
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.holding.deployments import account_of, option
from workflows.holding.gaps import EXPORT
from workflows.live.mode import Liveness, Proof
from workflows.manifests.admission import deletion, objects
from workflows.manifests.admission.protection import BUDGET_LABEL, CORE_ACCOUNT, EXEMPT_ANNOTATION
from workflows.site import Cluster, strict
from workflows.verify.objects import AUTOSCALER

APPLY = f"capi-rollout export && {GRANT}"
_POOL_LABEL = "cluster.x-k8s.io/deployment-name"


def pools(facts: Facts) -> Iterator[Row]:
    """Check that the policies match the export, and that they are in effect for each protected cluster."""
    site = facts.site
    for namespace in site.namespaces:
        differences = list(_compare_with_export(facts, namespace))
        yield from differences
        for cluster in site.clusters_in(namespace):
            yield from _check_cluster(facts, cluster, as_exported=not differences)
    yield from prerequisites(facts)


def prerequisites(facts: Facts) -> Iterator[Row]:
    """Check the parts that do not need the policies to be installed yet."""
    site = facts.site
    for cluster in site.clusters:
        yield from _check_deletion_mark(facts, cluster)
        yield from _check_held_pools(facts, cluster)
    if any(map(site.protects, site.clusters)):
        yield from _check_core_controller(facts)


def _compare_with_export(facts: Facts, namespace: str) -> Iterator[Row]:
    """Yield a failure for each of the namespace's policies and bindings that is missing or differs from the export."""
    for exported in objects.protecting(facts.site, namespace):
        kind = POLICY if exported["kind"] == POLICY.name else BINDING
        name = exported["metadata"]["name"]
        applied = facts.get(kind, EVERYWHERE, name)
        if applied is None:
            yield bad(f"{kind} {name} does not exist", APPLY)
        elif applied.get("spec") != exported["spec"]:
            yield bad(f"{kind} {name} differs from the export", APPLY)


def _check_cluster(facts: Facts, cluster: Cluster, *, as_exported: bool) -> Iterator[Row]:
    """Check one cluster's settings and probe. `as_exported` is whether its namespace's policies match the export."""
    site = facts.site
    cluster_name = f"{cluster.namespace}/{cluster.name}"
    permit = None
    if site.enforces(cluster):
        permit = facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))

    if _protect_settings(permit or {}) != _protect_settings(objects.permit(site, cluster)):
        message = f"{cluster_name}: its RolloutPermit lacks the config file's protect, budget, exempt or held pools"
        yield bad(message, APPLY)
    elif not site.protects(cluster):
        keys = "protect: true" if site.enforces(cluster) else "enforce: true and protect: true"
        yield good(f"{cluster_name}: off, so deleting a pool deletes all its machines; {keys} would reject that")
    else:
        yield from _report_probe(facts.protection(cluster), cluster_name, as_exported=as_exported)


def _report_probe(proof: Proof, cluster_name: str, *, as_exported: bool) -> Iterator[Row]:
    """Report whether the policy rejected the dry-run write that it must always reject."""
    if proof.state is Liveness.DOWN:
        yield bad(f"{cluster_name} is not protected: {proof.reason}")
    elif proof.state is Liveness.UNVERIFIED:
        yield unknown(f"{cluster_name} could not be probed: {proof.reason}")
    elif as_exported:  # an altered policy may reject the probe, and still admit a deletion
        yield good(f"{cluster_name}: active, the policy rejected a dry-run probe")


def _protect_settings(permit: Object) -> list[str | None]:
    """Return the labels and annotations in which a RolloutPermit carries the settings of `protect`."""
    return [
        label(permit, BUDGET_LABEL),
        label(permit, STEP_LABEL),
        annotation(permit, EXEMPT_ANNOTATION),
        annotation(permit, HELD_ANNOTATION),
    ]


def _check_deletion_mark(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    """Fail if the Cluster has the annotation that allows its deletion despite `protect: strict`."""
    if not facts.site.is_strict(cluster):
        return
    live_cluster = facts.get(CLUSTER, cluster.namespace, cluster.name)
    if live_cluster and annotation(live_cluster, deletion.ALLOWED) == text(live_cluster, "metadata", "uid"):
        undo = f"kubectl -n {cluster.namespace} annotate {CLUSTER.resource} {cluster.name} {deletion.ALLOWED}-"
        yield bad(f"{describe(live_cluster)} has the annotation {deletion.ALLOWED}, so it can be deleted", undo)


def _check_held_pools(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    """Warn if an autoscaler or a MachineHealthCheck acts on a pool whose scale-downs `protect: strict` holds."""
    held = strict.held_pools(facts.site, cluster)
    if not held:
        return

    deployments = _cluster_objects(facts, cluster, MACHINE_DEPLOYMENT)
    health_checks = _cluster_objects(facts, cluster, MACHINE_HEALTH_CHECK)
    machines = _cluster_objects(facts, cluster, MACHINE)

    for pool in deployments:
        name = text(pool, "metadata", "name")
        if name not in held:
            continue
        if annotation(pool, f"{AUTOSCALER}-max-size") is not None:
            message = (
                f"{describe(pool)} is autoscaled, but protect: strict holds each scale-down until a run permits it"
            )
            yield unknown(message, f"list {name} under exempt.machineDeployments {EXPORT}")

        for check in _checks_selecting(pool, machines, health_checks):
            message = (
                f"{describe(check)} deletes machines of {name} without a permit, whatever its soak, checks and hooks"
            )
            yield unknown(message, f"kubectl -n {cluster.namespace} get {MACHINE_HEALTH_CHECKS}")


def _cluster_objects(facts: Facts, cluster: Cluster, kind: Kind) -> list[Object]:
    resources = facts.all(kind, cluster.namespace)
    return [resource for resource in resources if text(resource, "spec", "clusterName") == cluster.name]


def _checks_selecting(pool: Object, machines: list[Object], health_checks: list[Object]) -> Iterator[Object]:
    """Yield the MachineHealthChecks that select a current or future Machine of the pool."""
    name = text(pool, "metadata", "name")
    pool_machines = [machine for machine in machines if label(machine, _POOL_LABEL) == name]
    label_sets = [mapping(machine, "metadata", "labels") for machine in pool_machines]
    label_sets.append(mapping(pool, "spec", "template", "metadata", "labels"))

    for check in health_checks:
        if any(selector(check, "spec", "selector").matches(labels) for labels in label_sets):
            yield check


def _check_core_controller(facts: Facts) -> Iterator[Row]:
    """Check that Cluster API's core controller runs as the user whom `protect` still allows to delete pools."""
    configured = facts.site.cluster_api_user
    expected = configured or f"a ServiceAccount named {CORE_ACCOUNT}"
    deployments = running(facts, CAPI)
    if not deployments:
        yield unknown(f"no Deployment runs {CAPI}; a Cluster can be deleted only if it runs as {expected}")

    for deployment in deployments:
        subject = describe(deployment)
        user = f"system:serviceaccount:{account_of(deployment).replace('/', ':')}"
        is_allowed = user == configured if configured else user.endswith(f":{CORE_ACCOUNT}")
        if option(deployment, "kubeconfig", image=CAPI):
            yield unknown(f"{subject} authenticates with --kubeconfig, perhaps not as {expected}")
        elif not is_allowed:
            message = f"{subject} does not run as {expected}, so it cannot delete the pools of a deleted Cluster"
            yield bad(message, f"set clusterApiUser: {user} {EXPORT}")
