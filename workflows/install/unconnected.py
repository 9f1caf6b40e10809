"""The clusters that `install` has not connected yet, as with --no-connect.

Runs have no access to such a cluster until `connect` is run, so the `doctor` checks that need access are postponed and
do not fail the installation. The config file keeps its preconditions, although they cannot pass yet. Without them, a
run could erase a volume that it cannot see.
"""

from collections.abc import Sequence
from dataclasses import replace

from workflows.connect.accounts import required_accounts
from workflows.doctor.facts import DoctorFacts
from workflows.site import Cluster

NO_ACCESS_NOTE = "runs lack access, so no rollout can finish until you run `capi-rollout connect`"


def qualified_names(clusters: Sequence[Cluster]) -> list[str]:
    return [f"{cluster.namespace}/{cluster.name}" for cluster in clusters]


def postpone_access_checks(facts: DoctorFacts, clusters: Sequence[Cluster]) -> DoctorFacts:
    """Return a copy of the `doctor` facts without the results that need access to these clusters."""
    unconnected_names = qualified_names(clusters)
    secrets: set[str] = set()
    for cluster in clusters:
        secrets.update(account.kubeconfig_secret_name for account in required_accounts(facts.site, cluster))

    accesses = []
    for access in facts.cluster_access:
        if access.cluster in clusters:
            accesses.append(replace(access, account_reviews=(), read_error="it awaits `connect`"))
        else:
            accesses.append(access)

    health_checks = [
        result
        for result in facts.health_check_results
        if f"{result.namespace}/{result.cluster_name}" not in unconnected_names
    ]
    return replace(
        facts,
        pending_secret_names=frozenset(secrets),
        cluster_access=tuple(accesses),
        health_check_results=tuple(health_checks),
        volume_surveys={name: survey for name, survey in facts.volume_surveys.items() if name not in unconnected_names},
        undrained_workloads={
            name: survey for name, survey in facts.undrained_workloads.items() if name not in unconnected_names
        },
    )
