"""The end of an override: refuse one that the admission policy would not enforce, and describe its effect.

The policy itself stops accepting an override when it expires, but it has no clock at a DELETE or at the scale
subresource. An override that must admit those is marked `untilRemoved`, and the backstop removes it after its expiry.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.advice.diagnoses.back_off import max_retry_delay
from guards.core.gate.machines.accounting import is_gated_at_delete
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.wording.commands import CHECK_INSTALLATION
from guards.exits import Exit
from guards.kube.access import CRON_WORKFLOW
from guards.kube.errors import Conflict, KubeError, NotFound, NotServed
from guards.kube.fields import get_bool
from guards.kube.permits import read_gate
from guards.kube.policy_probe import probe_enforcement
from guards.kube.ports import Clock, ManagementCluster
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import safe_remedy
from guards.shared.naming import BACKSTOP_NAME
from workflows.gate.opening import OverridePlan
from workflows.live.gate import MAX_PROBE_ATTEMPTS
from workflows.terminal.problem import CommandError

_CLOSE_BY_HAND = safe_remedy("pass --for never, and close the gate yourself")


def require_enforced_expiry(cluster: ManagementCluster, clock: Clock, snapshot: Snapshot) -> None:
    """Raise CommandError if a dry run shows that the policy is active, but has no correct clock. Raises KubeError."""
    for _ in range(MAX_PROBE_ATTEMPTS):
        gate = read_gate(cluster, snapshot.cluster.namespace, snapshot.cluster.name)
        try:
            policy = probe_enforcement(cluster, clock, gate)
        except Conflict as error:  # the RolloutPermit has changed since it was read
            obstacle, advice = error.cause, [safe_remedy("try again")]
            continue
        if policy.inactive_reason or not policy.no_expiry_reason:  # the command warns of a gate that is not live
            return
        obstacle, advice = policy.no_expiry_reason, [CHECK_INSTALLATION, _CLOSE_BY_HAND]
    raise CommandError(Exit.REFUSED, f"nothing was changed, because the override could not expire: {obstacle}", *advice)


def must_admit_deletes(override_plan: OverridePlan) -> bool:
    """Return whether the override must admit a request at which the policy has no clock."""
    return override_plan.lifts_protection or _admits_removal_by_delete(override_plan)


def _admits_removal_by_delete(override_plan: OverridePlan) -> bool:
    return override_plan.releases_health_check or is_gated_at_delete(override_plan.pool)


def find_missing_backstop(cluster: ManagementCluster, run_namespace: str) -> str:
    """Return why the backstop makes no passes, or "" if no reason is known."""
    try:
        cron = cluster.get(CRON_WORKFLOW, run_namespace, BACKSTOP_NAME)
    except NotFound, NotServed:
        return f"no backstop is installed in {run_namespace}"
    except KubeError:  # an emergency must not depend on the right to read it
        return ""
    return "the backstop is suspended" if get_bool(cron, "spec", "suspend") else ""


def with_expiry_notes(
    poll: Poll, override_plan: OverridePlan, expires_at: datetime | None, missing_backstop: str
) -> OverridePlan:
    """Return the plan with what the operator must know about the override's end."""
    warnings = override_plan.warnings
    if expires_at is None:
        reminder = f"Nothing reminds you: {missing_backstop}" if missing_backstop else "The backstop reminds you daily"
        lines = [f"The override has no end. {reminder}."]
    else:
        lifetime = expires_at - poll.snapshot.server_time
        lines = [f"The override expires in {format_duration(lifetime)}, at {expires_at:%Y-%m-%d %H:%M:%S} UTC."]
        if must_admit_deletes(override_plan):
            lines.append(_describe_removal(override_plan, missing_backstop))
        delay = max_retry_delay(poll, override_plan.pool)
        if lifetime < delay:
            warnings += (f"the controller may back off for {format_duration(delay)}, past the expiry [back-off]",)
    return replace(override_plan, effect_message="\n".join((override_plan.effect_message, *lines)), warnings=warnings)


def _describe_removal(override_plan: OverridePlan, missing_backstop: str) -> str:
    admitted = "the pool can be deleted or scaled down"
    if _admits_removal_by_delete(override_plan):
        admitted = "it stays in effect"
    cause = f"The gate has no clock at a DELETE, so {admitted} until"
    if missing_backstop:
        return f"{cause} you close the gate. Nothing else removes the override: {missing_backstop}."
    return f"{cause} the backstop's next pass removes the override. If Argo is down, close the gate yourself."
