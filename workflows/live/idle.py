"""The notices about a rollout that nothing moves: a deadlock, a failed run, a refusal, or no run at all."""

from collections.abc import Iterable, Iterator

from guards.core.explain.remedies import remedies
from guards.core.explain.retry_runs import NO_FAILING_CHECK, retry_runs
from guards.core.explain.skipping import as_stored, closing
from guards.core.freed import FreedHost
from guards.core.gate.commands import DOCTOR
from guards.core.gate.conditions.checks import checks_of, is_failing
from guards.core.gate.conditions.comparisons import owes_workloads
from guards.core.gate.conditions.hooks import successor_of
from guards.core.gate.conditions.records import only_a_run_closes
from guards.core.gate.plan import plan
from guards.core.hosts.tracking import is_any_host_awaited, reads_servers
from guards.core.poll import Poll, is_available
from guards.core.replacements import Replacement
from guards.core.rollout.rules.budget import violations
from guards.core.rollout.rules.deadlock import IDLE
from guards.core.rollout.rules.outlook import has_work_left, next_scope
from guards.core.rollout.rules.requirements import configuration
from guards.core.rollout.rules.waiting import maintenance_waits
from guards.core.verdict import Decision, Finding
from guards.core.wording import few
from guards.exits import Exit
from guards.shared.hooks import Phase
from guards.shared.remedies import Purpose, Remedy, Risk, inspection, rerun, safe, without_the_lead
from guards.shared.rules import PRECONDITIONS, traits
from guards.shared.text import printable
from workflows.live.gate import Admission, admission, is_gated
from workflows.live.insight import Insight, Level, notice, ours, whole
from workflows.live.last_failure import Failure, last_failure
from workflows.live.next_run import about_runs, next_refusals, submit_command, unacknowledged
from workflows.live.quorum import lost_quorum
from workflows.live.replacements import describe, replacements_of
from workflows.live.situation import Situation

NOT_YET = "Do not submit an ordinary run before the cause is fixed: it would be refused."


def not_yet(now: Situation, ways: Iterable[Remedy] = ()) -> tuple[str, ...]:
    """Return the warning against another run, unless one is active or is itself a remedy."""
    return () if now.live or any(each.ends_with_a_run and not each.first for each in ways) else (NOT_YET,)


def deadlocked(now: Situation) -> Iterator[Insight]:
    """Warn of the deadlock that the active run reports, or that a new run would."""
    stored = [each for each in now.poll.run_state.waits if each.rule == "deadlock"]
    if stored or (now.live is None and _would_deadlock(now)):
        why = stored[0].reason if stored else "nothing is in progress that could end its hold"
        ways = (
            *remedies(now.in_run_scope, active=bool(now.live)),
            *(remedy for each in stored for remedy in each.remedies),
        )
        yield Insight(
            level=Level.WARNING,
            rule="deadlock",
            what=f"The rollout is deadlocked: {why}",
            impact="Waiting does not end this. To list the remedies:",
            commands=(about_runs("explain", now),),
            headline=f"The rollout is deadlocked{_unavailable(now.poll) or ' and needs an operator'}",
            remedies=ways or (inspection("look for the cause", ours("status", now.poll.snapshot)),),
            avoid=("Do not wait for it to end by itself.",),
        )


def _would_deadlock(now: Situation) -> bool:
    poll = now.poll
    changes = (pool.changed_at for pool in poll.snapshot.pools if pool.changed_at)
    settled = all(poll.snapshot.server_time - at >= IDLE.period for at in changes)
    waiting = _awaits_a_run(now) and not any(t.allowed or t.waits for t in plan(poll))
    if any(maintenance_waits(poll, step) for step in poll.scopes):
        return False
    return settled and waiting and any(IDLE.seen(poll)) and not next_refusals(now)


def failed_run(now: Situation) -> Iterator[Insight]:
    """Yield why the last run was refused or failed, while that still applies."""
    if (failure := last_failure(now)) is None:
        return
    stopped = failure.result.is_stop and "hook" not in failure.rules
    verb = "was stopped" if stopped else "was refused" if failure.result.label == Decision.REFUSED else "failed"
    if failure.exit is Exit.INTERRUPTED and not stopped:
        verb = "was interrupted"
    is_harmless = stopped or failure.exit is Exit.INTERRUPTED
    causes = tuple(printable(each, 500) for each in failure.causes[:3])
    rule = "last-run" if unacknowledged(now) and not failure.needs_commit else next(iter(failure.rules), "last-run")
    if stopped and len(failure.result.causes) == 1:  # `stopped_rollout` has the rest
        yield Insight(level=Level.INFO, rule=rule, what=f"Run {failure.run} was stopped")
        return
    yield Insight(
        level=Level.WARNING if has_work_left(now.poll) and not is_harmless else Level.INFO,
        rule=rule,
        what=f"Run {failure.run} {verb}: {'; '.join(causes)}",
        impact=_consequence(now, failure),
        commands=(_look_into(now, failure),),
        headline=f"The last run {verb}{_gist(now.poll, failure)}",
        details=(f"Run {failure.run} {verb} at {failure.at:%Y-%m-%d %H:%M} UTC", *causes),
        remedies=() if is_harmless else _after_a_failure(now, failure),
        avoid=(NOT_YET,) if failure.needs_commit else (),
    )


def _gist(poll: Poll, failure: Failure) -> str:
    if "hook" in failure.rules:
        return ": a hook did not succeed"
    if known := next((traits(each).headline for each in failure.rules if traits(each).headline), None):
        return f": {known[0].lower()}{known[1:]}"
    return _unavailable(poll) or (", and the rollout is unfinished" if has_work_left(poll) else "")


def _unavailable(poll: Poll) -> str:
    """Return the end of a headline that names the unavailable machines, or "" if there is none."""
    down = [m.name for m in poll.snapshot.machines if not is_available(m) and m.deleting_since is None]
    return f", and {few(down, 2)} {'is' if len(down) == 1 else 'are'} not available" if down else ""


def _consequence(now: Situation, failure: Failure) -> str:
    if failure.needs_commit:
        return "Correct or revert the change in git. Until then, preflight refuses every run."
    return "The next run needs --acknowledge." if unacknowledged(now) else "The specs have not changed since."


def _look_into(now: Situation, failure: Failure) -> str:
    if failure.needs_commit:
        return about_runs("plan", now)
    if failure.exit in (Exit.FORBIDDEN, Exit.CONTRACT):
        return DOCTOR
    return f"argo logs -n {now.namespace} {failure.run}" if now.run else about_runs("runs", now)


def _after_a_failure(now: Situation, failure: Failure) -> tuple[Remedy, ...]:
    """Return the run's own remedies, after the current ones for the machines. A run of an earlier release has none."""
    own, look = failure.remedies(now.poll), _look_into(now, failure)
    if not can_submit(now):
        own = tuple(each for each in own if each.purpose is not Purpose.RERUN)
    if failure.needs_commit:
        check = Remedy("check that a run can start", look, Risk.NOTHING, purpose=Purpose.RERUN)
        return (*(own or [safe("correct or revert the change in git, and sync it")]), check)
    if "hook" in failure.rules or failure.exit not in (Exit.REFUSED, Exit.TIMED_OUT):
        return own or (inspection("find the cause and fix it", look),)
    can_move = any(turn.allowed or turn.waits for turn in plan(now.poll))
    return (*(each for each in remedies(now.poll) if not can_move or each.loss is Risk.NOTHING), *own)


def refused(now: Situation) -> Iterator[Insight]:
    """Yield each problem that would make preflight refuse a new run, or that blocks the active run."""
    poll = now.poll
    if not has_work_left(poll):
        return
    final = {turn.hold.rule for turn in plan(poll) if turn.hold and turn.final and is_gated(poll.snapshot)}
    shown = final | {each.rule for each in violations(poll)}  # they have notices of their own
    if now.faults:
        shown.add("provider")  # `gate_health` has the cause and its remedy
    # With an unsupported control plane, the advised run covers only the workers.
    settings = configuration(poll) if now.live or not poll.snapshot.unsupported_control_plane else ()
    found = dict.fromkeys((*settings, *([] if now.live else next_refusals(now))))
    yield from (_refusal(now, each) for each in found if each.rule not in shown)


def _refusal(now: Situation, finding: Finding) -> Insight:
    impact, avoid = "Preflight will refuse a run.", not_yet(now, finding.remedies)
    if finding.rule == "paused":
        return notice(Level.WARNING, finding, impact="No machine is replaced.", avoid=avoid)
    if finding.rule != "budget-left":
        headline = traits(finding.rule).headline or f"A run cannot start: {whole(finding)}"
        return notice(Level.WARNING, finding, impact=impact, headline=headline, avoid=avoid)
    return notice(
        Level.WARNING,
        finding,
        what=whole(finding),
        impact=f"{impact} To list the remedies:",
        commands=(about_runs("explain", now),),
        headline="A run cannot start while a failed machine uses up the budget",
        details=(whole(finding.brief),),  # the lines about the machines give their conditions
        avoid=avoid,
    )


def needs_a_run(now: Situation) -> Iterator[Insight]:
    """Yield the removals and the open replacements that wait for a run, and advise one unless it would be refused."""
    if now.live:
        return
    poll, start = now.poll, _start(now) if _awaits_a_run(now) and can_submit(now) else ()
    held = [turn for turn in plan(poll) if admission(poll.snapshot, turn.pool) is Admission.HELD]
    if held and start:
        first = next((turn.allowed[0] for turn in held if turn.allowed), None)
        impact = f"{first} goes next, once a run permits it." if first else "Nothing is removed until a run permits it."
        what = f"The rollout of {few(turn.pool.name for turn in held)} is held: no run is active"
        details = (what, impact) if first else (what,)
        yield Insight(level=Level.WARNING, what=what, impact=impact, remedies=start, details=details)
    yield from (_left_open(now, each, () if held else start) for each in replacements_of(now) if each.departed_at)


def _start(now: Situation) -> tuple[Remedy, ...]:
    text = "acknowledge the failure and start a run" if unacknowledged(now) else "start a run"
    for record in replacements_of(now):
        successor = successor_of(now.poll, record)
        if successor and successor.outdated and record.pending:  # a commit does not help a hook that has failed on it
            text += f", which keeps {successor.name} until the afterMachine hooks have succeeded on it"
            break
    return (rerun(submit_command(now, next_scope(now.poll)), text),)


def _awaited_host(now: Situation, record: Replacement) -> FreedHost | None:
    """Return the host that this replacement has freed, if no run has seen its wipe and a Machine waits for a host."""
    if not (now.lease_state.progress and reads_servers(now.poll) and is_any_host_awaited(now.poll)):
        return None
    hosts = now.lease_state.progress.freed_hosts.values()
    return next((host for host in hosts if host.machine in (record.departed, record.name)), None)


def _left_open(now: Situation, record: Replacement, start: tuple[Remedy, ...]) -> Insight:
    poll, what = now.poll, describe(record)
    if host := _awaited_host(now, record):
        reboot = f"Sidero wipes {host} only after a reboot. Without a BMC, a run reboots it or asks you to."
        caution = "Before you reset that host yourself, check that its data exists elsewhere."
        impact, details = f"{reboot} {caution}", (what, reboot, caution)
        return Insight(
            level=Level.WARNING, rule="freed-host", what=what, impact=impact, remedies=start, details=details
        )
    if now.mode.from_template and not only_a_run_closes(poll, record):
        impact = "The pool has no soak time, check or hook, so no run is needed to finish this."
        return Insight(level=Level.INFO, rule="replacement", what=what, impact=impact, details=(what,))
    stored, by_hand = as_stored(poll, record), () if any(lost_quorum(now)) else closing(poll, record)
    retries = [retry for retry in _retries(now, record) if not retry.finishes_a_revert]  # see `unfinished_revert`
    last = []
    if stored and stored.available_at and stored.waiting_for != record.waiting_for:
        last += [f"The last run waited for {stored.waiting_for}."]
    impact = " ".join(("No run is active, and a run closes it only after that.", *last))
    return Insight(
        level=Level.WARNING,
        rule="replacement",
        what=what,
        impact=impact + (f" Closing it by hand discards {record.closing_discards}." if by_hand else ""),
        commands=tuple(command for step in (*start, *by_hand[-1:]) for command in step.commands),
        headline="A replacement is still open, and no run is active",
        details=(what, *last),
        remedies=(*start, *retries, *by_hand),
    )


def unfinished_revert(now: Situation) -> Iterator[Insight]:
    """Warn of a successor that only a retry takes back to the earlier spec. An active run has that in its wait."""
    if now.live:
        return
    for record in replacements_of(now):
        for retry in _retries(now, record):
            if retry.finishes_a_revert:
                text = f"The revert is not finished until {record.successor} is replaced"
                yield notice(Level.WARNING, Finding("retry", text, remedies=(retry,), key=record.name), details=())


def _retries(now: Situation, record: Replacement) -> tuple[Remedy, ...]:
    if not _may_need_a_retry(now, record):
        return ()
    retries = retry_runs(now.poll, [record])
    if can_submit(now) and not _has_failed_otherwise(now) and not _seemed_to_work(now, record):
        return retries
    return tuple(without_the_lead(retry) for retry in retries)


def _has_failed_otherwise(now: Situation) -> bool:
    """Return whether a run since the revert has failed at something that a retry does not defer."""
    failure = last_failure(now)
    for cause in failure.refusals if failure else ():
        if cause.rule in PRECONDITIONS or (cause.rule == "hook" and cause.key != Phase.AFTER_MACHINE):
            return True
    return False


def _seemed_to_work(now: Situation, record: Replacement) -> bool:
    """Return whether the last run only waited for time to pass, so that an ordinary run can finish a revert."""
    if record.pending:
        return False
    outcome = now.lease_state.outcome
    if outcome and any(cause.key == NO_FAILING_CHECK for cause in outcome.result.causes):
        return True
    waits = now.lease_state.progress.waits if now.lease_state.progress else ()
    return any(wait.until for wait in waits) and not any(map(is_failing, waits))


def _may_need_a_retry(now: Situation, record: Replacement) -> bool:
    """Return whether a hook or a check has failed on the successor, or a commit has outdated it before they passed."""
    poll, failure = now.poll, last_failure(now)
    successor, checks = successor_of(poll, record), checks_of(poll, [record.pool])
    if successor and successor.outdated:
        return bool(record.pending or checks) or owes_workloads(poll, record)
    readings = (poll.snapshot.readings.get(check) for check in checks)
    failing = any(each and each.passing_since is None for each in readings)
    return failing or bool(record.pending and failure and "hook" in failure.rules)


def can_submit(now: Situation) -> bool:
    """Return whether nothing is known that would refuse a new run."""
    failure = last_failure(now)
    return not (failure and failure.needs_commit) and not next_refusals(now)


def _awaits_a_run(now: Situation) -> bool:
    """Return whether a removal or an open replacement waits for a run."""
    poll = now.poll
    held = any(admission(poll.snapshot, turn.pool) is Admission.HELD for turn in plan(poll))
    records = (each for each in replacements_of(now) if each.departed_at)
    guarded = any(only_a_run_closes(poll, each) or not now.mode.from_template for each in records)
    return is_gated(poll.snapshot) and (held or guarded)
