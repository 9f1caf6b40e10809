"""`gate open --for`: refuse an expiry that the admission policies would not enforce, and describe its effect.

No process removes an override when it expires: the policies themselves must stop accepting it. A policy from an earlier
release does not, and neither does one that holds a machine at its DELETE. The override would then stay open while the
operator believes that it has ended.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.explain.retries import longest_delay
from guards.core.gate.commands import DOCTOR
from guards.core.gate.machines.accounting import gate_of
from guards.core.model import Snapshot
from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.exits import Exit
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Conflict, Invalid
from guards.kube.fields import label
from guards.kube.permits import enforcement, read_gate, with_status
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Scope
from guards.shared.durations import format_duration
from workflows.gate.opening import Opening
from workflows.live.mode import PROBES
from workflows.manifests.admission.protection import BUDGET_LABEL, IGNORES_EXPIRING, PROBE
from workflows.terminal.console import Problem

_CLOSE_BY_HAND = "open the gate without --for, and close it yourself"


def require_enforced(cluster: ManagementCluster, clock: Clock, snapshot: Snapshot, opening: Opening) -> None:
    """Raise Problem unless dry runs prove that the override would end at its expiry. Raises KubeError."""
    for _ in range(PROBES):
        gate = read_gate(cluster, snapshot.cluster.namespace, snapshot.cluster.name)
        try:
            obstacle = _obstacle(cluster, clock, gate, opening)
        except Conflict as error:
            obstacle = f"{error}. Next: try again"
        if obstacle is None:
            return
    raise Problem(Exit.REFUSED, f"nothing was changed, because --for could not be enforced: {obstacle}")


def _obstacle(cluster: ManagementCluster, clock: Clock, gate: Gate, opening: Opening) -> str | None:
    """Return why the override would outlast its expiry, with the next step, or None if it would end on time."""
    policy = enforcement(cluster, clock, gate)
    if policy.no_expiry:
        return f"{policy.no_expiry}. Next: {DOCTOR}, or {_CLOSE_BY_HAND}"
    if policy.gates_delete and opening.pool.scope is Scope.CONTROL_PLANE:
        return (
            f"{opening.pool} is held at a DELETE, for which the admission policy has no clock. Next: {_CLOSE_BY_HAND}"
        )
    if _is_protected(gate) and _is_whole_pool(opening) and not _protection_ignores_it(cluster, gate):
        return f"the protection policy is from an earlier release. Next: {DOCTOR}, or {_CLOSE_BY_HAND}"
    return None


def _protection_ignores_it(cluster: ManagementCluster, gate: Gate) -> bool:
    """Return False if an active protection policy would take the override for a permanent one."""
    body = with_status(gate, {"message": PROBE})
    try:
        cluster.update_status(ROLLOUT_PERMIT, body["metadata"]["namespace"], body, dry_run=True)
    except Invalid as error:
        return IGNORES_EXPIRING in str(error)
    return True


def _is_protected(gate: Gate) -> bool:
    return bool(label(dict(gate.stored), BUDGET_LABEL))


def _is_whole_pool(opening: Opening) -> bool:
    return any(not target.uid for target in opening.targets)


def until_expiry(poll: Poll, opening: Opening, until: datetime) -> Opening:
    """Return the opening with the effect and the warnings of an override that expires at `until`."""
    time = f"{until:%Y-%m-%d %H:%M:%S} UTC"
    effect = f"{opening.effect}\nThe override expires at {time}."
    if _is_whole_pool(opening):
        effect = f"It rolls out without permits, order or budget until {time}, even after later commits."
        if _is_protected(gate_of(poll.snapshot)):
            effect += (
                "\nIt stays protected from deletion and large scale-downs: only an override without --for lifts that."
            )
    warnings = opening.warnings
    delay = longest_delay(poll, opening.pool)
    if until - poll.snapshot.server_time < delay:
        warnings += (f"the controller may back off for {format_duration(delay)}, past the expiry [back-off]",)
    return replace(opening, effect=effect, warnings=warnings)
