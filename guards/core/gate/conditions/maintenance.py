"""Leave a host alone while an operator works on it.

The operator marks its Machine with Cluster API's `skip-remediation` or `paused` annotation. The run then withholds
every permit that could remove the machine, or that relies on it staying up. A marked machine that is down still counts
against the budget.

Suppose that w-1 is next, and w-2 of the same MachineSet is marked. If the operator switches w-2 off, the MachineSet may
use the permit for w-2 instead. So w-1 is held, unless the `delete-machine` annotation makes it go first.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.removals import Loss, Removal, is_named_retry, removal_candidates
from guards.core.gate.machines.roster import is_departing
from guards.core.model import Machine, Pool
from guards.core.permits import MACHINE_SET
from guards.core.poll import Poll, is_available
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, names_with_verb
from guards.parameters import BudgetScope, Scope

_MAX_REMEDIES = 3
"""How many machines of one finding get a command, which keeps a message within Argo's limit."""


def maintenance_holds(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Withhold a permit that could take a marked machine, whatever the state of that machine and the kind of run."""
    if blockers := find_maintenance_blockers(poll, pool, removal):
        finding = maintenance_finding(poll, blockers)
        if _can_reorder(poll, pool, removal, blockers):
            yield _with_reorder_remedy(poll, finding, removal, blockers)
        else:
            yield finding

    for machine in removal_candidates(poll, pool, removal):
        # Just after a pause, the conditions can still show an outage although the host is back.
        is_just_unpaused = machine.has_paused_condition and not machine.paused
        if is_just_unpaused and not is_available(machine):
            yield Finding("paused", f"Cluster API has not updated the status of {machine.name} since it was paused")


def find_maintenance_blockers(poll: Poll, pool: Pool, removal: Removal) -> list[Machine]:
    """Return the marked machines that forbid this removal."""
    if not removal.machines:
        return []

    marked = machines_in_maintenance(poll.snapshot.machines)
    return [machine for machine in marked if _blocks_removal(poll, pool, removal, machine)]


def machines_in_maintenance(machines: Iterable[Machine]) -> list[Machine]:
    """Return the machines under maintenance. A mark cannot stop a removal that has begun."""
    return [machine for machine in machines if machine.maintenance_annotations and not is_departing(machine)]


def maintenance_finding(poll: Poll, machines: Sequence[Machine]) -> Finding:
    """Return the finding that names these marked machines, with the commands that end their maintenance."""
    remedies = tuple(commands.end_maintenance_remedy(poll, machine) for machine in machines[:_MAX_REMEDIES])
    return Finding("maintenance", f"{names_with_verb(machines)} marked for maintenance", remedies=remedies)


def _blocks_removal(poll: Poll, pool: Pool, removal: Removal, marked: Machine) -> bool:
    """Return whether the removal could take the marked machine, or needs it to stay up."""
    # A marked control-plane machine may be switched off at any moment, so etcd cannot spare another member that votes.
    # `Loss` ranks removals by impact: above BROKEN, the machine to remove may still be running, and so may vote.
    costs_a_vote = pool.scope is Scope.CONTROL_PLANE and removal.loss > Loss.BROKEN
    if costs_a_vote and marked.scope is Scope.CONTROL_PLANE:
        return True
    # A retry, which replaces a faulty new machine that the operator has named, ignores failing checks.
    # Nothing would then show that a marked host's copies of the data are offline.
    if is_named_retry(poll, pool, removal):
        return True
    return _could_remove(removal, marked) or _relies_on_paused_machine(poll, pool, marked)


def _could_remove(removal: Removal, marked: Machine) -> bool:
    """Return whether the removal's permit could be used to remove this machine.

    A worker's permit names only the MachineSet, which may prefer a marked machine as soon as its host is off.
    """
    if marked in removal.machines:
        return True
    if removal.permit.kind != MACHINE_SET or marked.machine_set_uid != removal.permit.uid:
        return False
    # The `delete-machine` annotation takes precedence over health.
    if marked.has_delete_annotation:
        return True
    return not all(expected.has_delete_annotation for expected in removal.machines)


def _relies_on_paused_machine(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the machine is paused, and a removal in `pool` is safe only if that machine is up.

    A paused Machine stays Ready when its host is off, so its status proves nothing. Every removal relies on the control
    plane. It relies on a worker only if the two share an unavailability budget.
    """
    if not machine.paused:
        return False
    if machine.scope is Scope.CONTROL_PLANE:
        return True
    if any(skipped.name == machine.pool and skipped.is_paused for skipped in poll.skipped_pools):
        return False  # its whole pool is paused, so that the others can roll
    return pool.scope is Scope.WORKERS or poll.parameters.budget_scope is BudgetScope.CLUSTER


def _can_reorder(poll: Poll, pool: Pool, removal: Removal, blockers: Sequence[Machine]) -> bool:
    """Return whether the only danger is that the MachineSet picks a marked machine, which the operator can prevent."""
    if any(machine.paused or machine in removal.machines for machine in blockers):
        return False
    return pool.scope is Scope.WORKERS and not is_named_retry(poll, pool, removal)


def _with_reorder_remedy(poll: Poll, finding: Finding, removal: Removal, blockers: Sequence[Machine]) -> Finding:
    """Add the remedy that makes the controller pick the expected machines instead of the marked `blockers`."""
    unannotated = [machine for machine in removal.machines if not machine.has_delete_annotation]
    annotate_commands = [commands.mark_for_deletion(poll, machine.name) for machine in unannotated]
    annotate_commands += [
        commands.unmark_for_deletion(poll, blocker.name) for blocker in blockers if blocker.has_delete_annotation
    ]
    text = f"{finding.text}, and the controller could remove {join_machine_names(blockers)} instead"
    reorder = marking_remedy(poll, removal.machines, f"make {removal} go first", annotate_commands)
    return replace(finding, text=text, remedies=(*finding.remedies, reorder))
