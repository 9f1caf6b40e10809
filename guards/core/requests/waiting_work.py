"""Tell an operator that a Cluster has work left, and that no run is going to do it.

The backstop (the periodic resync) sends this notice if no run is active and it starts none itself. The notice says why
the rollout is idle and what is left. It suggests a new run only if that run would pass its preflight.

Beside its causes, each notice has a topic, by which repeated notices are recognized:

- `ENDED_TOPIC`: the last run ended early, and has reported this work itself.
- `RECOVERED_TOPIC`: what ended the last run is over, so a new run could continue.
- `HELD_TOPIC`: any other work that has no run, such as a later commit.
"""

from dataclasses import replace
from typing import NamedTuple

from guards.core.explain.certificates import describe_due_expiry
from guards.core.explain.other_runs import findings_with_start
from guards.core.gate import commands
from guards.core.gate.conditions.completion import needs_run_to_complete
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.request_record import (
    ENDED_TOPIC,
    HELD_TOPIC,
    RECOVERED_TOPIC,
    Ending,
    RequestRecord,
    are_specs_unchanged,
)
from guards.core.requests.continuation import have_specs_settled
from guards.core.requests.next_start import predict_start
from guards.core.requests.notices import (
    START_GRACE,
    UNREACHABLE_CAUSE,
    BackstopNotice,
    announced_causes,
    describe_problems,
    find_machine_problems,
)
from guards.core.requests.stops import describe_stop, held_pools
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.rollout.rules.stopping import replacements_to_finish
from guards.core.rollout.tracking.attention import are_all_available, is_halted
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.exits import Exit
from guards.shared.remedies import Remedy, new_run_remedy, safe_remedy

_REFUSED = "refused"
_ENDING_TEXTS = {
    Ending.FAILED: "the last run failed",
    Ending.CHANGED: "the last run left a later change to the next one",
    Ending.LOST_POD: "the last run lost its pod",
    Ending.FULL: "the last run's Workflow was full",
    Ending.HOLD: "the last run ended at the hold annotation",
}


class _IdleState(NamedTuple):
    """Why no run is active, such as "the last run failed", and the topic of the notice that says so."""

    topic: str
    reason: str


class _NextRun(NamedTuple):
    """The run that an operator could start now, and what its preflight would say."""

    poll: Poll
    needs_acknowledgement: bool
    """Whether the operator must acknowledge the last run's failure."""
    can_start: bool
    findings: tuple[Finding, ...]


def waiting_work_notice(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, *, has_trigger: bool = True
) -> BackstopNotice | None:
    """Return a notice about work that no run is going to do, or None if it is too early for one."""
    problems = find_machine_problems(poll)
    if _may_start_soon(poll, record) and not problems:
        return None

    next_run = _predict_next_run(poll, lease_state)
    idle_state = _describe_idle_state(poll, record, next_run)
    replacement_texts = _describe_open_replacements(poll)
    is_stopped = bool(held_pools(poll, record))

    # Without a trigger, a change that no run has begun waits for a person or a Workflow to give this cluster its turn.
    is_new_change = record.request is None or idle_state.topic == HELD_TOPIC or record.run_ending is Ending.CHANGED
    awaits_turn = not has_trigger and poll.parameters.enforce and is_new_change
    is_chosen = is_halted(poll) or ((is_stopped or awaits_turn) and not replacement_texts)
    if is_chosen and is_cluster_unreachable(poll.snapshot) and not problems:
        return None  # a failed read pages only after `stuckAfter`

    is_whole = are_all_available(poll)
    ended_causes = announced_causes(record) if is_whole and next_run.can_start else ()
    reason = "a change waits for this cluster's turn" if awaits_turn and not is_stopped else idle_state.reason
    if problems:
        reason = f"{describe_problems(problems, record)}, and {reason}"
    elif ended_causes and idle_state.topic != RECOVERED_TOPIC:
        is_refusal_over = all(cause.startswith(_REFUSED) for cause in ended_causes)
        reason = f"{'a run could start again' if is_refusal_over else 'all machines are available again'}, but {reason}"

    text = f"{reason}: {_summarize_work(poll, replacement_texts)}"
    remedies = _suggest_remedies(poll, next_run, is_stopped_midway=is_stopped and bool(replacement_texts))
    if awaits_turn:
        remedies = (commands.explain_remedy(poll),)
    finding = Finding("stopped" if is_stopped else "no-run", text, remedies=remedies)
    causes = (*problems, *_refusal_causes(next_run))
    findings = findings_with_start(poll, predict_start(poll, record, lease_state), (finding, *next_run.findings))
    return BackstopNotice(idle_state.topic, findings, is_chosen and is_whole, causes, ended_causes)


def end_of_run_notice(poll: Poll | None, lease_state: LeaseState) -> BackstopNotice:
    """Return what counts as announced by a run's last notification. `poll` is None if the Cluster was unreadable."""
    if poll is None:
        return BackstopNotice(ENDED_TOPIC, ())
    causes = [*find_machine_problems(poll), *_refusal_causes(_predict_next_run(poll, lease_state))]
    if is_cluster_unreachable(poll.snapshot):
        causes.append(UNREACHABLE_CAUSE)
    return BackstopNotice(ENDED_TOPIC, (), causes=tuple(causes))


def _refusal_causes(next_run: _NextRun) -> list[str]:
    """Return the rules that would refuse the next run, other than for an unavailable machine."""
    if next_run.can_start:
        return []
    poll = next_run.poll
    refusals = next_run.findings if are_all_available(poll) else check_configuration(poll)
    return [f"{_REFUSED} {refusal.rule}" for refusal in refusals]


def _may_start_soon(poll: Poll, record: RequestRecord) -> bool:
    """Return whether the change is so recent that the trigger or a person may still start a run for it."""
    snapshot = poll.snapshot
    waiting_since = record.waiting_since or snapshot.server_time
    waiting_time = snapshot.server_time - waiting_since
    return not have_specs_settled(snapshot) and waiting_time < START_GRACE


def _predict_next_run(poll: Poll, lease_state: LeaseState) -> _NextRun:
    """Evaluate preflight for a run that covers the work left, and acknowledges any failure of the last run."""
    needs_acknowledgement = any(check_last_run(poll, lease_state))
    arguments = {
        "scope": scope_for_next_run(poll),
        "acknowledge": needs_acknowledgement,
        "repair": False,
        "repair_machines": (),
    }
    next_poll = replace(poll, parameters=poll.parameters.model_copy(update=arguments))
    result = preflight(next_poll, lease_state, newer_run=None, holder=None)
    return _NextRun(next_poll, needs_acknowledgement, can_start=result.exit is Exit.DONE, findings=result.findings)


def _describe_idle_state(poll: Poll, record: RequestRecord, next_run: _NextRun) -> _IdleState:
    """Say why no run is active. Each topic has its own reminders, so a change of topic is announced at once."""
    if next_run.needs_acknowledgement and next_run.can_start and are_all_available(poll):
        return _IdleState(RECOVERED_TOPIC, "the last run failed, and all machines are available again")
    if record.run_ending is Ending.HOLD and poll.snapshot.cluster.hold_annotation is None:
        return _IdleState(RECOVERED_TOPIC, "the hold annotation is gone, and no run continues the rollout")

    request = record.request
    have_specs_changed = request is not None and not are_specs_unchanged(request, poll.snapshot)
    if stop_text := describe_stop(poll, record):
        is_announced_by_run = record.run_ending is Ending.STOPPED and not have_specs_changed
        return _IdleState(ENDED_TOPIC if is_announced_by_run else HELD_TOPIC, stop_text)
    if record.run_ending in _ENDING_TEXTS:
        is_announced_by_run = not have_specs_changed or record.run_ending is Ending.CHANGED
        topic = ENDED_TOPIC if is_announced_by_run else HELD_TOPIC
        return _IdleState(topic, _ENDING_TEXTS[record.run_ending])

    if poll.parameters.enforce:
        return _IdleState(HELD_TOPIC, "a change waits for a run")
    return _IdleState(HELD_TOPIC, "no run watches the rollout")


def _describe_open_replacements(poll: Poll) -> list[str]:
    """Describe the open replacements that may not complete without a run."""
    is_whole = are_all_available(poll)
    descriptions = []
    for replacement in replacements_to_finish(poll):
        if not replacement.removal_started_at:
            continue
        if needs_run_to_complete(poll, replacement) or not is_whole:
            descriptions.append(f"{replacement} waits for {replacement.wait_message}")
    return descriptions


def _summarize_work(poll: Poll, replacement_texts: list[str]) -> str:
    work_left = describe_work_left(poll, poll.scopes_with_pools)
    details = (join_truncated(replacement_texts), *work_left, describe_due_expiry(poll))
    return "; ".join(filter(None, details))


def _suggest_remedies(poll: Poll, next_run: _NextRun, *, is_stopped_midway: bool) -> tuple[Remedy, ...]:
    explain_remedy = commands.explain_remedy(poll)
    if not next_run.can_start:
        return (explain_remedy,)

    remedies = []
    if is_stopped_midway:
        remedies.append(safe_remedy("finish the current machine only", commands.cli(poll, "stop", "--after-machine")))
    # Do not suggest acknowledging a failure while a machine is down: the cause may be a bad commit, not a slow host.
    if are_all_available(poll) or not next_run.needs_acknowledgement:
        remedies.append(new_run_remedy(commands.submit(next_run.poll)))
    return (*remedies, explain_remedy)
