"""Evaluate one poll of a supervising step. Pure: the same snapshot and run state give the same verdict."""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate.accounting import counted
from guards.core.gate.commands import cli
from guards.core.gate.findings import findings as gate_findings
from guards.core.gate.findings import ways_out
from guards.core.gate.plan import dead_end, plan
from guards.core.gate.records import open_replacements
from guards.core.gate.tracking import WATCH_EVERY
from guards.core.gate.transitions import next_deadline
from guards.core.gate.unused import may_still_retry
from guards.core.look import AFTER_UPDATE, Look
from guards.core.rollout.agenda import next_look
from guards.core.rollout.attention import next_reminder
from guards.core.rollout.brake import pause_commands
from guards.core.rollout.breach import SUSTAINED_BREACHES, breaches, workers_breaches
from guards.core.rollout.clocks import JUMPING_LIMIT, jumps_for_too_long
from guards.core.rollout.counts import budgets, handover_ends_in, other_budget
from guards.core.rollout.deletions import deletion_findings
from guards.core.rollout.done import ROLLED, done_since, unfinished
from guards.core.rollout.exemptions import left_to_delete
from guards.core.rollout.hooks import hook_failure
from guards.core.rollout.midrun import changed, refusal
from guards.core.rollout.pins import is_replacing
from guards.core.rollout.remarks import remarks
from guards.core.rollout.retries import RETRIES, lost
from guards.core.rollout.sight import OUTAGE_LIMIT, is_unreachable
from guards.core.rollout.stall import awaited, timeout
from guards.core.rollout.updates import update_findings
from guards.core.rollout.waiting import active_time, blocks_the_fleet, closing_waits, suspension, unclosed
from guards.core.verdict import Finding, Verdict
from guards.core.wording import few
from guards.durations import format_duration
from guards.exits import Exit
from guards.parameters import Scope

OFTEN = timedelta(minutes=1)
"""The longest poll interval with remediation enabled, which needs a continuous history of the machines."""

SUSTAINED = (*SUSTAINED_BREACHES, ROLLED)
"""All conditions for which a streak of polls is tracked. Polls are more frequent while one of them is pending."""


def decide(look: Look, scope: Scope) -> Verdict:
    """Return the verdict for one poll of the step that supervises `scope`: wait, succeed or fail."""
    return replace(_judge(look, scope), counts=tuple(counts.line() for counts in budgets(look)))


def _judge(look: Look, scope: Scope) -> Verdict:
    if over := list(breaches(look)):
        if not look.snapshot.whole and _may_be_scaling(look):
            return _look_at_everything("more machines than replicas: checking for a scale change")
        return _breach(over, look)
    if moved := list(changed(look)):
        return refusal(moved, look.snapshot)
    findings = (*workers_breaches(look), *remarks(look))
    if not look.memory.workers_violation and not look.snapshot.whole and any(workers_breaches(look)):
        return _look_at_everything("workers: checking a budget violation")
    if why := cannot_judge(look):
        return Verdict(Exit.TIMED_OUT, why, findings)
    if end := hook_failure(look, scope) or dead_end(look, scope):
        return Verdict(Exit.REFUSED, str(end)) if look.snapshot.whole else _look_at_everything(str(end), findings)
    if all(done_since(look, each) for each in look.up_to(scope)) and not unclosed(look, scope):
        return _done(look, scope, findings)
    if wait := suspension(look, scope):
        queue = "" if wait.until else "; a run that you submit meanwhile stays queued"
        suspended = Verdict(Exit.DONE, f"suspended: {wait.finding}{queue}", findings, suspension=wait)
        return suspended if look.snapshot.whole else _look_at_everything(f"{scope}: suspending", findings)
    if not look.memory.workflow.suspended and not counted(look) and (wait := blocks_the_fleet(look, scope)):
        # The run can no longer be suspended, and must not keep its place in the fleet's semaphore.
        text = f"{replace(wait, until=None).finding}; next: {cli(look, 'submit', '--acknowledge')}"
        return Verdict(Exit.TIMED_OUT, text, findings)
    still = unfinished(look.snapshot, look.up_to(scope))
    if late := _late(look, scope, still):
        return Verdict(Exit.TIMED_OUT, late, findings, commands=pause_commands(look.snapshot))
    waiting = f"{scope}: waiting for {'; '.join(still)}" if still else _stays(look, scope)
    return Verdict(None, waiting, findings, _look_within(look, scope))


def _may_be_scaling(look: Look) -> bool:
    """Return whether a change of replicas may explain the machine counts.

    Machines are listed at every poll, so they can show such a change before the cached pool does.
    """
    idle = (pool for pool in look.snapshot.pools if not is_replacing(look, pool))
    shrinking = any(m.deleting_since is not None for pool in idle for m in look.snapshot.machines_in(pool))
    both = filter(None, (*budgets(look), other_budget(look)))
    return shrinking or any(counts.living > counts.slots for counts in both)


def _breach(findings: list[Finding], look: Look) -> Verdict:
    snapshot, (*others, last) = look.snapshot, findings
    typed = () if snapshot.cluster.deleting else pause_commands(snapshot)  # a deleting cluster needs no pause
    if look.parameters.enforce and not typed:
        last = replace(last, text=f"{last.text}; no further permit is granted; next: {cli(look, 'explain')}")
    why = "; ".join(str(finding) for finding in (*others, last, *ways_out(look)))
    return Verdict(Exit.REFUSED, f"{why}.", commands=typed)


def cannot_judge(look: Look) -> str | None:
    """Return why the run must end because an outage or a jumping clock has lasted too long, or None if it continues."""
    cluster, since = look.snapshot.cluster, look.memory.outage_since
    if since is not None and look.now - since >= OUTAGE_LIMIT and is_unreachable(look.snapshot):
        upgrading = any(m.unread for m in look.snapshot.machines)
        what = "conditions of an older Cluster API" if upgrading else "no connection"
        what += "; the Cluster is paused" if cluster.paused else ""
        return (
            f"Cluster {cluster.name}: machine status has been unknown for {format_duration(OUTAGE_LIMIT)} ({what}): "
            f"the budget cannot be checked [G4]; check: kubectl -n {cluster.namespace} describe cluster {cluster.name}"
        )
    if jumps_for_too_long(look):
        return (
            f"Cluster {cluster.name}: the API server's clock has been jumping for {format_duration(JUMPING_LIMIT)}: "
            "object ages are unreliable [clock]; compare the API servers' clocks (chronyc tracking, talosctl time)"
        )
    return None


def _look_at_everything(why: str, findings: tuple[Finding, ...] = ()) -> Verdict:
    """Return a verdict that relists all kinds immediately, so that a stalled watch cannot decide the result."""
    return Verdict(None, why, findings, timedelta(0), relist=True)


def _done(look: Look, scope: Scope, findings: tuple[Finding, ...]) -> Verdict:
    """Return the final verdict for a finished scope, but only after relisting all kinds."""
    snapshot = look.snapshot
    if not snapshot.whole:
        return _look_at_everything(_stays(look, scope), findings)
    if violation := look.memory.workers_violation:
        check = f"kubectl -n {snapshot.cluster.namespace} get machines"
        text = f"{scope} is done, but the workers exceeded their budget meanwhile: {violation}; check: {check}."
        return Verdict(Exit.REFUSED, text, findings, commands=pause_commands(snapshot))
    count = sum(pool.replicas - pool.left_to_delete for pool in snapshot.pools_of(scope))
    left = "".join(f"; {each}" for each in left_to_delete(snapshot)) if scope is Scope.WORKERS else ""
    which = f"{count} machines" if left else f"all {count} machines"
    return Verdict(Exit.DONE, f"{scope}: {which} are up to date, available and stable{left}", findings)


def _stays(look: Look, scope: Scope) -> str:
    if closing := closing_waits(look, scope):
        return f"{scope}: done, waiting for {few(dict.fromkeys(each.rule for each in closing))}"
    if records := unclosed(look, scope):
        return f"{scope}: done, waiting for {few(map(str, records))}"
    if look.memory.updated.intersection(look.up_to(scope)):
        return f"{scope}: updated in place, must stay stable for {format_duration(AFTER_UPDATE)}"
    return f"{scope}: done, must stay stable for {format_duration(ROLLED.period)}"


def _late(look: Look, scope: Scope, still: list[str]) -> str | None:
    """Return the status message of a timeout; None while the step may keep waiting."""
    snapshot = look.snapshot
    if (deadline := look.parameters.deadline) and active_time(look) >= deadline:
        return (
            f"{scope}: the run has been active for {format_duration(deadline)}, which is argo.deadline; waiting for "
            f"{'; '.join(still) or 'stability'}; next: {cli(look, 'submit', '--acknowledge')}."
        )
    progress, limit = timeout(look, scope)
    if look.now - progress.at < limit or may_still_retry(look) or look.memory.waiting_since:
        return None
    still = [*map(str, _causes(look, awaited(look, scope))), *still, *map(str, gate_findings(look))]
    still += map(str, (*deletion_findings(look), *update_findings(look)))
    return (
        f"{scope}: no progress for {format_duration(limit)} (last: {progress.what} at {progress.at:%H:%M:%S} UTC), "
        f"waiting for {'; '.join(still) or 'stability'}; check: kubectl -n {snapshot.cluster.namespace} get machines."
    )


def _pauses(look: Look) -> list[Finding]:
    """Return a finding for the paused objects, including a control plane that a workers-only run waits for."""
    if Scope.WORKERS in look.scopes:
        look = replace(look, parameters=look.parameters.model_copy(update={"scope": Scope.ALL}))
    return [Finding("paused", f"the paused {few(look.paused)} to be resumed")] if look.paused else []


def _causes(look: Look, scopes: tuple[Scope, ...]) -> list[Finding | str]:
    """Return the reasons for a timeout that the state of the machines does not show."""
    losses = ((pool, lost(look, pool)) for scope in scopes for pool in look.snapshot.pools_of(scope))
    loops = [
        f"a stable replacement in {pool} ({count} in a row were lost)" for pool, count in losses if count > RETRIES
    ]
    return [*_pauses(look), *loops]


def _look_within(look: Look, scope: Scope) -> timedelta:
    """Return the time until the next poll: `pollInterval`, or less if a rule has an earlier deadline."""
    candidates = [look.parameters.poll_interval, next_look(look), max(next_reminder(look), timedelta(seconds=1))]
    if look.parameters.max_remediations:
        candidates.append(OFTEN)
    if look.memory.never_ready:
        candidates.append(WATCH_EVERY)
    if plan(look) or open_replacements(look):
        candidates.append(next_deadline(look))
    ends = (each.until - look.snapshot.server_time for each in look.memory.waits if each.until)
    candidates += [max(left, timedelta(seconds=1)) for left in ends]
    candidates += [each.period / each.looks for each in SUSTAINED if each.is_awaited(look, scope)]
    for counts in filter(None, (*budgets(look), other_budget(look))):
        left = handover_ends_in(counts, look)
        if left is not None:
            candidates.append(max(left, timedelta(seconds=1)))
    return min(candidates)
