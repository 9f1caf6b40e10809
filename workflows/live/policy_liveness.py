"""Test whether the gate's admission policy is active, by sending a dry-run write that an active policy rejects."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from guards.core.permits import Gate
from guards.kube.errors import Conflict, Forbidden, NotFound, Unreachable
from guards.kube.permits import read_gate
from guards.kube.policy_probe import PolicyProblem, probe_policy
from guards.kube.ports import ManagementCluster

MAX_PROBE_ATTEMPTS = 3
"""The maximum number of attempts at the dry-run write that tests whether the admission policy is enforcing.

An attempt can fail with a conflict if a run updates the RolloutPermit at the same time. A policy that seems to be
down is tested again too, because its cache may lag behind such an update.
"""

PolicyProbe = Callable[[ManagementCluster, Gate], PolicyProblem | None]
"""A function that tests an admission policy with a dry run.

It returns why the policy is not in effect, or None if it is.
"""


class Liveness(StrEnum):
    """Whether the gate's admission policy is active.

    This is tested by sending a dry-run write that an active policy rejects.
    """

    LIVE = "live"
    DOWN = "down"
    UNVERIFIED = "unverified"


@dataclass(frozen=True, slots=True)
class PolicyTestResult:
    """The result of testing the admission policy with a dry run."""

    state: Liveness
    failure_reason: str = ""
    """Why the policy is down or could not be tested. Empty if it is live."""
    is_cache_stale: bool = False
    """True if the policy's cache does not show the last write of the RolloutPermit yet."""
    needs_export: bool = False
    """True if the installed policy or CRD seems to be from an earlier release."""


def check_policy(
    cluster: ManagementCluster, namespace: str, name: str, send_probe: PolicyProbe = probe_policy
) -> PolicyTestResult:
    """Test whether the admission policy is active, with a dry-run write to the Cluster's RolloutPermit.

    Nothing is stored, but the caller needs the `update` permission on rolloutpermits/status.
    """
    for _ in range(MAX_PROBE_ATTEMPTS):
        try:
            problem = send_probe(cluster, read_gate(cluster, namespace, name))
        except (Conflict, NotFound) as error:
            last_result = PolicyTestResult(Liveness.UNVERIFIED, str(error))
        except (Forbidden, Unreachable) as error:
            return PolicyTestResult(Liveness.UNVERIFIED, str(error))
        else:
            if problem is None:
                return PolicyTestResult(Liveness.LIVE)
            last_result = PolicyTestResult(
                Liveness.DOWN,
                problem.message,
                is_cache_stale=problem.is_cache_stale,
                needs_export=problem.is_policy_outdated,
            )
    return last_result
