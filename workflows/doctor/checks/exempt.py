"""Check that the pools which rollout.yaml exempts from the gate exist, and that the applied policy exempts them."""

from collections.abc import Iterator

from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.fields import get_str
from guards.shared.naming import policy_name
from guards.shared.resources import MACHINE_DEPLOYMENTS
from guards.shared.text import did_you_mean
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, POLICY
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.policy import read_policy
from workflows.site import Cluster


def check_exempt_pools(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn if the config file exempts a MachineDeployment from the gate, but none has that name.

    The pool that the user meant to exempt would still need permits.
    """
    clusters = [cluster for cluster in facts.site.clusters if cluster.exempt.keys]
    if not clusters:
        yield good("not needed: no pool is exempt")
    for cluster in clusters:
        warnings = list(_warn_of_missing_pools(facts, cluster))
        yield from warnings
        if not warnings:
            yield good(f"{cluster.namespace}/{cluster.name}: not gated: {', '.join(cluster.exempt.keys)}")


def _warn_of_missing_pools(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Yield a warning for each exempt name that matches none of the cluster's MachineDeployments."""
    if not cluster.exempt.machine_deployments:
        return  # `doctor` lists MachineDeployments only where a check needs them

    pool_names = []
    for pool in facts.list_objects(MACHINE_DEPLOYMENT, cluster.namespace):
        if get_str(pool, "spec", "clusterName") == cluster.name:
            pool_names.append(get_str(pool, "metadata", "name"))

    for name in cluster.exempt.machine_deployments:
        if name not in pool_names:
            message = (
                f"{cluster.namespace}/{cluster.name} has no MachineDeployment {name}{did_you_mean(name, pool_names)}"
            )
            yield warning_row(message, f"kubectl -n {cluster.namespace} get {MACHINE_DEPLOYMENTS}")


def check_policy_exemptions(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the installed admission policy and the config file exempt the same pools.

    If they differ, a pool is either not gated at all, or blocked by the gate although no run grants it permits.
    """
    policy = facts.get(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace))
    if not policy:
        return

    exempt_in_policy = set(read_policy(policy, cluster.name).exempt_pool_keys)
    fix = f"capi-rollout export && {APPLY_MANAGEMENT_OVERLAY}"
    mismatched_pools = exempt_in_policy.symmetric_difference(cluster.exempt.keys)
    for pool_key in sorted(mismatched_pools):
        pool = f"{pool_key} of {cluster.namespace}/{cluster.name}"
        if pool_key in exempt_in_policy:
            yield failure_row(f"the applied policy exempts {pool}, but the config file does not", fix)
        else:
            yield failure_row(f"the applied policy holds the exempt pool {pool}", fix)
