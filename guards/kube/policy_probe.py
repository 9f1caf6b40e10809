"""Test with a dry-run write that the admission policy enforces a Cluster's RolloutPermit.

A permit means nothing if the policy is missing or outdated. The *probe* tests that without changing anything: it is a
dry-run write of `status.probe`, which an active policy always rejects. The message of the rejection states which
version of the RolloutPermit the policy sees, and what the policy can enforce:

    capi-rollout gate is live at resourceVersion 4711. It ties each permit to a spec. Its clock reads ...

`probe_policy` takes the RolloutPermit as it was last read (a `Gate`), sends the probe, and asks in this order:

1. Was the write rejected? If not, no policy applies.
2. Does the message quote the resourceVersion that was read? Another one means that the policy sees an outdated copy.
   None means that the CRD is too old, or that the policy cannot be evaluated.
3. Does the message have the sentence (the *marker*) for each capability that is needed?

`probe_enforcement` also checks the quoted time, because the policy needs a correct clock to let permits expire.
"""

import re
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.permits import Gate
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Invalid
from guards.kube.permits import OUTDATED_ADVICE, parse_gate, with_status
from guards.kube.ports import Clock, ManagementCluster
from guards.shared.admission import GATE_CLOCK_PREFIX, GATE_LIVE_PREFIX, GATES_DELETE_MARKER, GATES_SPEC_MARKER
from guards.shared.naming import GATE_DISABLED, GATE_LABEL

_ANY_TIME = "2000-01-01T00:00:00Z"
_PROBE = {
    "probe": True,
    "currentSets": {},
    "currentSetsExpireAt": _ANY_TIME,
    "workloads": {"readAt": _ANY_TIME},
    "failures": {},
    "goAheads": [],
    "hadLease": True,
}
"""The status that the probe writes. An outdated CRD rejects it. The policy quotes its clock because of the expiry."""
_POLICY_TIME = re.compile(re.escape(GATE_CLOCK_PREFIX) + r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)")
CLOCK_TOLERANCE = timedelta(seconds=5)
"""How far the time that the policy quotes may lie outside the period in which the probe was under way."""
_NOT_REJECTED = ""
_NO_CLOCK_MESSAGE = f"the RolloutPermit has no managedFields, or the admission policy {OUTDATED_ADVICE}"


@dataclass(frozen=True, slots=True)
class PolicyProblem:
    """Why the admission policy is not in effect."""

    message: str
    is_cache_stale: bool = False  # the policy's cache does not show the last write of the RolloutPermit yet
    is_policy_outdated: bool = False  # the installed policy or CRD seems to be from an earlier release


@dataclass(frozen=True, slots=True)
class PolicyEnforcement:
    """What a probe has found out about the admission policy."""

    inactive_reason: str | None  # why the policy is not in effect, or None if it is
    no_expiry_reason: str | None  # why an expiry would not be enforced, or None if it would


def probe_policy(cluster: ManagementCluster, gate: Gate, *, deletes: bool = False) -> PolicyProblem | None:
    """Check that the admission policy is active. Return None if it is, or else the problem.

    With `deletes`, the policy must also cover Machine deletions by the control-plane provider.
    Raises Conflict if the RolloutPermit has changed since `gate` was read, and KubeError for other API failures.
    """
    if gate.not_found_message:
        return PolicyProblem(gate.not_found_message)
    return _find_policy_problem(gate, _send_probe(cluster, gate), deletes=deletes)


def probe_enforcement(
    cluster: ManagementCluster, clock: Clock, gate: Gate, *, deletes: bool = False
) -> PolicyEnforcement:
    """Check that the admission policy is active, as `probe_policy` does, and that it can also enforce expiry times."""
    if gate.not_found_message:
        return PolicyEnforcement(inactive_reason=gate.not_found_message, no_expiry_reason=gate.not_found_message)

    sent_at = clock.now()
    rejection = _send_probe(cluster, gate)
    if problem := _find_policy_problem(gate, rejection, deletes=deletes):
        return PolicyEnforcement(inactive_reason=problem.message, no_expiry_reason=problem.message)
    return PolicyEnforcement(inactive_reason=None, no_expiry_reason=_clock_problem(rejection, clock, sent_at))


def _clock_problem(rejection: str, clock: Clock, sent_at: datetime) -> str | None:
    """Return why the policy cannot enforce an expiry, or None if the time in its rejection is correct."""
    match = _POLICY_TIME.search(rejection)
    if match is None:
        return _NO_CLOCK_MESSAGE

    # The policy quotes the API server's time. Convert it to this process's clock.
    policy_time = datetime.fromisoformat(match[1]) - clock.server_ahead()
    if sent_at - CLOCK_TOLERANCE <= policy_time <= clock.now() + CLOCK_TOLERANCE:
        return None
    return f"the admission policy's clock is wrong: it reads {match[1]}"


def _send_probe(cluster: ManagementCluster, gate: Gate) -> str:
    """Write the probe as a dry run, and return the rejection's message, or `_NOT_REJECTED`."""
    body = with_status(gate, _PROBE)
    try:
        cluster.update_status(ROLLOUT_PERMIT, body["metadata"]["namespace"], body, dry_run=True)
    except Invalid as error:
        return str(error)
    return _NOT_REJECTED


def _find_policy_problem(gate: Gate, rejection: str, *, deletes: bool) -> PolicyProblem | None:
    """Return the problem that the `rejection` of a probe reveals, or None. See `probe_policy` for `deletes`."""
    namespace = gate.raw_object["metadata"]["namespace"]
    version = gate.raw_object["metadata"]["resourceVersion"]
    if rejection == _NOT_REJECTED:
        return PolicyProblem(
            "no admission policy rejected the probe: the policy or its binding is missing, "
            f"or Namespace {namespace} has the label {GATE_LABEL}={GATE_DISABLED}"
        )
    if f"{GATE_LIVE_PREFIX}{version}." in rejection:
        return _missing_capability(gate, rejection, deletes=deletes)
    if GATE_LIVE_PREFIX in rejection:
        return PolicyProblem("the admission policy sees an outdated copy of the RolloutPermit", is_cache_stale=True)
    if "unknown field" in rejection:
        return PolicyProblem(f"the RolloutPermit CRD {OUTDATED_ADVICE}", is_policy_outdated=True)
    return PolicyProblem(f"the admission policy cannot be evaluated ({rejection})")


def _missing_capability(gate: Gate, rejection: str, *, deletes: bool) -> PolicyProblem | None:
    """Return what an active policy fails to enforce, or None.

    A policy without a clock is accepted unless an override has an expiry, because that override would never end.
    """
    if GATES_SPEC_MARKER not in rejection:
        return PolicyProblem(
            f"the admission policy or the RolloutPermit CRD {OUTDATED_ADVICE}", is_policy_outdated=True
        )
    if GATE_CLOCK_PREFIX not in rejection:
        stored_overrides = parse_gate(dict(gate.raw_object)).overrides
        if any(override.expires_at for override in stored_overrides):
            problem = f"an override has an expiry that may be ignored until `gate close`: {_NO_CLOCK_MESSAGE}"
            return PolicyProblem(problem, is_policy_outdated=True)
    if deletes and GATES_DELETE_MARKER not in rejection:
        return PolicyProblem(f"the admission policy {OUTDATED_ADVICE}", is_policy_outdated=True)
    return None
