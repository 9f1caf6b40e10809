"""Checks of the pools that rollout.yaml exempts from the gate: each exists, and the installed admission policy exempts
the same pools.
"""

from collections.abc import Iterator

from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.fields import text
from guards.shared.naming import policy_name
from guards.shared.resources import MACHINE_DEPLOYMENTS
from guards.shared.text import did_you_mean
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVERYWHERE, POLICY
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.holding.policy import read_policy
from workflows.site import Cluster


def pools(facts: Facts) -> Iterator[Row]:
    """Warn if the config file exempts a MachineDeployment from the gate, but none has that name.

    The pool that the user meant to exempt would still need permits.
    """
    clusters = [each for each in facts.site.clusters if each.exempt.keys]
    for cluster in clusters:
        where, names = f"{cluster.namespace}/{cluster.name}", cluster.exempt.machine_deployments
        found = facts.all(MACHINE_DEPLOYMENT, cluster.namespace) if names else []
        known = [text(each, "metadata", "name") for each in found if text(each, "spec", "clusterName") == cluster.name]
        listing = f"kubectl -n {cluster.namespace} get {MACHINE_DEPLOYMENTS}"
        rows = [
            unknown(f"{where} has no MachineDeployment {name}{did_you_mean(name, known)}", listing)
            for name in names
            if name not in known
        ]
        yield from rows or [good(f"{where}: not gated: {', '.join(cluster.exempt.keys)}")]
    if not clusters:
        yield good("not needed: no pool is exempt")


def policy_matches(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    """Check that the installed admission policy and the config file exempt the same pools.

    If they differ, a pool is either not gated at all, or blocked by the gate although no run grants it permits.
    """
    if policy := facts.get(POLICY, EVERYWHERE, policy_name(cluster.namespace)):
        applied = set(read_policy(policy, cluster.name).exempt)
        for key in sorted(applied.symmetric_difference(cluster.exempt.keys)):
            seen = "exempts {}, but the config file does not" if key in applied else "holds the exempt pool {}"
            what = seen.format(f"{key} of {cluster.namespace}/{cluster.name}")
            yield bad(f"the applied policy {what}", f"capi-rollout export && {GRANT}")
