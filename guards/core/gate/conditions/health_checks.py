"""Choose the one machine whose deletion by a MachineHealthCheck a run may permit now.

Its removal goes to the front of the queue in every run but one with `--replace`, whatever the run's scope is and
although its pool is stopped. The successor gets the spec that the machine had, so this rolls out nothing.
`holds.health_checks` says what it waits for.

A machine that only a person may give up is not in the queue, and neither is one that is up while anything else goes on.
It would hold the removals behind it.
"""

from guards.core.gate.conditions.windows import is_outside_windows
from guards.core.gate.machines.accounting import is_permit_for, usable_permits
from guards.core.gate.machines.health import due_machines, unstable_machines
from guards.core.gate.machines.health_checks import needs_permit, reason_to_keep
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.gate.replacements.records import other_replacements
from guards.core.model import Machine, Pool
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll
from guards.shared.runs import RunKind


def health_check_removal(poll: Poll, pool: Pool) -> Removal | None:
    """Return the removal of the chosen machine if that is in this pool."""
    chosen = poll.memoize(_choose)
    return chosen[1] if chosen and chosen[0] is pool else None


def _choose(poll: Poll) -> tuple[Pool, Removal] | None:
    """Prefer a machine that has its permit already, and then the one whose removal costs the least."""
    if poll.parameters.kind is RunKind.REPLACE:
        return None

    def rank(entry: tuple[Pool, Removal]) -> tuple[bool, Loss, str]:
        _, removal = entry
        has_permit = any(is_permit_for(permit, removal.machines[0]) for permit in usable_permits(poll))
        return not has_permit, removal.loss, removal.key

    entries = [(pool, build_health_check_removal(poll, machine)) for pool, machine in due_machines(poll.snapshot)]
    return min((entry for entry in entries if _may_queue(poll, *entry)), key=rank, default=None)


def build_health_check_removal(poll: Poll, machine: Machine) -> Removal:
    permit = Permit(MACHINE, machine.name, machine.uid)
    return Removal(permit, (machine,), classify_loss(poll, machine), is_for_health_check=True)


def _may_queue(poll: Poll, pool: Pool, removal: Removal) -> bool:
    (machine,) = removal.machines
    if not needs_permit(poll, pool, machine) or reason_to_keep(poll, pool, machine):
        return False
    if removal.loss <= Loss.BROKEN:
        return True
    if poll.parameters.kind is RunKind.REPAIR and is_outside_windows(poll, pool):
        return False  # a repair run that waited for days would keep every other run in the queue
    are_others_stable = all(other is machine for other in unstable_machines(poll))
    return are_others_stable and not other_replacements(poll, removal.machines)
