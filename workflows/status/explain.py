"""The text of `explain`: what a rollout is waiting for, since when and for how long, and which commands to run."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.gate.commands import describe_machines
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.rollout.decide import decide
from guards.core.rollout.rules.exemptions import left_to_delete
from guards.core.rollout.tracking.completion import unfinished
from guards.core.rollout.tracking.connectivity import OUTAGE_LIMIT
from guards.core.rollout.tracking.stall import timeout
from guards.core.verdict import Verdict
from guards.parameters import Scope
from guards.shared.durations import format_duration
from workflows.live.document import estimate
from workflows.live.gate import exempt_deployments
from workflows.live.insight import Insight, Level
from workflows.live.insights import in_the_queue, insights, of_gate
from workflows.live.progress import AT_REST, phase
from workflows.live.replacements import describe, left_open, replacements_of
from workflows.live.screen import about
from workflows.live.situation import Situation
from workflows.live.suspended import suspended_in_argo


def explanation(now: Situation) -> tuple[str, tuple[str, ...]]:
    """Return the paragraph that `explain` prints about the rollout's state, and the commands to run next."""
    paragraph, commands = _of_rollout(now)
    missing = [each for each in left_open(now) if _reason(each) not in paragraph]
    sentences = [_reason(each) for each in missing]
    if now.live:
        unnamed = (each for each in replacements_of(now) if each.departed_at and f"{each} is open" not in paragraph)
        sentences += [f"{describe(each)} [replacement]." for each in unnamed]
    commands += tuple(command for each in missing for command in each.commands)
    return " ".join(filter(None, (paragraph, *sentences))), tuple(dict.fromkeys(commands))


def _of_rollout(now: Situation) -> tuple[str, tuple[str, ...]]:
    if suspended := list(suspended_in_argo(now)):
        suspended += [each for each in insights(now) if each.level is Level.ERROR]
        return " ".join(map(_reason, suspended)), tuple(command for each in suspended for command in each.commands)
    if now.poll.memory.waiting_since and (held := [each for each in of_gate(now) if _is_wait(each, now.poll)]):
        held += [*in_the_queue(now), *(each for each in insights(now) if each.level is not Level.INFO)]
        return " ".join(map(_reason, dict.fromkeys(held))), tuple(dict.fromkeys(c for i in held for c in i.commands))
    scope = _waited_for(now)
    reason = next((insight for insight in insights(now) if insight.level is not Level.INFO), None)
    queue = [_reason(insight) for insight in in_the_queue(now)]
    if now.live and now.live.in_queue:
        commands_of = reason or next(in_the_queue(now))
        return " ".join([*queue, *([_reason(reason)] if reason else [])]), commands_of.commands
    if scope is None and reason is None and not queue:
        return _at_rest(now), ()
    if gated := _at_the_gate(now, reason):
        commands = dict.fromkeys(command for each in gated for command in each.commands)
        return " ".join([*map(_reason, gated), *queue]), tuple(commands)
    sentences = [reason.impact if reason.logged else _reason(reason)] if reason else []
    if scope is not None and (reason is None or reason.level is not Level.ERROR):
        verdict = decide(now.poll, scope)
        if reason is None or not (reason.machine or reason.what in verdict.sentence):
            sentences.insert(0, _sentence(verdict.sentence))  # the same message as in the step's log
        sentences += [_reason(each) for each in of_gate(now)][:1]
        sentences += [*_deadline(now, scope, verdict), *_left(now)]
    return " ".join([*sentences, *queue]), reason.commands if reason else _to_look_at(now.poll)


def _at_rest(now: Situation) -> str:
    if replacements_of(now):
        return "No machine is outdated, but the rollout is not complete."
    if left := left_to_delete(now.poll.snapshot):
        return f"No run has anything to do: {'; '.join(left)}."
    total = sum(pool.replicas for pool in now.poll.pools)
    exempt = ", not counting exempt pools" if exempt_deployments(now.poll.parameters) else ""
    return f"No rollout is in progress: all {total} machines are up to date and available{exempt}."


def _is_wait(insight: Insight, poll: Poll) -> bool:
    return any(insight.rule == wait.rule for wait in poll.memory.waits)


def _at_the_gate(now: Situation, reason: Insight | None) -> list[Insight]:
    """Return the notices that the `explain` command shows while the gate blocks the rollout.

    The first notice is one that suggests commands, because its text refers to them by number. The list is empty if
    there is no such notice.
    """
    actionable = (each for each in of_gate(now) if each.commands)
    first = min(actionable, key=lambda each: (each.rule != "override", each.level is Level.INFO), default=None)
    if first is None:
        return []
    turns = plan(now.in_run_scope)
    hold = turns[0].hold if turns else None
    why = next((each for each in of_gate(now) if hold and each.rule == hold.rule), first)
    unused = (each for each in of_gate(now) if each.rule == "unused-permit")
    return list(dict.fromkeys((first, why, reason or first, *unused)))


def _waited_for(now: Situation) -> Scope | None:
    """Return the unfinished rollout that `explain` describes: the control plane's or the workers'. None if both are
    finished.

    Prefer the one that a run is monitoring, and then the control plane's.
    """
    scopes = [scope for scope in now.poll.scopes_with_pools if unfinished(now.poll.snapshot, (scope,))]
    return max(scopes, key=lambda scope: _is_watched(now, scope), default=None)


def _is_watched(now: Situation, scope: Scope) -> bool:
    return now.live is not None and now.watcher is not None and now.ledger.progress_step == scope


def _to_look_at(poll: Poll) -> tuple[str, ...]:
    """Return the `kubectl describe` command for the first machine in transition, if any."""
    return tuple(describe_machines(poll, machine) for machine in poll.machines if phase(machine) not in AT_REST)[:1]


def _deadline(now: Situation, scope: Scope, verdict: Verdict) -> Iterator[str]:
    """Yield when the active run last saw progress, when it will time out, and when it polls next."""
    if not _is_watched(now, scope) or verdict.exit is not None:
        return
    progress, limit = timeout(now.poll, scope)
    until = progress.at + limit
    if unseen_since := now.poll.memory.outage_since:
        until = min(until, unseen_since + OUTAGE_LIMIT)
    yield (
        f"The last progress was at {_clock(progress.at, now.poll)} ({progress.what}); without more, the run "
        f"fails at {_clock(until, now.poll)}. It polls again within {format_duration(verdict.poll_within)}."
    )


def _left(now: Situation) -> Iterator[str]:
    if left := estimate(now):
        yield f"About {about(timedelta(seconds=left.seconds))} left, based on {left.source.label}."


def _reason(insight: Insight) -> str:
    rule = f" [{insight.rule}]" if insight.rule else ""
    return f"{_sentence(insight.what + rule)} {insight.impact}".rstrip()


def _sentence(text: str) -> str:
    return f"{text.rstrip('.')}."


def _clock(instant: datetime, poll: Poll) -> str:
    return f"{instant + poll.snapshot.server_ahead:%H:%M:%S} UTC"
