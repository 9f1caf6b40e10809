"""The `doctor` checks for `protect: true`, the setting that blocks the deletion of pools.

They verify that its admission policies are installed as generated and are enforced. They also verify that a whole
Cluster can still be deleted.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, ROLLOUT_PERMIT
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
from workflows.live.mode import Liveness
from workflows.manifests.admission import deletion, objects
from workflows.manifests.admission.protection import BUDGET_LABEL, CORE_ACCOUNT, EXEMPT_ANNOTATION
from workflows.site import Cluster, strict
from workflows.verify.objects import AUTOSCALER

APPLY = f"capi-rollout export && {GRANT}"
_POOL_LABEL = "cluster.x-k8s.io/deployment-name"


def pools(facts: Facts) -> Iterator[Row]:
    site = facts.site
    for namespace in site.namespaces:
        differences = list(_differences(facts, namespace))
        yield from differences
        for cluster in site.clusters_in(namespace):
            yield from _cluster(facts, cluster, as_exported=not differences)
    yield from prerequisites(facts)


def prerequisites(facts: Facts) -> Iterator[Row]:
    site = facts.site
    for cluster in site.clusters:
        yield from _deletion(facts, cluster)
        yield from _held_pools(facts, cluster)
    if any(map(site.protects, site.clusters)):
        yield from _core_controller(facts)


def _differences(facts: Facts, namespace: str) -> Iterator[Row]:
    for wanted in objects.protecting(facts.site, namespace):
        kind, name = POLICY if wanted["kind"] == POLICY.name else BINDING, wanted["metadata"]["name"]
        if (found := facts.get(kind, EVERYWHERE, name)) is None:
            yield bad(f"{kind} {name} does not exist", APPLY)
        elif found.get("spec") != wanted["spec"]:
            yield bad(f"{kind} {name} differs from the export", APPLY)


def _cluster(facts: Facts, cluster: Cluster, *, as_exported: bool) -> Iterator[Row]:
    where, site = f"{cluster.namespace}/{cluster.name}", facts.site
    permit = facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name)) if site.enforces(cluster) else None
    if _settings(permit or {}) != _settings(objects.permit(site, cluster)):
        yield bad(f"{where}: its RolloutPermit lacks the config file's protect, budget, exempt or held pools", APPLY)
    elif not site.protects(cluster):
        keys = "protect: true" if site.enforces(cluster) else "enforce: true and protect: true"
        yield good(f"{where}: off, so deleting a pool deletes all its machines; {keys} would reject that")
    elif (proof := facts.protection(cluster)).state is Liveness.DOWN:
        yield bad(f"{where} is not protected: {proof.reason}")
    elif proof.state is Liveness.UNVERIFIED:
        yield unknown(f"{where} could not be probed: {proof.reason}")
    elif as_exported:
        yield good(f"{where}: active, the policy rejected a dry-run probe")


def _settings(permit: Object) -> list[str | None]:
    labels = (label(permit, key) for key in (BUDGET_LABEL, STEP_LABEL))
    return [*labels, *(annotation(permit, key) for key in (EXEMPT_ANNOTATION, HELD_ANNOTATION))]


def _deletion(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    found = facts.get(CLUSTER, cluster.namespace, cluster.name) if facts.site.is_strict(cluster) else None
    if found and annotation(found, deletion.ALLOWED) == text(found, "metadata", "uid"):
        undo = f"kubectl -n {cluster.namespace} annotate {CLUSTER.resource} {cluster.name} {deletion.ALLOWED}-"
        yield bad(f"{describe(found)} has the annotation {deletion.ALLOWED}, so it can be deleted", undo)


def _held_pools(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    """Warn of what would remove the machines of a held pool without a run."""
    if not (held := strict.held_pools(facts.site, cluster)):
        return
    pools, checks, machines = (
        [each for each in facts.all(kind, cluster.namespace) if text(each, "spec", "clusterName") == cluster.name]
        for kind in (MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, MACHINE)
    )
    for pool in (each for each in pools if text(each, "metadata", "name") in held):
        name = text(pool, "metadata", "name")
        if annotation(pool, f"{AUTOSCALER}-max-size") is not None:
            seen = f"{describe(pool)} is autoscaled, but protect: strict holds each scale-down until a run permits it"
            yield unknown(seen, f"list {name} under exempt.machineDeployments {EXPORT}")
        labels = [mapping(each, "metadata", "labels") for each in machines if label(each, _POOL_LABEL) == name]
        labels.append(mapping(pool, "spec", "template", "metadata", "labels"))
        for check in (each for each in checks if any(map(selector(each, "spec", "selector").matches, labels))):
            seen = f"{describe(check)} deletes machines of {name} without a permit, whatever its soak, checks and hooks"
            yield unknown(seen, f"kubectl -n {cluster.namespace} get {MACHINE_HEALTH_CHECKS}")


def _core_controller(facts: Facts) -> Iterator[Row]:
    """Check that Cluster API's core controller runs as the user that is still allowed to delete pools under `protect:
    true`.

    If it runs as another user, it cannot remove the pools of a deleted Cluster.
    """
    configured, found = facts.site.cluster_api_user, running(facts, CAPI)
    expected = configured or f"a ServiceAccount named {CORE_ACCOUNT}"
    if not found:
        yield unknown(f"no Deployment runs {CAPI}; a Cluster can be deleted only if it runs as {expected}")
    for each in found:
        user = f"system:serviceaccount:{account_of(each).replace('/', ':')}"
        if option(each, "kubeconfig", image=CAPI):
            yield unknown(f"{describe(each)} authenticates with --kubeconfig, perhaps not as {expected}")
        elif not (user == configured if configured else user.endswith(f":{CORE_ACCOUNT}")):
            seen = f"{describe(each)} does not run as {expected}, so it cannot delete the pools of a deleted Cluster"
            yield bad(seen, f"set clusterApiUser: {user} {EXPORT}")
