"""Warn about settings that make in-place updates unsafe.

Cluster API can report an update as done before the machine reboots. The next update may then start too early, or a
MachineHealthCheck may delete the rebooting machine.
"""

from collections.abc import Iterator

from guards.core.gate.machines.accounting import is_gate_open
from guards.core.model import Pool
from guards.core.poll import UPDATE_SETTLE_TIME, Poll
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.remedies import safe_remedy


def in_place_warnings(poll: Poll) -> Iterator[Finding]:
    """Yield warnings about unsafe in-place updates. Preflight reports the same ones."""
    for pool in poll.pools:
        if _updates_in_place(pool, poll):
            yield from _ungated_update_warnings(pool, poll)
            yield from _health_check_warnings(pool, poll)

    updating = [machine for machine in poll.snapshot.machines if machine.in_place_update_message]
    unowned = [machine for machine in updating if machine.orphan_reason]
    if poll.parameters.enforce and unowned:
        text = f"the update of {join_machine_names(unowned)} is not gated: no supported pool owns it"
        yield Finding("in-place", text)


def _updates_in_place(pool: Pool, poll: Poll) -> bool:
    """Return whether the pool updates its machines in place.

    For a MachineDeployment, its MachineSets show this before any update starts. For a control plane, it is known only
    once the first update starts.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return pool.scope in poll.run_state.in_place_update_scopes
    if any(machine_set.updates_in_place for machine_set in pool.machine_sets):
        return True
    return any(machine.in_place_update_message for machine in poll.snapshot.machines_in_pool(pool))


def _ungated_update_warnings(pool: Pool, poll: Poll) -> Iterator[Finding]:
    """Warn if neither the gate nor `minReadySeconds` separates one in-place update from the next."""
    is_gated = poll.parameters.enforce and not is_gate_open(poll.snapshot, pool)
    if is_gated or pool.min_ready_duration >= UPDATE_SETTLE_TIME:
        return

    advice = "use enforce mode without an override (docs/providers.md)"
    if pool.scope is Scope.WORKERS:
        advice = f"set minReadySeconds to {UPDATE_SETTLE_TIME.seconds} or {advice}"
    yield Finding(
        "in-place",
        "is updated in place without permits, so the next update can start before the last machine has rebooted",
        subject=pool.reference,
        remedies=(safe_remedy(advice),),
    )


def _health_check_warnings(pool: Pool, poll: Poll) -> Iterator[Finding]:
    """Yield the MachineHealthChecks that could remediate a Machine in the middle of its in-place update."""
    limit = poll.parameters.stuck_after
    machine_names = {machine.name for machine in poll.snapshot.machines_in_pool(pool)}
    for check in poll.snapshot.machine_health_checks:
        timeout = check.unhealthy_timeout
        if timeout is not None and timeout < limit and machine_names.intersection(check.machine_names):
            text = (
                f"MachineHealthCheck {check.name} can delete a machine of {pool} that reboots for longer than "
                f"{format_duration(timeout)} during its in-place update"
            )
            advice = (
                "raise that timeout in git, also in any unhealthyExpressions, "
                f"for example to stuckAfter ({format_duration(limit)})"
            )
            yield Finding("health-check", text, remedies=(safe_remedy(advice),))
