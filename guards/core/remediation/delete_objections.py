"""The rules that forbid deleting a stuck machine if it would get no successor, or if its wipe could lose data.

They reuse the checks that precede a planned replacement, and report the findings under remediation's own rule IDs.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.data_loss import find_wipe_blockers
from guards.core.gate.conditions.last_copy_rules import describe_last_copy
from guards.core.gate.conditions.precondition_findings import outcome_to_finding
from guards.core.gate.conditions.records import other_replacements
from guards.core.gate.conditions.removal_checks import check_waits_for_machines
from guards.core.gate.conditions.removal_preconditions import find_successor_obstacles
from guards.core.gate.conditions.successors import find_creation_blockers
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.lease_state import Action
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.remediation.case import RemediationCase
from guards.core.verdict import Finding
from guards.parameters import Scope


def check_gate_conditions(case: RemediationCase) -> Iterator[Finding]:
    """In enforce mode, require for a delete what a run requires before it grants a permit for a broken machine."""
    poll = case.poll
    machine = case.machine
    if case.step.action is not Action.DELETE or not poll.parameters.enforce:
        return

    pool = next((pool for pool in poll.snapshot.pools_in_scope(machine.scope) if pool.name == machine.pool), None)
    if pool is None:
        return  # rule R-foreign already forbids the action
    yield from _check_successor(poll, pool, machine)
    yield from _check_data_loss(poll, pool, machine)


def _check_successor(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Finding]:
    """Forbid a delete if Cluster API would not create a successor, or the successor could not start."""
    reasons: list[Finding] = []
    if pool.scope is Scope.WORKERS:
        reasons += find_creation_blockers(poll, pool)
    if not reasons:  # the preconditions matter only for a successor that Cluster API creates
        reasons += find_successor_obstacles(poll, pool, machine.name)
    for reason in reasons:
        yield replace(reason, rule="R-successor", subject="")


def _check_data_loss(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Finding]:
    """Forbid a delete unless the machine's data is known to survive the wipe."""
    if machine in recorded_last_copies(poll):
        yield Finding("R-data", describe_last_copy(machine))

    loss = classify_loss(poll, machine)
    if loss is Loss.NOTHING:
        return  # a new machine that was never Ready holds no data

    for outcome in find_wipe_blockers(poll, pool, [machine]):
        yield replace(outcome_to_finding(outcome), rule="R-data", subject="")

    broken = loss is Loss.BROKEN
    for record in other_replacements(poll, [machine], broken=broken):
        yield Finding("R-data", f"{record} is open, and waits for {record.wait_message}")
    for wait in check_waits_for_machines(poll, pool, [machine], broken=broken):
        yield Finding("R-data", wait.text)
