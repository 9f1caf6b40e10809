"""Test whether the API server enforces the gate's admission policy.

Without that policy, Cluster API can remove machines that have no permit.
"""

from dataclasses import replace

from guards.core.permits import Gate
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.kube.errors import KubeError
from guards.kube.permits import read_gate, with_status
from guards.kube.policy_probe import PolicyEnforcement, probe_enforcement
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Parameters
from guards.runner.run_outcome import OUTCOME_RETRY_SECONDS


def gate_inactive_reason(cluster: ManagementCluster, clock: Clock, parameters: Parameters, tries: int) -> str | None:
    """Return why the gate's admission policy is not in effect, or None if it is.

    The policy is tested up to `tries` times, because the API server loads a new policy with a delay. The reason is that
    of the last attempt.
    """
    problem = None
    for attempt in range(tries):
        if attempt > 0:
            clock.wait(OUTCOME_RETRY_SECONDS)
        try:
            gate = read_gate(cluster, parameters.cluster_namespace, parameters.cluster_name)
            problem = probe_policy(cluster, clock, gate, parameters).inactive_reason
        except KubeError as error:
            problem = f"the gate could not be probed ({error})"
        if problem is None:
            break
    return problem


def probe_policy(cluster: ManagementCluster, clock: Clock, gate: Gate, parameters: Parameters) -> PolicyEnforcement:
    adapter = registry.adapter_for_provider(parameters.control_plane_provider)
    must_gate_deletes = adapter is not None and isinstance(adapter.gate, DeleteGate)
    if parameters.compares_workloads:  # an older CRD would otherwise reject the first write after a replacement
        gate = replace(gate, raw_object=with_status(gate, {"passed": {}}))
    return probe_enforcement(cluster, clock, gate, deletes=must_gate_deletes)
