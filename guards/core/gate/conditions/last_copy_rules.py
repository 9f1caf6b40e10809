"""Delay or refuse the removal of a machine that may hold the last copy of some data.

Suppose that w-1 goes down while w-2 is being wiped. Data that was replicated on just those two now exists only on w-1.
While w-1 is down, `last_copy_holds` keeps an ordinary run from removing it, unless the operator *retries* its
replacement by naming it. If w-1 comes back, `recovery_waits` keeps it until it has been Ready for `RECOVERY_PERIOD`.

The first argument of a `Finding` is its rule. With `repair-after`, the run waits. With `repair`, an operator must act.
"""

from collections.abc import Iterator

from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import is_broken, ready_condition_age
from guards.core.gate.machines.last_copies import (
    RECOVERY_PERIOD,
    describe_last_copy,
    has_recovered,
    last_copy_names,
    remaining_recovery_time,
)
from guards.core.gate.machines.removals import Removal, is_named_retry, removal_candidates
from guards.core.model import Pool
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding, Wait
from guards.core.wording import commands
from guards.shared.durations import format_duration


def last_copy_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Keep an ordinary run from removing a machine that is down and may hold a last copy, unless it is retried.

    The run ends once the machine has been down for `repairAfter`.
    """
    protected_names = last_copy_names(poll)
    if not protected_names or is_named_retry(poll, pool, removal):
        return

    for machine in removal_candidates(poll, pool, removal):
        if machine.name not in protected_names or is_available(machine):
            continue
        remedies = commands.repair_remedy(poll, machine), commands.explain_remedy(poll)
        if is_broken(machine, poll) or ready_condition_age(machine, poll) >= poll.parameters.repair_after:
            yield Finding("repair", describe_last_copy(machine), remedies=remedies)
        else:
            text = f"{describe_last_copy(machine)}, and it may still come back"
            yield Finding("repair-after", text, remedies=remedies)


def recovery_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Delay the removal of a machine that may hold a last copy and has only just become available again."""
    for machine in recorded_last_copies(poll):
        is_recovering = is_available(machine) and not has_recovered(poll, machine)
        if is_recovering and machine in removal_candidates(poll, pool, removal):
            time_left = remaining_recovery_time(poll, machine)
            reason = f"{machine.name} is back, and must stay Ready for {format_duration(RECOVERY_PERIOD)}"
            until = poll.snapshot.server_time + time_left if time_left else None
            yield Wait("recovery", reason, detail="it may hold the last copy of some data", until=until)
