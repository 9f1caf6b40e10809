"""Tell an operator that a Cluster has work left, and that no run is going to do it.

The backstop (the periodic resync) sends this notice if no run is active and it starts none itself. The notice says why
the rollout is idle and what is left. It suggests a new run only if that run would pass its preflight.

Each notice has a topic, by which repeated notices are recognized:

- `ENDED_TOPIC`: the last run ended early, and has reported this work itself.
- `RECOVERED_TOPIC`: what ended the last run is over, so a new run could continue.
- `HELD_TOPIC`: any other work that has no run, such as a later commit.
"""

from dataclasses import replace
from typing import NamedTuple

from guards.core.explain.certificates import describe_due_expiry
from guards.core.gate import commands
from guards.core.gate.conditions.completion import needs_run_to_complete
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll, is_available
from guards.core.request_record import (
    ENDED_TOPIC,
    HELD_TOPIC,
    RECOVERED_TOPIC,
    Ending,
    RequestRecord,
    are_specs_unchanged,
)
from guards.core.requests.continuation import have_specs_settled
from guards.core.requests.notices import START_GRACE, BackstopNotice
from guards.core.requests.stops import describe_stop, held_pools
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.rollout.rules.stopping import replacements_to_finish
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.exits import Exit
from guards.shared.remedies import Remedy, new_run_remedy, safe_remedy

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


def waiting_work_notice(poll: Poll, record: RequestRecord, lease_state: LeaseState) -> BackstopNotice | None:
    """Return a notice about work that no run is going to do, or None if a run may be about to start."""
    if _may_start_soon(poll, record):
        return None

    next_run = _predict_next_run(poll, lease_state)
    idle_state = _describe_idle_state(poll, record, next_run)
    replacement_texts = _describe_open_replacements(poll)
    is_stopped = bool(held_pools(poll, record))

    text = f"{idle_state.reason}: {_summarize_work(poll, replacement_texts)}"
    remedies = _suggest_remedies(poll, next_run, is_stopped_midway=is_stopped and bool(replacement_texts))
    finding = Finding("stopped" if is_stopped else "no-run", text, remedies=remedies)

    # A deliberate state pages nobody.
    is_halted_by_operator = is_stopped or poll.snapshot.cluster.hold_annotation is not None
    is_deliberate = is_halted_by_operator and _are_all_available(poll) and not replacement_texts
    return BackstopNotice(idle_state.topic, (finding, *next_run.findings), is_deliberate=is_deliberate)


def _may_start_soon(poll: Poll, record: RequestRecord) -> bool:
    """Return whether the change is so recent that the trigger or a person may still start a run for it."""
    snapshot = poll.snapshot
    waiting_since = record.waiting_since or snapshot.server_time
    waiting_time = snapshot.server_time - waiting_since
    return not have_specs_settled(snapshot) and waiting_time < START_GRACE


def _predict_next_run(poll: Poll, lease_state: LeaseState) -> _NextRun:
    """Evaluate preflight for a run that covers the work left, and acknowledges any failure of the last run."""
    needs_acknowledgement = any(check_last_run(poll, lease_state))
    arguments = {"scope": scope_for_next_run(poll), "acknowledge": needs_acknowledgement}
    next_poll = replace(poll, parameters=poll.parameters.model_copy(update=arguments))
    result = preflight(next_poll, lease_state, newer_run=None, holder=None)
    return _NextRun(next_poll, needs_acknowledgement, can_start=result.exit is Exit.DONE, findings=result.findings)


def _describe_idle_state(poll: Poll, record: RequestRecord, next_run: _NextRun) -> _IdleState:
    """Say why no run is active. Each topic has its own reminders, so a change of topic is announced at once."""
    if next_run.needs_acknowledgement and next_run.can_start and _are_all_available(poll):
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
    are_all_available = _are_all_available(poll)
    descriptions = []
    for replacement in replacements_to_finish(poll):
        if not replacement.removal_started_at:
            continue
        if needs_run_to_complete(poll, replacement) or not are_all_available:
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
    if _are_all_available(poll) or not next_run.needs_acknowledgement:
        remedies.append(new_run_remedy(commands.submit(next_run.poll)))
    return (*remedies, explain_remedy)


def _are_all_available(poll: Poll) -> bool:
    return all(is_available(machine) for machine in poll.snapshot.machines)
