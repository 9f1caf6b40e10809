"""`gate open --for`: refuse an expiry that the admission policies would not enforce, and describe its effect.

No process removes an override when it expires: the policies themselves must stop accepting it. A policy without a clock
does not, and neither does one that holds a machine at its DELETE. The override would then stay open while the operator
believes that it has ended.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.explain.back_off import max_retry_delay
from guards.core.gate.commands import DOCTOR_COMMAND
from guards.core.gate.machines.accounting import gate_of
from guards.core.model import Snapshot
from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.exits import Exit
from guards.kube.errors import Conflict
from guards.kube.fields import get_label
from guards.kube.permits import read_gate
from guards.kube.policy_probe import probe_enforcement
from guards.kube.ports import Clock, ManagementCluster
from guards.shared.durations import format_duration
from workflows.gate.opening import OverridePlan
from workflows.live.gate import MAX_PROBE_ATTEMPTS, is_gated_at_delete
from workflows.manifests.admission.protection import BUDGET_LABEL
from workflows.terminal.problem import CommandError

_CLOSE_BY_HAND = "open the gate without --for, and close it yourself"


def require_enforced_expiry(
    cluster: ManagementCluster, clock: Clock, snapshot: Snapshot, override_plan: OverridePlan
) -> None:
    """Raise CommandError unless dry runs prove that the override would end at its expiry. Raises KubeError."""
    for _ in range(MAX_PROBE_ATTEMPTS):
        gate = read_gate(cluster, snapshot.cluster.namespace, snapshot.cluster.name)
        try:
            obstacle = _find_obstacle(cluster, clock, gate, override_plan)
        except Conflict as error:  # the RolloutPermit has changed since it was read
            obstacle = f"{error}. Next: try again"
        if obstacle is None:
            return
    raise CommandError(Exit.REFUSED, f"nothing was changed, because --for could not be enforced: {obstacle}")


def _find_obstacle(cluster: ManagementCluster, clock: Clock, gate: Gate, override_plan: OverridePlan) -> str | None:
    """Return why the override would outlast its expiry, with the next step, or None if it would end on time."""
    policy = probe_enforcement(cluster, clock, gate)
    if policy.no_expiry_reason:
        return f"{policy.no_expiry_reason}. Next: {DOCTOR_COMMAND}, or {_CLOSE_BY_HAND}"
    if policy.gates_delete and is_gated_at_delete(override_plan.pool):
        cause = f"{override_plan.pool} is held at a DELETE, for which the admission policy has no clock"
        return f"{cause}. Next: {_CLOSE_BY_HAND}"
    return None


def _is_protected(gate: Gate) -> bool:
    """Return whether the cluster has `protect` turned on, which puts this label on its RolloutPermit."""
    return bool(get_label(dict(gate.raw_object), BUDGET_LABEL))


def _is_whole_pool(override_plan: OverridePlan) -> bool:
    """Return whether a whole pool is opened. Only the override of a Machine or a MachineSet has a UID."""
    return any(not target.uid for target in override_plan.targets)


def with_expiry_notes(poll: Poll, override_plan: OverridePlan, expires_at: datetime) -> OverridePlan:
    expiry_text = f"{expires_at:%Y-%m-%d %H:%M:%S} UTC"
    effect = f"{override_plan.effect_message}\nThe override expires at {expiry_text}."
    if _is_whole_pool(override_plan):
        effect = f"It rolls out without permits, order or budget until {expiry_text}, even after later commits."
        if _is_protected(gate_of(poll.snapshot)):
            effect += (
                "\nIt stays protected from deletion and large scale-downs: only an override without --for lifts that."
            )

    warnings = override_plan.warnings
    delay = max_retry_delay(poll, override_plan.pool)
    if expires_at - poll.snapshot.server_time < delay:
        warnings += (f"the controller may back off for {format_duration(delay)}, past the expiry [back-off]",)
    return replace(override_plan, effect_message=effect, warnings=warnings)
