"""Summarize what the gate is doing: which machine goes next, or what that machine is waiting for."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.checks import is_routine_wait
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.workloads import find_broken_workloads
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.plan import plan
from guards.core.gate.pool_plan import PoolGatePlan
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.shared import sentences

_MAX_OUTLINE_ENTRIES = 3


def summarize_gate(poll: Poll, limit: int = sentences.UNLIMITED) -> str:
    """Return a one-line summary of the gate's state, in at most `limit` bytes."""
    return sentences.format_findings(outline_gate(poll), limit)


def outline_gate(poll: Poll) -> list[Finding]:
    """Return the gate's state for the next few pools to roll out, or else the first few open replacements."""
    pending = [pool_status(pool_plan) for pool_plan in plan(poll)[:_MAX_OUTLINE_ENTRIES]]
    pending += other_wait_findings(poll)
    if pending:
        return pending
    if in_progress := list(replacement_findings(poll)):
        return in_progress[:_MAX_OUTLINE_ENTRIES]
    return [Finding(rule="", text="no removal is pending")]


def pool_status(pool_plan: PoolGatePlan) -> Finding:
    """Describe the gate's plan for one pool, such as "w-1 goes next" or "w-1 is held: the control plane goes first"."""
    pool, blocker = pool_plan.pool, pool_plan.blocking_finding
    if pool_plan.allowed_removals or blocker is None:
        names = join_truncated(map(str, pool_plan.allowed_removals))
        return Finding("next", f"{names} goes next", subject=pool.reference)

    removal = pool_plan.removals[0]
    is_plural = len(removal.machines) > 1
    is_gate_ineffective = blocker.rule == "gate"
    is_overridden = blocker.rule == "override"
    if is_gate_ineffective and not pool.ungated_reason:
        # Without a RolloutPermit the policy rejects every removal, but the policy may be missing too.
        verb = "get no permit" if is_plural else "gets no permit"
    elif is_gate_ineffective or is_overridden:  # the run cannot prevent the removal
        verb = "go next" if is_plural else "goes next"
    else:
        verb = "are held" if is_plural else "is held"
    return replace(blocker, text=f"{removal} {verb}: {blocker.text}", subject=pool.reference)


def other_wait_findings(poll: Poll) -> list[Finding]:
    """Return the run's waits, such as a soak time or an approval, that no other finding shows."""
    waits = []
    for pool_plan in plan(poll):
        for wait in pool_plan.waits[1:]:  # the pool's status shows the first
            if wait.rule == "approval":  # it has not been requested yet, so it cannot be given
                waits.append(replace(wait, remedies=()))
            else:
                waits.append(wait)
    for wait in poll.run_state.waits:
        # Waits before a removal are covered above, and `report_gate_state` reports a deadlock itself.
        if not wait.delayed_machines_text and wait.rule != "deadlock":
            waits.append(wait)
    return [*(wait.finding for wait in waits), *hidden_workload_findings(poll)]


def hidden_workload_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the broken workloads that no wait names. A removal that another failure holds has no waits."""
    waits = [wait for pool_plan in plan(poll) for wait in pool_plan.waits]
    waits += [wait for wait in poll.run_state.waits if not wait.delayed_machines_text]
    for broken in find_broken_workloads(poll).values():
        # A routine wait means that a new result is about to arrive.
        if not any(
            wait.rule == broken.rule and (wait.reason == broken.reason or is_routine_wait(wait)) for wait in waits
        ):
            text = f"at the last comparison, {broken.text}"
            yield Finding(broken.rule, text, broken.pool, remedies=broken.remedies, key=broken.key)


def replacement_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a status finding for each replacement in progress, stating what it is waiting for."""
    for record in open_replacements(poll):
        if record.removal_started_at:
            subject = str(find_record_pool(poll, record) or record.pool_key)
            yield Finding("replacement", f"{record} is open, and waits for {record.wait_message}", subject=subject)
