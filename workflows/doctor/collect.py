"""Collect the cluster data that the `doctor` checks need. One failed request does not affect the others.

`init` and `install` need only the management cluster's stored objects. `doctor` also reviews permissions, reads the
workload clusters, and proves that the admission policies are in effect.

A policy can exist without working, for example if its binding is missing. Each policy therefore has a probe: a dry-run
write to the RolloutPermit that it always rejects. If the API server accepts the probe, the policy is not in effect.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import chain
from operator import call

from guards.checks.credentials import make_secret_reader
from guards.checks.outcome import MAX_PARALLEL_CHECKS, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.permits import Gate
from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER, LEASE, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.errors import Invalid, KubeError, Malformed
from guards.kube.fields import get_str
from guards.kube.permits import with_status
from guards.kube.policy_probe import PolicyProblem, probe_enforcement
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from guards.storage.local_volumes import read_local_volumes
from workflows.connect.volumes import VolumeSurvey, list_pool_keys, survey_volumes, volume_policy
from workflows.doctor import access, expected
from workflows.doctor.dependencies import claims_of, config_maps_of, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT, STORAGE_CLASS, ObjectKey
from workflows.doctor.node_tests import WorkloadLookup, survey_node_tests
from workflows.live.batching import batching
from workflows.live.checks import CheckEvaluation, evaluate_checks_once
from workflows.live.gate import Liveness, PolicyTestResult, check_policy
from workflows.manifests import rbac
from workflows.manifests.admission import protection
from workflows.plan.undrained import ControlPlaneWorkloads, read_control_plane_workloads
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.cluster_parameters import drains_control_plane

_ANY_NAME = ""  # in an access review, it asks about every object of a kind


def collect_facts(client: Client, site: Site) -> DoctorFacts:
    """Raises KubeError if an initial discovery request, which any API server answers, fails."""
    facts = collect_stored_objects(client, site)
    permissions = {}
    for account in expected.required_accounts(site):
        permissions[account] = _result_or_error(_find_missing_permissions, client, site, account)

    # The surveys share these, so that each kubeconfig is read, and proven to be read-only, once for all of them.
    secrets = make_secret_reader(client, site.argo.namespace)
    workload_of = cache(partial(WorkloadCluster, read_secret=secrets))

    protected_clusters = [cluster for cluster in site.clusters if site.protects(cluster)]
    prove_protection = partial(check_policy, send_probe=_probe_protection)
    return replace(
        facts,
        missing_permissions=permissions,
        cluster_access=access.review_access(client, site),
        volume_surveys=_survey_clusters(site, workload_of),
        node_test_surveys=survey_node_tests(client, site, workload_of),
        undrained_workloads=_survey_control_planes(client, facts, workload_of),
        health_check_results=_try_health_checks(client, site),
        gate_test_results=_probe_clusters(client, site.enforced, _prove_gate),
        protection_test_results=_probe_clusters(client, protected_clusters, prove_protection),
    )


def collect_stored_objects(client: Client, site: Site, template: Object | None = None) -> DoctorFacts:
    """Return only the stored objects: no permission is reviewed, no write tried and no workload cluster contacted.

    `template` is a WorkflowTemplate that is about to be applied. It takes the place of the stored one.
    """
    client.served_version(LEASE)  # an unreachable server fails here once, and not in every check
    runs_namespace = site.argo.namespace

    # The order matters: the Clusters name their control planes, the Deployments their ConfigMaps, and the
    # WorkflowTemplates the claims and Secrets of hooks.
    cluster_keys = [ObjectKey(CLUSTER, cluster.namespace, cluster.name) for cluster in site.clusters]
    clusters = _get_all(client, cluster_keys)

    lists = {}
    for request in (*expected.list_requests(site), *expected.control_plane_requests(site, clusters.values())):
        lists[request.kind, request.namespace] = _result_or_error(_list_objects, client, request)

    config_maps = expected.controller_config_maps(lists[DEPLOYMENT, ALL_NAMESPACES])
    objects = clusters | _get_all(client, [*expected.object_keys(site), *config_maps])
    if template:
        objects[ObjectKey(WORKFLOW_TEMPLATE_KIND, runs_namespace, WORKFLOW_TEMPLATE)] = template

    hook_needs = [need for _hook, need in expected.find_hook_needs(site, objects)]
    need_keys = [ObjectKey(need.kind, runs_namespace, need.name) for need in hook_needs]
    objects |= _get_all(client, need_keys)
    if any(need.kind is CLAIM for need in hook_needs):
        list_classes = partial(client.list, STORAGE_CLASS, ALL_NAMESPACES, ANY_LABELS, dict)
        lists[STORAGE_CLASS, ALL_NAMESPACES] = _result_or_error(list_classes)

    facts = DoctorFacts(
        site=site,
        now=client.now(),
        context_name=client.connection.context,
        overridden_contexts=client.connection.overridden_contexts,
        served_versions={
            kind: _result_or_error(client.served_version, kind) for kind in expected.kinds_to_discover(site)
        },
        objects_by_key=objects,
        listed_objects=lists,
        missing_permissions={},
        gate_test_results={},
    )
    with suppress(KubeError):  # the check `self-managed` meets the same error, and reports it
        if facts.self_managed_cluster():
            return _with_dependencies(client, facts)
    return facts


def _with_dependencies(client: Client, facts: DoctorFacts) -> DoctorFacts:
    """Add the ConfigMaps and volumes that could tie a controller to one Node."""
    objects = dict(facts.objects_by_key)
    claims = []
    for deployment in select_dependencies(facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)):
        with suppress(Malformed):  # the other Deployments are still checked
            for use in config_maps_of(deployment):
                key = ObjectKey(CONFIG_MAP, get_str(deployment, "metadata", "namespace"), use.name)
                if key not in objects:
                    objects[key] = _result_or_error(client.get, *key)
            claims += claims_of(deployment)

    if claims:
        facts = replace(facts, local_volumes=_result_or_error(read_local_volumes, client))
    return replace(facts, objects_by_key=objects)


def _get_all(client: Client, keys: Iterable[ObjectKey]) -> dict[ObjectKey, Object | KubeError]:
    reader = batching(client)
    return {key: _result_or_error(reader.get, *key) for key in dict.fromkeys(keys)}


def _list_objects(client: Client, request: expected.ListRequest) -> list[Object]:
    """Return the objects with their `kind`, which the API server omits in lists of its built-in kinds."""
    kind, namespace, label_selector = request
    return client.list(kind, namespace, label_selector, lambda resource: {"kind": kind.name} | resource)


def _result_or_error[**P, T](request: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | KubeError:
    """Return the result or the error. `DoctorFacts` raises the error when a check needs that result."""
    try:
        return request(*args, **kwargs)
    except KubeError as error:
        return error


def _probe_clusters(
    client: Client, clusters: Iterable[Cluster], probe_policy: Callable[[Client, str, str], PolicyTestResult]
) -> dict[tuple[str, str], PolicyTestResult | KubeError]:
    """Probe an admission policy for each cluster, and return the results by namespace and name."""
    keys = [(cluster.namespace, cluster.name) for cluster in clusters]
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        results = threads.map(lambda key: _result_or_error(probe_policy, client, *key), keys)
        return dict(zip(keys, results, strict=True))


def _find_missing_permissions(client: Client, site: Site, account: str) -> list[str]:
    """Return the permissions that the exported Roles grant this ServiceAccount, but that it lacks in the cluster."""
    reviewer = client.reviewer_for(f"{rbac.service_account_namespace(site, account)}:{account}")
    reviews = []
    for role in rbac.list_bound_roles(site):
        if account not in role.service_account_names:
            continue
        for rule in role.rules:
            # An access review needs only the group and the resource, not a kind's name or versions.
            kinds = [Kind("", rule.group, resource, ()) for resource in rule.resources]
            for name in rule.resource_names or (_ANY_NAME,):
                reviews.append(partial(missing_permissions, reviewer, kinds, role.namespace, rule.verbs, name))
    with ThreadPoolExecutor(min(MAX_PARALLEL_CHECKS, len(site.clusters))) as threads:
        return list(chain.from_iterable(threads.map(call, reviews)))


def _prove_gate(client: Client, namespace: str, name: str) -> PolicyTestResult:
    """Test the gate's admission policy, and then whether it enforces the expiry of permits.

    If it is in effect but permits do not expire, the result is LIVE and its `failure_reason` says why they do not.
    """
    result = check_policy(client, namespace, name)
    if result.state is not Liveness.LIVE:
        return result

    expiry_result = check_policy(client, namespace, name, lambda _, gate: _expiry_problem(client, gate))
    if expiry_result.state is Liveness.DOWN:
        return PolicyTestResult(Liveness.LIVE, expiry_result.failure_reason)
    return result


def _expiry_problem(client: Client, gate: Gate) -> PolicyProblem | None:
    """Return why the installed policy would accept an expired permit, or None if it enforces expiries."""
    reason = probe_enforcement(client, client, gate).no_expiry_reason
    return PolicyProblem(reason) if reason else None


def _probe_protection(cluster: ManagementCluster, gate: Gate) -> PolicyProblem | None:
    """Send a dry-run write that the `protect` policy must reject. Return None if it is rejected, else the problem."""
    if gate.not_found_message:
        return PolicyProblem(gate.not_found_message)

    body = with_status(gate, {"message": protection.PROBE_MESSAGE})
    try:
        cluster.update_status(ROLLOUT_PERMIT, body["metadata"]["namespace"], body, dry_run=True)
    except Invalid as error:
        if protection.PROBE_MESSAGE in str(error):
            return None
        return PolicyProblem(f"the admission policy cannot be evaluated ({error})")
    return PolicyProblem("no admission policy rejected the probe")


def _survey_clusters(site: Site, workload_of: WorkloadLookup) -> dict[str, VolumeSurvey | str]:
    """Return the result or the error for each cluster whose runs read its volumes, by NAMESPACE/NAME."""
    clusters = site.enforced if site.preconditions.local_volumes else ()
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        results = threads.map(partial(_survey_cluster, workload_of, site), clusters)
    return {f"{cluster.namespace}/{cluster.name}": result for cluster, result in zip(clusters, results, strict=True)}


def _survey_cluster(workload_of: WorkloadLookup, site: Site, cluster: Cluster) -> VolumeSurvey | str:
    """Return the cluster's volumes that the config file does not account for, or the message of the read error."""
    try:
        workload = workload_of(cluster.namespace, cluster.name)
        with workload.session(KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS) as reader:
            return survey_volumes(reader, volume_policy(site, cluster), list_pool_keys(cluster))
    except (KubeError, OSError, UnusableCredential, ValueError) as error:
        return str(error)


def _survey_control_planes(
    client: Client, facts: DoctorFacts, workload_of: WorkloadLookup
) -> dict[str, ControlPlaneWorkloads]:
    """Return what runs on each Talos control plane that nothing drains, by the Cluster's NAMESPACE/NAME."""
    site = facts.site
    try:
        self_managed = facts.self_managed_cluster()
    except KubeError:
        self_managed = None  # each cluster is then read with its stored kubeconfig

    def survey(cluster: Cluster) -> ControlPlaneWorkloads:
        workload = workload_of(cluster.namespace, cluster.name)
        return read_control_plane_workloads(client, workload, manages_itself=cluster is self_managed)

    clusters = [cluster for cluster in site.clusters if site.adapter_of(cluster) is TALOS]
    clusters = [cluster for cluster in clusters if not drains_control_plane(site, cluster)]
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        results = threads.map(survey, clusters)
    return {f"{cluster.namespace}/{cluster.name}": result for cluster, result in zip(clusters, results, strict=True)}


def _try_health_checks(client: Client, site: Site) -> tuple[CheckEvaluation, ...]:
    checks = []
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            checks.append((cluster.namespace, cluster.name, check))
    return evaluate_checks_once(client, site.argo.namespace, checks)
