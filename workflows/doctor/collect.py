"""Collect the cluster data that the `doctor` checks need. One failed request does not affect the others.

`init` and `install` need only the management cluster's stored objects. `doctor` also reviews permissions, reads the
workload clusters, and proves that the admission policies are in effect.

A policy can exist without working, for example if its binding is missing. Each policy therefore has a probe: a dry-run
write to the RolloutPermit that it always rejects. If the API server accepts the probe, the policy is not in effect.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain
from operator import call

from guards.checks.outcome import MAX_PARALLEL_CHECKS
from guards.core.permits import Gate
from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER, LEASE, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.errors import Invalid, KubeError, Malformed
from guards.kube.fields import get_str
from guards.kube.permits import parse_gate, with_status
from guards.kube.policy_probe import PolicyProblem, probe_enforcement
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.shared.naming import WORKFLOW_TEMPLATE, permit_name
from guards.storage.local_volumes import read_local_volumes
from workflows.connect.rights import account_reviewer
from workflows.doctor import expected
from workflows.doctor.dependencies import claims_of, config_maps_of, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, DEPLOYMENT, STORAGE_CLASS, ObjectKey
from workflows.doctor.workload_clusters import with_workload_clusters
from workflows.live.batching import batching
from workflows.live.checks import CheckEvaluation, evaluate_checks_once
from workflows.live.gate import Liveness, PolicyProbe, PolicyTestResult, check_policy
from workflows.manifests import rbac
from workflows.manifests.admission import protection
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks

_ANY_NAME = ""  # in an access review, it asks about every object of a kind
_PolicyTest = Callable[[Client, DoctorFacts, Cluster], PolicyTestResult]


def collect_facts(client: Client, site: Site) -> DoctorFacts:
    """Raises KubeError if an initial discovery request, which any API server answers, fails."""
    facts = collect_stored_objects(client, site)
    permissions = {}
    for account in expected.required_accounts(site):
        permissions[account] = _result_or_error(_find_missing_permissions, client, site, account)

    # The probes keep the management cluster busy, so they run while the workload clusters are read.
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:

        def start(test: _PolicyTest, cluster: Cluster) -> Future[PolicyTestResult | KubeError]:
            return threads.submit(lambda: _result_or_error(test, client, facts, cluster))

        gate_tests, protection_tests = {}, {}
        for cluster in site.enforced:
            gate_tests[cluster.namespace, cluster.name] = start(_prove_gate, cluster)
            if site.protects(cluster):
                protection_tests[cluster.namespace, cluster.name] = start(_prove_protection, cluster)
        with_workloads = with_workload_clusters(client, facts)

    return replace(
        with_workloads,
        missing_permissions=permissions,
        health_check_results=_try_health_checks(client, site),
        gate_test_results={key: test.result() for key, test in gate_tests.items()},
        protection_test_results={key: test.result() for key, test in protection_tests.items()},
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


def _find_missing_permissions(client: Client, site: Site, account: str) -> list[str]:
    """Return the permissions that the exported Roles grant this ServiceAccount, but that it lacks in the cluster."""
    roles = [role for role in rbac.list_bound_roles(site) if account in role.service_account_names]
    account_namespace = rbac.service_account_namespace(site, account)
    reviewer = account_reviewer(client, account_namespace, account, [role.namespace for role in roles])
    reviews = []
    for role in roles:
        for rule in role.rules:
            # An access review needs only the group and the resource, not a kind's name or versions.
            kinds = [Kind("", rule.group, resource, ()) for resource in rule.resources]
            for name in rule.resource_names or (_ANY_NAME,):
                reviews.append(partial(missing_permissions, reviewer, kinds, role.namespace, rule.verbs, name))
    with ThreadPoolExecutor(min(MAX_PARALLEL_CHECKS, len(site.clusters))) as threads:
        return list(chain.from_iterable(threads.map(call, reviews)))


def _prove_gate(client: Client, facts: DoctorFacts, cluster: Cluster) -> PolicyTestResult:
    """Test the gate's admission policy, and whether it enforces the expiry of permits.

    If it is in effect but permits do not expire, the result is LIVE and its `failure_reason` says why they do not.
    """
    probe_expiry = partial(_expiry_problem, client)
    if _passes_at_once(client, facts, cluster, probe_expiry):
        return PolicyTestResult(Liveness.LIVE)

    result = check_policy(client, cluster.namespace, cluster.name)
    if result.state is not Liveness.LIVE:
        return result

    expiry_result = check_policy(client, cluster.namespace, cluster.name, probe_expiry)
    if expiry_result.state is Liveness.DOWN:
        return PolicyTestResult(Liveness.LIVE, expiry_result.failure_reason)
    return result


def _prove_protection(client: Client, facts: DoctorFacts, cluster: Cluster) -> PolicyTestResult:
    if _passes_at_once(client, facts, cluster, _probe_protection):
        return PolicyTestResult(Liveness.LIVE)
    return check_policy(client, cluster.namespace, cluster.name, _probe_protection)


def _passes_at_once(client: Client, facts: DoctorFacts, cluster: Cluster, probe: PolicyProbe) -> bool:
    """Return whether a probe passes with the RolloutPermit in `facts`. The API server refuses one that is outdated."""
    with suppress(KubeError):
        rollout_permit = facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))
        return rollout_permit is not None and probe(client, parse_gate(rollout_permit)) is None
    return False


def _expiry_problem(clock: Clock, cluster: ManagementCluster, gate: Gate) -> PolicyProblem | None:
    """Return why the installed policy would accept an expired permit, or None if it is live and enforces expiries."""
    reason = probe_enforcement(cluster, clock, gate).no_expiry_reason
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


def _try_health_checks(client: Client, site: Site) -> tuple[CheckEvaluation, ...]:
    checks = []
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            checks.append((cluster.namespace, cluster.name, check))
    return evaluate_checks_once(client, site.argo.namespace, checks)
