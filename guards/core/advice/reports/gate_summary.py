"""Report what the gate is doing: which machine goes next, or what that machine is waiting for.

`report_gate_state` gives the full state for the log and `status`: each pool's next removal, then anything unusual.
`summarize_gate` gives one line.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.diagnoses.back_off import short_window_findings
from guards.core.advice.diagnoses.leftover_members import leftover_member_findings
from guards.core.advice.diagnoses.unused_permits import unused_permit_findings
from guards.core.advice.remedies.manual_repairs import manual_repair_findings
from guards.core.gate.conditions.whole_cluster import describe_owed, is_whole_cluster_wait
from guards.core.gate.conditions.workloads import find_broken_workloads
from guards.core.gate.machines.accounting import gate_of, usable_permits
from guards.core.gate.machines.attribution import find_unpermitted_removals, find_unpermitted_updates
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.replacements.checks import is_routine_wait
from guards.core.gate.replacements.cluster_baseline import rollout_baseline
from guards.core.gate.replacements.records import open_replacements
from guards.core.permits import MACHINE, MACHINE_SET, Override
from guards.core.poll import Poll
from guards.core.verdict import Finding, Wait, with_status
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.core.workloads import WorkloadBaseline
from guards.shared.messages import sentences
from guards.shared.messages.text import printable
from guards.shared.node_test import NodeTest

_MAX_OVERRIDE_NOTE_LENGTH = 200  # an override's author and reason are free text
_MAX_OUTLINE_ENTRIES = 3


def report_gate_state(poll: Poll) -> Iterator[Finding]:
    """Yield all gate findings for the log and the status screen. Yield nothing in watch mode."""
    if not poll.parameters.enforce:
        return
    for wait in poll.run_state.waiting.waits:
        if wait.rule == "deadlock":
            yield Finding(wait.rule, wait.reason, remedies=wait.remedies)
    yield from leftover_member_findings(poll)
    for pool_plan in plan(poll):
        yield pool_status(pool_plan)
    yield from _other_wait_findings(poll)
    yield from _replacement_findings(poll)
    yield from _uncompared_workload_findings(poll)

    yield from unused_permit_findings(poll)
    for pool_plan in plan(poll):
        yield from short_window_findings(poll, pool_plan.pool)
    yield from _override_findings(poll)
    yield from manual_repair_findings(poll)
    yield from _unpermitted_findings(poll)


def summarize_gate(poll: Poll, limit: int = sentences.UNLIMITED) -> str:
    """Return a one-line summary of the gate's state, in at most `limit` bytes."""
    return sentences.format_findings(outline_gate(poll), limit)


def outline_gate(poll: Poll) -> list[Finding]:
    """Return the gate's state for the next few pools to roll out, or else the first few open replacements."""
    pending = [pool_status(pool_plan) for pool_plan in plan(poll)[:_MAX_OUTLINE_ENTRIES]]
    pending += _other_wait_findings(poll)
    if pending:
        return pending
    if in_progress := list(_replacement_findings(poll)):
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
    if blocker.rule == "gate" and not pool.ungated_reason:
        # Without a RolloutPermit the policy rejects every removal, but the policy may be missing too.
        verb = "get no permit" if is_plural else "gets no permit"
    elif blocker.rule in ("gate", "override"):  # the run cannot prevent the removal
        verb = "go next" if is_plural else "goes next"
    else:
        verb = "are held" if is_plural else "is held"
    return with_status(replace(blocker, subject=pool.reference), f"{removal} {verb}")


def _other_wait_findings(poll: Poll) -> list[Finding]:
    """Return the run's waits, such as a soak time or an approval, that no other finding shows."""
    waits = []
    for pool_plan in plan(poll):
        for wait in pool_plan.waits[1:]:  # the pool's status shows the first
            if wait.rule == "approval":  # it has not been requested yet, so it cannot be given
                waits.append(replace(wait, remedies=()))
            else:
                waits.append(wait)
    for wait in poll.run_state.waiting.waits:
        # Waits before a removal are covered above, and `report_gate_state` reports a deadlock itself.
        if not wait.delayed_machines_text and wait.rule != "deadlock":
            waits.append(wait)
    return [*(wait.finding for wait in waits), *hidden_workload_findings(poll)]


def hidden_workload_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the broken workloads that no wait names. A removal that another failure holds has no waits."""
    waits: list[Wait] = []
    for pool_plan in plan(poll):
        waits += pool_plan.waits
    waits += [wait for wait in poll.run_state.waiting.waits if not wait.delayed_machines_text]
    for broken in find_broken_workloads(poll).values():
        # A routine wait means that a new result is about to arrive.
        if not any(
            wait.rule == broken.rule and (wait.reason == broken.reason or is_routine_wait(wait)) for wait in waits
        ):
            text = f"at the last comparison, {broken.text}"
            yield Finding(broken.rule, text, broken.pool, remedies=broken.remedies, key=broken.key)

    baseline = rollout_baseline(poll)
    is_named = any(is_whole_cluster_wait(wait) or (wait.rule == "baseline" and is_routine_wait(wait)) for wait in waits)
    if baseline and baseline.owed_names and not is_named:
        yield Finding("workload", describe_owed(baseline))


def _replacement_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a status finding for each replacement in progress, stating what it is waiting for."""
    for record in open_replacements(poll):
        if record.removal_started_at:
            subject = str(find_record_pool(poll, record) or record.pool_key)
            yield Finding("replacement", f"{record} is open, and waits for {record.wait_message}", subject=subject)


def _uncompared_workload_findings(poll: Poll) -> Iterator[Finding]:
    """Yield what `preconditions.workloads` does not cover in the replacements in progress."""
    if not poll.parameters.compares_workloads:
        return
    for record in open_replacements(poll):
        if record.removal_started_at is None or record.is_scale_down:
            continue
        baseline = record.workload_baseline
        if baseline is None:
            yield Finding("baseline", f"{record.name} has no baseline, so its workloads are not compared")
        elif not baseline.was_read:
            compared = ["the control plane's pods"] if baseline.workloads else []
            compared += ["the node tests"] if baseline.passed_tests else []
            yield Finding("baseline", f"{record.name} has no baseline, so only {' and '.join(compared)} are compared")
        elif baseline.omitted_count:
            yield Finding("baseline", f"{baseline.omitted_count} further workloads of {record.name} are not compared")
        if baseline and poll.parameters.tests_nodes:
            yield from _unowed_test_findings(baseline)


def _unowed_test_findings(baseline: WorkloadBaseline) -> Iterator[Finding]:
    """Yield the node tests that the successor need not pass. A baseline without taints is unread, or predates them."""
    unowed = [test for test in NodeTest if test not in baseline.passed_tests]
    if baseline.taints is None or not unowed:
        return
    if NodeTest.KUBELET in unowed:
        text = f"the node test is absent from {baseline.node_name}, or its kubelet serves no log"
    else:
        text = f"{baseline.node_name} did not pass these node tests, so its successor need not: {', '.join(unowed)}"
    yield Finding("baseline", text, remedies=(commands.CHECK_INSTALLATION,))


def _override_findings(poll: Poll) -> Iterator[Finding]:
    """Yield who has opened the gate, and how to close it."""
    for override in gate_of(poll.snapshot).overrides:
        # An override for a single removal is not worth reporting once it can no longer be used.
        if override.kind not in (MACHINE, MACHINE_SET) or override.as_permit in usable_permits(poll):
            yield override_finding(poll, override)


def override_finding(poll: Poll, override: Override) -> Finding:
    author_and_reason = printable(f"{override.created_by}: {override.reason}", _MAX_OVERRIDE_NOTE_LENGTH)
    text = f"opened{override.expiry_suffix} by {author_and_reason}"
    close = commands.close_gate_remedy(commands.cli(poll, "gate close"))
    return Finding("override", text, subject=f"{override.kind} {override.name}", remedies=(close,))


def _unpermitted_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the removals and in-place updates that the gate has not permitted."""
    for machine in find_unpermitted_removals(poll.snapshot):
        causes = "expected after a manual delete or a remediation; otherwise the gate was bypassed"
        yield Finding("unpermitted", f"is being removed without a permit: {causes}", f"Machine {machine.name}")
    for machine in find_unpermitted_updates(poll.snapshot):
        text = "is being updated in place without a permit"
        yield Finding("unpermitted", text, subject=f"Machine {machine.name}", remedies=(commands.CHECK_INSTALLATION,))
