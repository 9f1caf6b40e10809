"""The notices of the backstop (the periodic resync): a stalled run, or work that no run is going to do.

A run that polls sends its own notifications, and the backstop covers the time in which none does.

Beside its causes, each notice has a topic, by which repeated notices are recognized:

- `ENDED_TOPIC`: the last run ended early, and has reported this work itself.
- `RECOVERED_TOPIC`: what ended the last run is over, so a new run could continue.
- `stop_topic`: a stop holds the present specs.
- `HELD_TOPIC`: any other work that has no run, such as a later commit.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import NamedTuple

from guards.core.advice.remedies.other_runs import findings_with_start
from guards.core.advice.remedies.stopped_pools import without_ordinary_run
from guards.core.advice.remedies.suggest import down_machine_remedies, offered_repair_runs
from guards.core.advice.reports.certificates import describe_due_expiry
from guards.core.gate.conditions.whole_cluster import describe_owed
from guards.core.gate.replacements.cluster_baseline import rollout_baseline
from guards.core.gate.replacements.records import needs_run_to_complete
from guards.core.lease_state import LeaseState
from guards.core.notifications.backstop.blocked_sync import with_blocked_sync_advice
from guards.core.notifications.backstop.machine_problems import (
    UNREACHABLE_CAUSE,
    Problems,
    find_machine_problems,
)
from guards.core.notifications.backstop.stop_notices import (
    find_workload_problems,
    lost_lease_notice,
    stop_topic,
    workloads_cause,
)
from guards.core.notifications.stop_pages import is_quiet_stop, is_whole_but_for_maintenance
from guards.core.poll import Poll
from guards.core.request_record import (
    ENDED_TOPIC,
    HELD_TOPIC,
    RECOVERED_TOPIC,
    Ending,
    RequestRecord,
    are_specs_unchanged,
)
from guards.core.requests.baseline import is_before
from guards.core.requests.continuation import have_specs_settled
from guards.core.requests.left_pools import pools_to_resume
from guards.core.requests.next_start import StartFacts, predict_start
from guards.core.requests.reminders import BackstopNotice, announced_causes
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.between_machines import is_left_to_next_run, replacements_to_finish
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.rollout.tracking.attention import are_all_available, is_halted
from guards.core.rollout.tracking.completion import describe_work_left
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.stops.lost_lease import LOSS_TEXT
from guards.core.stops.pools import describe_stop, has_lasting_effect, is_all_work_stopped, stopped_pools_with_work
from guards.core.undone import FINISH_MACHINE_TEXT
from guards.core.verdict import Finding, Result, collect_remedies
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.shared.messages.remedies import Remedy, new_run_remedy, safe_remedy
from guards.shared.runs import RunKind

MAX_LEASE_SILENCE = timedelta(minutes=15)
"""How long a run may leave its Lease unchanged before it is reported. A live run writes it every 15 seconds."""
_START_GRACE = timedelta(minutes=40)
"""How long a run may take to reach its first poll, and how long a series of commits may delay a notice.

The value leaves room for two more passes of the backstop within an hour.
"""
_NEXT_COMMAND_GRACE = timedelta(minutes=3)
"""How long after a stop its operator is not paged about the machines, because a repair begins with a stop."""

_REFUSED = "refused"
_ENDING_TEXTS = {
    Ending.FAILED: "the last run failed",
    Ending.CHANGED: "the last run left a later change to the next one",
    Ending.LOST_POD: "the last run lost its pod",
    Ending.FULL: "the last run's Workflow was full",
    Ending.HOLD: "the last run ended at the hold annotation",
}


@dataclass(frozen=True, slots=True)
class UnfinishedRun:
    """A Workflow of the Cluster that is queued or running."""

    name: str
    uid: str
    is_pending: bool
    is_queued_for_semaphore: bool  # it waits for its turn under `maxConcurrentClusters`
    last_activity_at: datetime  # when its latest step began, or else when it was created


def stalled_run_notice(poll: Poll, runs: list[UnfinishedRun], lease_state: LeaseState) -> BackstopNotice | None:
    """Return a notice if the run at the head of the Cluster's queue shows no sign of life, or None.

    A run may be without a pod for a good reason, as in the queue of a fleet. Then only a machine that is down is news.
    """
    # The head of the queue is a running Workflow if there is one, or else the one that has been pending longest.
    run = min(runs, key=lambda run: (run.is_pending, run.last_activity_at))
    if run.is_queued_for_semaphore:
        return _unwatched_run_notice(poll, run)

    last_run = lease_state.last_run
    # A run that was queued has had its turn only since the last poll of the run before it.
    idle_since = max(run.last_activity_at, last_run.recorded_at) if last_run else run.last_activity_at
    if last_run and last_run.run_uid == run.uid:
        state = "has stopped polling"
        is_supervising = last_run.exit is None
        timeout = MAX_LEASE_SILENCE if is_supervising else _START_GRACE
    else:
        state = "has not begun to supervise the rollout"
        timeout = _START_GRACE
    idle_time = poll.snapshot.server_time - idle_since
    if idle_time < timeout:
        return _unwatched_run_notice(poll, run) if idle_time >= MAX_LEASE_SILENCE else None

    text = f"run {run.name} {state}; it has blocked every other run since {idle_since:%Y-%m-%d %H:%M} UTC"
    problems = find_machine_problems(poll)
    stop = commands.stop_step(poll, "if it cannot go on, stop it")
    remedies: tuple[Remedy, ...] = (commands.explain_remedy(poll), new_run_remedy(commands.submit(poll), stop))
    if problems:
        remedies += down_machine_remedies(poll)
    findings = (Finding("stalled-run", text, remedies=remedies), *problems.findings)
    return BackstopNotice(f"stalled {run.uid}", findings, causes=problems.causes)


def _unwatched_run_notice(poll: Poll, run: UnfinishedRun) -> BackstopNotice | None:
    problems = find_machine_problems(poll)
    if not problems:
        return None
    text = f"run {run.name} waits, and no pod of it watches the cluster"
    finding = Finding(rule="", text=text, remedies=down_machine_remedies(poll))
    return BackstopNotice(f"unwatched {run.uid}", (*problems.findings, finding), causes=problems.causes)


def idle_stop_notice(poll: Poll, record: RequestRecord) -> BackstopNotice | None:
    """Return a notice if a machine is down during a stop that holds no work, which `waiting_work_notice` leaves out."""
    if not has_lasting_effect(poll, record) or _has_just_been_stopped(poll, record):
        return None
    problems = find_machine_problems(poll)
    if not problems:
        return lost_lease_notice(poll, record)
    cause = LOSS_TEXT if record.stop.is_lease_lost else "the cluster's rollouts are stopped"
    text = f"{cause}, so no run starts by itself"
    finding = Finding("stopped", text, remedies=(commands.inspect_machines_remedy(poll), commands.explain_remedy(poll)))
    return BackstopNotice(stop_topic(poll.snapshot), (*problems.findings, finding), causes=problems.causes)


def _has_just_been_stopped(poll: Poll, record: RequestRecord) -> bool:
    if record.stopped_at is None or record.stop.is_lease_lost:
        return False
    return abs(poll.snapshot.server_time - record.stopped_at) < _NEXT_COMMAND_GRACE


class _IdleState(NamedTuple):
    """Why no run is active, such as "the last run failed", and the topic of the notice that says so."""

    topic: str
    reason: str


class _NextRun(NamedTuple):
    """The run that an operator could start now, and what its preflight would say."""

    poll: Poll
    needs_acknowledgement: bool  # of the last run's failure
    can_start: bool
    findings: tuple[Finding, ...]


@dataclass(frozen=True)
class _IdleCluster:
    """A cluster with work and no run, classified. Several classes can apply, as to a commit during a stop."""

    poll: Poll
    record: RequestRecord
    lease_state: LeaseState
    start_facts: StartFacts | None
    has_trigger: bool

    @cached_property
    def workload_problems(self) -> Problems:
        return find_workload_problems(self.poll, self.record)

    @cached_property
    def problems(self) -> Problems:
        machines, workloads = find_machine_problems(self.poll, self.next_run.findings), self.workload_problems
        return Problems(machines.causes + workloads.causes, machines.findings + workloads.findings)

    @cached_property
    def replacement_texts(self) -> list[str]:
        return _describe_open_replacements(self.poll)

    @cached_property
    def next_run(self) -> _NextRun:
        return _predict_next_run(self.poll, self.lease_state, pools_to_resume(self.poll, self.record))

    @cached_property
    def state(self) -> _IdleState:
        return _describe_idle_state(self.poll, self.record, self.next_run)

    @cached_property
    def is_stopped(self) -> bool:
        return bool(stopped_pools_with_work(self.poll, self.record))

    @property
    def is_new_change(self) -> bool:
        """Whether the work is a change that no run has begun."""
        request = self.record.request
        if self.is_stopped:  # a person continues the rollout that was stopped, but a later commit still has its turn
            is_same_rollout = request is not None and are_specs_unchanged(request, self.poll.snapshot)
            return not (is_same_rollout and is_all_work_stopped(self.poll, self.record))
        return request is None or self.state.topic == HELD_TOPIC or self.record.run_ending is Ending.CHANGED

    @property
    def awaits_turn(self) -> bool:
        """Whether there is no trigger, so that a person or a Workflow has yet to give this cluster its turn."""
        return not self.has_trigger and self.poll.parameters.enforce and self.is_new_change

    @property
    def is_chosen(self) -> bool:
        """Whether a person has chosen that no run is active."""
        is_chosen_stop = self.is_stopped and not self.record.stop.is_lease_lost
        return is_halted(self.poll) or ((is_chosen_stop or self.awaits_turn) and not self.replacement_texts)

    @property
    def is_whole(self) -> bool:
        return are_all_available(self.poll) and not self.workload_problems

    @property
    def is_quiet(self) -> bool:
        """Whether the wait is chosen, and nothing needs attention meanwhile."""
        is_in_maintenance = self.is_stopped and not self.problems and is_whole_but_for_maintenance(self.poll)
        return self.is_chosen and (self.is_whole or is_in_maintenance)

    @property
    def ended_causes(self) -> tuple[str, ...]:
        """The causes that were announced, if all are over."""
        return announced_causes(self.record) if self.is_whole and self.next_run.can_start else ()


def waiting_work_notice(
    poll: Poll,
    record: RequestRecord,
    lease_state: LeaseState,
    start_facts: StartFacts | None = None,
    *,
    has_trigger: bool = True,
) -> BackstopNotice | None:
    """Return a notice about work that no run is going to do, or None if it is too early for one.

    The backstop sends this notice if no run is active and it starts none itself. The notice says why the rollout is
    idle and what is left. It suggests a new run only if that run would pass its preflight.
    """
    idle = _IdleCluster(poll, record, lease_state, start_facts, has_trigger)
    if _is_too_early(idle):
        return None
    causes = (*idle.problems.causes, *_refusal_causes(idle.next_run))
    return BackstopNotice(idle.state.topic, _idle_findings(idle), idle.is_quiet, causes, idle.ended_causes)


def _is_too_early(idle: _IdleCluster) -> bool:
    if idle.problems:
        return _has_just_been_stopped(idle.poll, idle.record)
    if _may_start_soon(idle.poll, idle.record) and not idle.is_stopped:
        return True
    return idle.is_chosen and is_cluster_unreachable(idle.poll.snapshot)  # a failed read pages only after `stuckAfter`


def _idle_findings(idle: _IdleCluster) -> tuple[Finding, ...]:
    """Return the finding about the waiting work, and what the next run's preflight would say. What is broken leads."""
    poll, record = idle.poll, idle.record
    preflight_findings = idle.next_run.findings
    remedies: tuple[Remedy, ...]
    if idle.workload_problems:
        remedies = (commands.explain_remedy(poll),)
    elif idle.awaits_turn:
        remedies = (commands.explain_remedy(poll),)
        preflight_findings = tuple(map(_without_new_run, preflight_findings))
    else:
        remedies = _suggest_remedies(poll, record, idle.next_run, is_stopped=idle.is_stopped)

    text = "; ".join(filter(None, (_explain_idleness(idle), *_summarize_work(idle))))
    waiting = Finding("stopped" if idle.is_stopped else "no-run", text, remedies=remedies)
    if idle.is_new_change:
        waiting = with_blocked_sync_advice(poll, waiting)
    findings = (waiting, *preflight_findings)
    if idle.problems:
        findings = (*idle.problems.findings, *preflight_findings, waiting)
    if idle.is_stopped and idle.problems:  # ending the stop must not pass for the remedy of a machine
        findings = tuple(without_ordinary_run(poll, finding) for finding in findings)
    return findings_with_start(poll, predict_start(poll, record, idle.lease_state, idle.start_facts), findings)


def _explain_idleness(idle: _IdleCluster) -> str:
    """Say why no run is active, after what has recovered."""
    reason = "a change waits for this cluster's turn" if idle.awaits_turn and not idle.is_stopped else idle.state.reason
    if idle.problems or not idle.ended_causes or idle.state.topic == RECOVERED_TOPIC:
        return reason
    if all(cause.startswith(_REFUSED) for cause in idle.ended_causes):
        return f"a run could start again; {reason}"
    return f"all machines are available again; {reason}"


def _without_new_run(finding: Finding) -> Finding:
    return replace(finding, remedies=tuple(remedy for remedy in finding.remedies if not remedy.only_starts_a_run))


def end_of_run_notice(poll: Poll | None, lease_state: LeaseState, result: Result | None = None) -> BackstopNotice:
    """Return what counts as announced by a run's last notification. `poll` is None if the Cluster was unreadable."""
    if poll is None:
        return BackstopNotice(ENDED_TOPIC, ())
    causes: list[str] = []
    if result is None or not is_quiet_stop(poll, result):  # otherwise nobody was paged about the machines
        causes += find_machine_problems(poll).causes
        if is_cluster_unreachable(poll.snapshot):
            causes.append(UNREACHABLE_CAUSE)
    causes += _refusal_causes(_predict_next_run(poll, lease_state))
    causes += [workloads_cause(name) for name, wait in poll.run_state.waiting.broken_workloads.items() if wait.urgent]
    topic = stop_topic(poll.snapshot) if result and result.is_stop else ENDED_TOPIC
    return BackstopNotice(topic, (), causes=tuple(causes))


def _refusal_causes(next_run: _NextRun) -> list[str]:
    """Return the rules that would refuse the next run, other than for an unavailable machine."""
    if next_run.can_start:
        return []
    poll = next_run.poll
    refusals = next_run.findings if are_all_available(poll) else check_configuration(poll)
    return [f"{_REFUSED} {refusal.rule}" for refusal in refusals]


def _may_start_soon(poll: Poll, record: RequestRecord) -> bool:
    """Return whether the change is so recent that the trigger or a person may still start a run for it."""
    if is_before(record.waiting_since, record.baseline_at):
        return False
    snapshot = poll.snapshot
    waiting_since = record.waiting_since or snapshot.server_time
    waiting_time = snapshot.server_time - waiting_since
    return not have_specs_settled(snapshot) and waiting_time < _START_GRACE


def _predict_next_run(poll: Poll, lease_state: LeaseState, pools: tuple[str, ...] = ()) -> _NextRun:
    """Evaluate preflight for a run that covers the work left, and acknowledges any failure of the last run."""
    needs_acknowledgement = any(check_last_run(poll, lease_state))
    parameters = poll.parameters.for_run(RunKind.ORDINARY).with_scope(scope_for_next_run(poll), pools)
    next_poll = replace(poll, parameters=parameters.model_copy(update={"acknowledge": needs_acknowledgement}))
    result = preflight(next_poll, lease_state, newer_run=None, holder=None)
    return _NextRun(next_poll, needs_acknowledgement, can_start=result.exit is Exit.DONE, findings=result.findings)


def _describe_idle_state(poll: Poll, record: RequestRecord, next_run: _NextRun) -> _IdleState:
    """Say why no run is active. Each topic has its own reminders, so a change of topic is announced at once."""
    if next_run.needs_acknowledgement and next_run.can_start and are_all_available(poll):
        return _IdleState(RECOVERED_TOPIC, "the last run failed, and all machines are available again")
    if record.run_ending is Ending.HOLD and poll.snapshot.cluster.hold_annotation is None:
        return _IdleState(RECOVERED_TOPIC, "the hold annotation is gone, and no run continues the rollout")

    if stop_text := describe_stop(poll, record):
        return _IdleState(stop_topic(poll.snapshot), stop_text)
    if record.run_ending in _ENDING_TEXTS:
        have_specs_changed = record.request is not None and not are_specs_unchanged(record.request, poll.snapshot)
        is_announced_by_run = not have_specs_changed or record.run_ending is Ending.CHANGED
        topic = ENDED_TOPIC if is_announced_by_run else HELD_TOPIC
        return _IdleState(topic, _ENDING_TEXTS[record.run_ending])

    if poll.parameters.enforce:
        return _IdleState(HELD_TOPIC, "a change waits for a run")
    return _IdleState(HELD_TOPIC, "no run watches the rollout")


def _describe_open_replacements(poll: Poll) -> list[str]:
    """Describe the open replacements that may not complete without a run, and what the rollout has broken."""
    is_whole = are_all_available(poll)
    descriptions = []
    for replacement in replacements_to_finish(poll):
        if not replacement.removal_started_at:
            continue
        if needs_run_to_complete(poll, replacement) or not is_whole:
            descriptions.append(f"{replacement} waits for {replacement.wait_message}")
    baseline = rollout_baseline(poll)
    if baseline and baseline.owed_names:
        descriptions.append(describe_owed(baseline))
    return descriptions


def _summarize_work(idle: _IdleCluster) -> tuple[str, ...]:
    """Say what is left to do. The state of the pools is left to the problems, if there are any."""
    poll = idle.poll
    work_left = () if idle.problems else describe_work_left(poll, poll.scopes_with_pools)
    return join_truncated(idle.replacement_texts), *work_left, describe_due_expiry(poll)


def _suggest_remedies(poll: Poll, record: RequestRecord, next_run: _NextRun, *, is_stopped: bool) -> tuple[Remedy, ...]:
    explain_remedy = commands.explain_remedy(poll)
    if is_stopped and (repairs := offered_repair_runs(poll)):  # an ordinary run would roll out what the stop holds
        offered = collect_remedies(next_run.findings)
        return (*(repair for repair in repairs if not repair.is_last_resort and repair not in offered), explain_remedy)
    if not next_run.can_start:
        return (explain_remedy,)

    remedies = []
    if is_stopped and _describe_open_replacements(poll) and not is_left_to_next_run(poll):
        remedies.append(safe_remedy(FINISH_MACHINE_TEXT, commands.cli(poll, "stop", "--after-machine")))
    # Do not suggest acknowledging a failure while a machine is down: the cause may be a bad commit, not a slow host.
    if are_all_available(poll) or not next_run.needs_acknowledgement:
        remedies.append(new_run_remedy(commands.submit(next_run.poll), text=_describe_wider_run(poll, record)))
    return (*remedies, explain_remedy)


def _describe_wider_run(poll: Poll, record: RequestRecord) -> str:
    """Return the text for an ordinary run that could be mistaken for a repeat of a failed repair or `--replace`."""
    has_repair_failed = record.request is not None and record.request.is_repair and record.run_ending is Ending.FAILED
    is_wider = has_repair_failed and any(machine.outdated_reasons for machine in poll.snapshot.machines)
    return "to roll out the pending change, which also replaces healthy machines, start a run" if is_wider else ""
