"""Warn of what `gate open` risks: the budget, etcd's quorum, and every other rule that it bypasses.

An override lets a machine go even if a run would hold it, for example while another machine is down. This module
evaluates the same rules as a run, and words each objection as a warning.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.gate.conditions.data_safety import find_blocking_replacements
from guards.core.gate.machines.accounting import (
    count_stable_machines,
    count_worst_case_down,
    is_gate_open,
    outstanding_permits,
    usable_permits,
)
from guards.core.gate.machines.quorum import quorum_size
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.plan import all_holds, plan
from guards.core.model import Pool
from guards.core.permits import Permit
from guards.core.poll import Poll
from guards.core.rollout.tracking.lost_quorum import find_lost_quorum
from guards.core.verdict import Finding, Wait
from guards.exits import Exit
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.messages import sentences
from guards.shared.messages.text import printable
from guards.shared.values import Ready
from workflows.live.known_waits import predict_waits
from workflows.live.last_failure import last_failure
from workflows.live.next_run import predict_refusals
from workflows.live.situation import Situation

_GATE_STATE_RULES = ("gate", "override")  # they only say that the gate is down or open, which is no risk of the removal
_MAX_REASON_CHARS = 1_000


def budget_warnings(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> Iterator[str]:
    """Warn if the override can exceed the budget. Without `targets`, the whole pool is opened."""
    unavailable_count = _count_unavailable_after_override(poll, pool, targets)
    budget = poll.parameters.max_concurrent_unavailable
    if unavailable_count > budget:
        cause = f"{unavailable_count} machines may be unavailable at once and the budget is {budget}"
        yield f"{cause}; a run fails on that [budget]"


def _count_unavailable_after_override(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> int:
    scopes = SCOPES if poll.parameters.budget_scope is BudgetScope.CLUSTER else (pool.scope,)
    open_pools = []
    for pool_plan in plan(poll):
        is_being_opened = pool_plan.pool is pool and not targets
        if is_being_opened or is_gate_open(poll.snapshot, pool_plan.pool):
            open_pools.append(pool_plan.pool)

    unavailable_count = 0
    for peer in poll.pools:
        if peer.scope in scopes:
            down_count = count_worst_case_down(poll, peer, targets)
            if peer in open_pools:
                down_count = max(down_count, 1)  # an open pool can take a machine at any time
            unavailable_count += down_count
    return unavailable_count


def quorum_risks(poll: Poll, pool: Pool, targets: tuple[Permit, ...]) -> Iterator[str]:
    """Yield each reason why removing `targets` could cost etcd its quorum."""
    if pool.scope is not Scope.CONTROL_PLANE:
        return

    members = max(pool.replicas, len(poll.snapshot.machines_in_pool(pool)))
    permits_afterwards = (*usable_permits(poll), *targets)
    available = count_stable_machines(poll, pool, permits_afterwards)
    needed = quorum_size(members)
    if available < needed:
        yield f"only {available} of {members} control-plane machines would stay available, and etcd needs {needed}"
    if not pool.etcd_healthy:
        yield "the provider does not report etcd as healthy"
    if poll.snapshot.cluster.remote_connection_status is not Ready.TRUE:
        yield "the workload cluster is unreachable, so machine health is unknown"


def overridden_rule_warnings(situation: Situation, pool: Pool, removals: Sequence[Removal]) -> Iterator[str]:
    """Yield every reason for which a run would not permit these removals now."""
    poll = situation.poll
    if loss := find_lost_quorum(poll):
        yield sentences.format_with_rule(loss.finding)

    findings: list[Finding] = []
    for removal in removals:
        findings += _blocking_findings(poll, pool, removal)
    if not situation.active_run:
        findings += predict_refusals(situation)

    reasons = [sentences.format_with_rule(finding) for finding in findings if finding.rule not in _GATE_STATE_RULES]
    failure = last_failure(situation)
    if failure and failure.exit != Exit.INTERRUPTED:
        reasons += [f"run {failure.run_name} failed: {sentences.format_with_rule(cause)}" for cause in failure.causes]

    for reason in dict.fromkeys(reasons):
        yield f"a run would not permit this: {printable(reason, _MAX_REASON_CHARS)}"


def _blocking_findings(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield the holds, open replacements and waits that keep a run from permitting this removal."""
    yield from all_holds(poll, pool, removal)
    if removal.loss is not Loss.NOTHING:
        for record in find_blocking_replacements(poll, pool, removal):
            yield Finding("replacement", f"{record} is open, and waits for {record.wait_message}")

    for wait in _stored_and_predicted_waits(poll, pool, removal):
        if wait.rule != "deadlock":  # a deadlock is stored as a wait, but only reports that the rollout is stuck
            yield replace(wait.finding, subject="")


def _stored_and_predicted_waits(poll: Poll, pool: Pool, removal: Removal) -> list[Wait]:
    waits = []
    for wait in poll.run_state.waiting.waits:
        if wait.pool == pool.reference and wait.delayed_machines_text == removal.key:
            waits.append(wait)
    is_permitted = any(permit.uid == removal.permit.uid for permit in outstanding_permits(poll.snapshot))
    if not is_permitted:
        known_rules = {wait.rule for wait in waits}  # what a run has stored is more exact than a prediction
        waits += [wait for wait in predict_waits(poll, pool, removal) if wait.rule not in known_rules]
    return waits
