"""Find what keeps one machine from being removed, such as a failing health check or a missing approval."""

from guards.core.gate.machines.accounting import machines_pending_removal
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.verdict import Wait


def find_obstacles(poll: Poll, machine_name: str) -> list[Wait]:
    """Return what keeps the machine from its permit. A hold is returned as a `Wait` too."""
    for turn in plan(poll):
        for removal in turn.removals:
            if removal in turn.allowed_removals:
                continue
            if not any(machine.name == machine_name for machine in removal.machines):
                continue

            if waits := [wait for wait in turn.waits if wait.delayed_machines_text == removal.key]:
                return waits
            if turn.blocking_finding and turn.blocking_finding.rule:
                return [Wait(turn.blocking_finding.rule, turn.blocking_finding.text)]
            return []
    return []


def is_removable_now(poll: Poll, machine: str) -> bool:
    """Return whether a controller can remove the machine now, with or without a permit."""
    for pool in poll.snapshot.pools:
        if any(removable.name == machine for removable in machines_pending_removal(poll, pool)):
            return True
    return False
