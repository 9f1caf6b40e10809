"""Reasons to withhold a permit. To add one, write a function and list it in the table below.

A hold sees two sets of machines. `removal.machines` are those that the controller is expected to remove, and decide
whose turn it is. `removal_candidates` adds those that it might pick instead. A hold that protects the data on a
machine's disks must consider all the candidates.
"""

from collections.abc import Iterator, Mapping

from guards.core.gate.conditions.last_copy_rules import last_copy_holds
from guards.core.gate.conditions.maintenance import maintenance_holds
from guards.core.gate.conditions.named_machine import named_machine_holds
from guards.core.gate.conditions.priority import skips_the_queue, skips_the_schedule
from guards.core.gate.conditions.repairs import repair_holds
from guards.core.gate.conditions.retries import retry_holds
from guards.core.gate.conditions.successors import successor_holds
from guards.core.gate.conditions.unfilled_replicas import unfilled_replica_holds
from guards.core.gate.conditions.windows import window_holds
from guards.core.gate.holds.authority import operator_stop_holds, out_of_scope_holds, unknown_health_holds
from guards.core.gate.holds.budget import (
    availability_loss_holds,
    budget_holds,
    one_machine_per_pool_holds,
    reboot_holds,
)
from guards.core.gate.holds.health_checks import behind_health_check_holds, health_check_turn_holds
from guards.core.gate.holds.order import rollout_order_holds, template_change_holds
from guards.core.gate.holds.quorum import quorum_holds
from guards.core.gate.holds.replacements import open_replacement_holds
from guards.core.gate.holds.request import Hold, PermitRequest
from guards.core.gate.machines.removals import Loss
from guards.core.gate.preconditions.blocking import precondition_holds
from guards.core.verdict import Finding
from guards.shared.runs import RunKind


def _repair_run_holds(request: PermitRequest) -> Iterator[Finding]:
    if request.poll.parameters.kind is not RunKind.REPAIR or request.removal.is_for_health_check:
        return
    yield from repair_holds(request.poll, request.pool, request.removal)
    earlier = [removal for _, removal in request.allowed_removals_ahead if removal.machines]
    if request.removal.machines and earlier:
        yield Finding("order", f"{earlier[0]} goes first")


def _named_machine(request: PermitRequest) -> Iterator[Finding]:
    if request.poll.parameters.kind is RunKind.REPLACE:
        yield from named_machine_holds(request.poll, request.removal)


def _under_maintenance(request: PermitRequest) -> Iterator[Finding]:
    return maintenance_holds(request.poll, request.pool, request.removal)


def _no_successor(request: PermitRequest) -> Iterator[Finding]:
    return successor_holds(request.poll, request.pool, request.removal)


def _may_be_filled_first(request: PermitRequest) -> Iterator[Finding]:
    return unfilled_replica_holds(request.poll, request.pool, request.removal)


def _no_usable_window(request: PermitRequest) -> Iterator[Finding]:
    if not skips_the_schedule(request.poll, request.removal):
        yield from window_holds(request.poll, request.pool)


def _retry(request: PermitRequest) -> Iterator[Finding]:
    return retry_holds(
        request.poll, request.pool, request.removal, [removal for _, removal in request.allowed_removals_ahead]
    )


def _possible_last_copy(request: PermitRequest) -> Iterator[Finding]:
    return last_copy_holds(request.poll, request.pool, request.removal)


def _failed_precondition(request: PermitRequest) -> Iterator[Finding]:
    return precondition_holds(request.poll, request.pool, request.removal)


FIRST: tuple[Hold, ...] = (
    _named_machine,
    out_of_scope_holds,
    operator_stop_holds,
    unknown_health_holds,
    _under_maintenance,
    behind_health_check_holds,
    _repair_run_holds,
    reboot_holds,
    quorum_holds,
    availability_loss_holds,
)
"""The holds that apply to every removal."""

_IN_TURN: tuple[Hold, ...] = (
    rollout_order_holds,
    template_change_holds,
    _no_successor,
    one_machine_per_pool_holds,
    budget_holds,
    open_replacement_holds,
    _no_usable_window,
    _retry,
)
BY_LOSS: Mapping[Loss, tuple[Hold, ...]] = {
    # No data and no capacity is at stake.
    Loss.NOTHING: (_no_successor, _may_be_filled_first),
    # Its capacity is gone already, but its disks may hold the last copy.
    Loss.BROKEN: (
        rollout_order_holds,
        template_change_holds,
        _no_successor,
        open_replacement_holds,
        _no_usable_window,
        _retry,
    ),
    # It may still serve, so it only has an earlier place in the queue.
    Loss.DEGRADED: _IN_TURN,
    # The pool keeps its replicas, so only the data matters.
    Loss.SURPLUS: (_no_successor, open_replacement_holds, _no_usable_window, _retry),
    Loss.HEALTHY: _IN_TURN,
}
"""The further holds that apply to a removal, by the state of the machine that it takes."""
_FOR_A_WORKER_THAT_IS_UP: tuple[Hold, ...] = (
    health_check_turn_holds,
    _no_successor,
    one_machine_per_pool_holds,
    budget_holds,
    open_replacement_holds,
    _no_usable_window,
)
FOR_A_HEALTH_CHECK: Mapping[Loss, tuple[Hold, ...]] = {
    Loss.NOTHING: (health_check_turn_holds, _no_successor),
    Loss.BROKEN: (health_check_turn_holds, _no_successor, open_replacement_holds),
    Loss.DEGRADED: _FOR_A_WORKER_THAT_IS_UP,
    Loss.HEALTHY: _FOR_A_WORKER_THAT_IS_UP,
}
"""What applies in place of `BY_LOSS` to a MachineHealthCheck's deletion, in every kind of run."""
_BUDGET: tuple[Hold, ...] = (one_machine_per_pool_holds, budget_holds)

LAST: tuple[Hold, ...] = (_possible_last_copy, _failed_precondition)
"""Further holds for every removal. They can end the run, so they come last: an open replacement finishes first."""


def find_holds(request: PermitRequest) -> Iterator[Finding]:
    """Yield the reasons to withhold the permit, the most important first."""
    loss = request.removal.loss
    if request.removal.is_for_health_check:
        for hold in (*FIRST, *FOR_A_HEALTH_CHECK[loss], *LAST):
            yield from hold(request)
        return

    if loss is Loss.BROKEN and not skips_the_queue(request.poll, request.removal):
        loss = Loss.DEGRADED  # beside another replacement, a broken machine waits for its turn
    replaced = set(_replaced_holds(request))
    for hold in (*FIRST, *BY_LOSS[loss], *LAST):
        if hold not in replaced:
            yield from hold(request)


def _replaced_holds(request: PermitRequest) -> Iterator[Hold]:
    """Yield the holds whose place `_repair_run_holds` or `_named_machine` takes in this kind of run."""
    kind, removal = request.poll.parameters.kind, request.removal
    if kind.rolls_out:
        return
    yield _possible_last_copy
    if kind is RunKind.REPAIR:
        yield from (rollout_order_holds, *_BUDGET)
    elif removal.takes_only_unavailable and request.poll.is_repairing:
        yield from _BUDGET  # machines that are down already must not wait for each other
    if removal.permit.go_ahead_of:
        yield _no_successor
