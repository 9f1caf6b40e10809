"""Collection of the cluster data that the `doctor` checks need. One failed query does not affect the others."""

from collections.abc import Callable, Iterable
from dataclasses import replace

from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.errors import KubeError
from workflows.doctor import access, expected, proofs, undrained, volumes
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.stored_objects import collect_stored_objects, result_or_error
from workflows.live.checks import CheckEvaluation, evaluate_checks_once
from workflows.live.policy_liveness import PolicyTestResult
from workflows.manifests import rbac
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks

_ANY_NAME = ""
"""In an access review, the name that asks about every object of a kind."""


def collect_facts(client: Client, site: Site) -> DoctorFacts:
    """Query the management cluster for all the data that the `doctor` checks need.

    Raise KubeError if an initial discovery request, which any API server answers, fails.
    """
    facts = collect_stored_objects(client, site)
    protected_clusters = [cluster for cluster in site.clusters if site.protects(cluster)]
    return replace(
        facts,
        missing_permissions={
            account: result_or_error(_find_missing_permissions, client, site, account)
            for account in expected.required_accounts(site)
        },
        cluster_access=access.review_access(client, site),
        volume_surveys=volumes.survey_clusters(client, site),
        undrained_workloads=undrained.survey_control_planes(client, facts),
        health_check_results=_try_health_checks(client, site),
        gate_test_results=_probe_clusters(client, site.enforced, proofs.prove_gate),
        protection_test_results=_probe_clusters(client, protected_clusters, proofs.prove_protection),
    )


def _try_health_checks(client: Client, site: Site) -> tuple[CheckEvaluation, ...]:
    """Evaluate each health check of every enforced cluster once."""
    checks = []
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            checks.append((cluster.namespace, cluster.name, check))
    return evaluate_checks_once(client, site.argo.namespace, checks)


def _probe_clusters(
    client: Client, clusters: Iterable[Cluster], probe_policy: Callable[[Client, str, str], PolicyTestResult]
) -> dict[tuple[str, str], PolicyTestResult | KubeError]:
    """Probe an admission policy for each cluster, and return the results by namespace and name."""
    keys = [(cluster.namespace, cluster.name) for cluster in clusters]
    return {key: result_or_error(probe_policy, client, *key) for key in keys}


def _find_missing_permissions(client: Client, site: Site, account: str) -> list[str]:
    """Return the permissions that the exported Roles grant this ServiceAccount, but that it lacks in the cluster."""
    reviewer = client.reviewer_for(f"{rbac.service_account_namespace(site, account)}:{account}")
    missing: list[str] = []
    for role in rbac.list_bound_roles(site):
        if account not in role.service_account_names:
            continue
        for rule in role.rules:
            # An access review needs only the group and the resource, not a kind's name or versions.
            kinds = [Kind("", rule.group, resource, ()) for resource in rule.resources]
            names = rule.resource_names or (_ANY_NAME,)
            for name in names:
                missing += missing_permissions(reviewer, kinds, role.namespace, rule.verbs, name)
    return missing
