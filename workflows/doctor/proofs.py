"""Prove with dry-run writes that the admission policies are in effect.

A policy can exist without working, for example if its binding is missing. Each policy therefore has a probe: a write to
the RolloutPermit that it always rejects. If the API server accepts the probe, the policy is not in effect.
"""

from guards.core.permits import Gate
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.api.client import Client
from guards.kube.errors import Invalid
from guards.kube.permits import with_status
from guards.kube.policy_probe import PolicyProblem, probe_enforcement
from guards.kube.ports import ManagementCluster
from workflows.live.policy_liveness import Liveness, PolicyTestResult, check_policy
from workflows.manifests.admission import protection_cel


def prove_gate(client: Client, namespace: str, name: str) -> PolicyTestResult:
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


def prove_protection(client: Client, namespace: str, name: str) -> PolicyTestResult:
    """Test the admission policy of `protect`."""
    return check_policy(client, namespace, name, _probe_protection)


def _probe_protection(cluster: ManagementCluster, gate: Gate) -> PolicyProblem | None:
    """Send a dry-run write that the `protect` policy must reject. Return None if it is rejected, else the problem."""
    if gate.not_found_message:
        return PolicyProblem(gate.not_found_message)

    body = with_status(gate, {"message": protection_cel.PROBE_MESSAGE})
    try:
        cluster.update_status(ROLLOUT_PERMIT, body["metadata"]["namespace"], body, dry_run=True)
    except Invalid as error:
        if protection_cel.PROBE_MESSAGE in str(error):
            return None
        return PolicyProblem(f"the admission policy cannot be evaluated ({error})")
    return PolicyProblem("no admission policy rejected the probe")
