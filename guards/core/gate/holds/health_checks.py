"""The holds that keep a MachineHealthCheck's deletion apart from every other removal."""

from collections.abc import Iterator

from guards.core.gate.holds.order import unsettled_control_plane_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import is_permit_for, usable_permits
from guards.core.gate.machines.health import due_machines
from guards.core.gate.machines.health_checks import reason_to_keep
from guards.core.gate.machines.removals import Loss, holds_no_data
from guards.core.gate.machines.roster import is_departing
from guards.core.verdict import Finding
from guards.core.wording.phrases import waiting_for
from guards.parameters import Scope


def health_check_turn_holds(request: PermitRequest) -> Iterator[Finding]:
    """Let the machine go only while no other one is leaving or may leave, and the control plane is at rest."""
    poll, removal = request.poll, request.removal
    (machine,) = removal.machines
    if reason := reason_to_keep(poll, request.pool, machine):
        yield Finding("held-worker", f"{machine.name} stays: {reason}")
    for permit in usable_permits(poll):
        if permit != removal.permit:
            yield Finding("order", f"the permit for {permit} may still be used")

    leaving = [other for other in poll.snapshot.machines if is_departing(other) and not holds_no_data(poll, other)]
    if leaving and removal.loss is not Loss.NOTHING:
        yield Finding("order", waiting_for(leaving))
    if request.pool.scope is Scope.WORKERS and removal.loss is not Loss.NOTHING:
        yield from unsettled_control_plane_holds(poll)


def behind_health_check_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold any other permit for a machine while one that a health check has marked may go."""
    if not request.removal.machines or request.removal.is_for_health_check:
        return
    permitted = [removal.machines[0] for _, removal in request.allowed_removals_ahead if removal.is_for_health_check]
    for _, machine in due_machines(request.poll.snapshot):
        has_permit = any(is_permit_for(permit, machine) for permit in usable_permits(request.poll))
        if has_permit and machine not in request.removal.machines:
            permitted.append(machine)
    if permitted:
        yield Finding("order", f"{permitted[0].name} has failed its MachineHealthCheck, and goes first")
