"""The state stored in the Cluster's Lease: all remediation actions, the last run's result and this run's progress.

The values are immutable. `guards.kube.lease.lock` stores them in the Lease's annotations.

A pod can die at any time, and a later run must know what an earlier one did. So `LeaseState` keeps three things:

- `outcome`, the last run's result (`with_run_result`). If a control-plane run fails and a workers-only run follows, the
  failure is kept beside the newer result (`find_uncovered_failure`).
- `progress`, the run state from which the run's next pod continues. A new run inherits only a part (`with_history`).
- `acts`, the remediation actions: reboots and deletes of stuck machines. `maxRemediations` is their budget.

An action is stored before it is sent, so that a crash cannot make a run repeat it:

1. `with_action` adds it as `INTENDED`. If the run then does not send it after all, `without_action` takes it back.
2. `with_action_state` records the response, such as `SENT`, and later the observed effect, such as `PROVEN`.
3. `prune_actions` drops it once its machine is gone and it no longer counts against the budget.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum

from guards.core.model import Snapshot
from guards.core.run_state import RunState
from guards.core.verdict import Finding, Result, shrink_findings
from guards.exits import Exit
from guards.shared.text import all_commands_or_none

BUDGET_PERIOD = timedelta(hours=24)
"""The minimum time for which a reboot or delete counts against `maxRemediations`."""

# The bytes that the Lease has for a run's status message, the commands that pause the rollout, and its findings.
MAX_SENTENCE_BYTES = 4_000
MAX_COMMANDS_BYTES = 8_000
MAX_CAUSES_BYTES = 6_000


class Action(StrEnum):
    """What remediation can do to a stuck machine."""

    REBOOT = "reboot"
    DELETE = "delete"


class ActionState(StrEnum):
    """The known outcome of a remediation action."""

    INTENDED = "intended"
    """The action was recorded before the call. After a crash, the call may or may not have been sent."""
    SENT = "sent"
    """The reboot or delete request returned OK, but its effect is not confirmed yet."""
    UNKNOWN = "unknown"
    """The call was sent, but no response arrived."""
    PROVEN = "proven"
    """The effect is confirmed by a new boot time, a deletionTimestamp or the Machine's disappearance."""
    NOT_BACK = "not come back"
    """The machine did not come back from its reboot: it stayed unreachable for the whole `stuckAfter` timeout."""
    UNPROVEN = "unproven"
    """The reboot or delete had no visible effect within the time allowed to confirm it. It is not repeated."""
    REFUSED = "refused"
    """The machine or the API server definitely refused the call, so nothing was done."""


MAX_REFUSED_REBOOTS = 3
"""The number of refused reboots after which a run gives up on a machine."""
REBOOT_RETRY_DELAY = timedelta(minutes=10)
"""The delay before retrying a reboot that Talos refused. No other remediation action is retried."""

UNCONFIRMED_STATES = (ActionState.INTENDED, ActionState.SENT, ActionState.UNKNOWN)
"""The states in which a remediation action still awaits confirmation."""


@dataclass(frozen=True, slots=True)
class RemediationRecord:
    """One reboot or delete. It counts against the remediation budget from the moment its intent is recorded."""

    action: Action
    machine: str
    uid: str
    at: datetime
    run: str
    """The UID of the Workflow that took the action."""
    pool: str
    """The UID of the machine's pool."""
    generation: int
    """The `metadata.generation` that the machine's pool had just before the machine was rebooted or deleted."""
    state: ActionState
    boot_time: int = 0
    """The machine's boot time before the reboot, in Unix seconds. 0 for a delete."""
    why: str = ""
    """A one-line summary of the evidence for the action."""

    @property
    def is_unconfirmed(self) -> bool:
        return self.state in UNCONFIRMED_STATES

    @property
    def is_refused_reboot(self) -> bool:
        """Return whether this action is a reboot request that Talos refused.

        A refused reboot counts against neither the remediation budget nor the limit of one reboot per machine.
        """
        return self.action is Action.REBOOT and self.state is ActionState.REFUSED

    def __str__(self) -> str:
        return f"{self.action} of {self.machine} at {self.at:%Y-%m-%d %H:%M:%S} UTC ({self.state})"


@dataclass(frozen=True, slots=True)
class LastRun:
    """The recorded result of a run. `exit` is None if the run started but has recorded no result."""

    run: str
    """The Workflow's UID."""
    workflow: str
    """The Workflow's name, for messages."""
    generations: Mapping[str, int]
    """Each pool's `metadata.generation` when the run last observed it, by pool UID.

    Pools that the run did not monitor are left out.
    """
    exit: int | None
    sentence: str
    at: datetime
    earlier: "LastRun | None" = None
    """The result of an older, failed run.

    It is kept until a later run has supervised all the pools of that failed run.
    """
    commands: tuple[str, ...] = ()
    """The shell commands for pausing the rollout that the run suggested. They are not part of its status message."""
    causes: tuple[Finding, ...] = field(default=(), compare=False)
    """The findings for which the run failed, with their remedies."""
    label: str = field(default="", compare=False)
    """The kind of failure with which the status message begins, such as `refused`. Often empty."""

    @property
    def result(self) -> Result:
        """The stored parts of the run's result. A run that has stored no exit code gets `Exit.BUG`."""
        code = Exit.BUG if self.exit is None else Exit(self.exit)
        return Result(code, self.sentence, commands=self.commands, causes=self.causes, label=self.label)


def with_run_result(last: LastRun, result: Result) -> LastRun:
    """Return the record of a run with as much of its result as the Lease has room for."""
    return replace(
        last,
        exit=int(result.exit),
        sentence=result.reason_within(MAX_SENTENCE_BYTES),
        commands=all_commands_or_none(result.commands, MAX_COMMANDS_BYTES),
        causes=shrink_findings(result.findings, MAX_CAUSES_BYTES),
        label=result.label,
    )


@dataclass(frozen=True, slots=True)
class Pace:
    """The typical replacement durations of one pool, in whole seconds. A duration is None if there is no data."""

    turn: timedelta | None
    """The time from the creation of one new machine to the creation of the next."""
    starting: timedelta | None
    """The time from the creation of a machine until it is Ready."""
    machines: int
    """The sample size: how many of the pool's machines were measured to get these typical durations."""


@dataclass(frozen=True, slots=True)
class LeaseState:
    """The complete state stored in the Lease.

    Immutable: each change creates a new value, which is written as a whole.
    """

    acts: tuple[RemediationRecord, ...] = ()
    """The remediation actions of all runs, oldest first."""
    outcome: LastRun | None = None
    """The result of the last run."""
    progress_run: str = ""
    """The UID of the Workflow whose run state is saved in the `progress` field."""
    progress_step: str = ""
    """The name of the Workflow step, such as `workers`, that saved the run state in the `progress` field.

    If a different step loads that state, its progress timeout starts anew.
    """
    progress: RunState | None = None
    paces: Mapping[str, Pace] = field(default_factory=dict)
    """The replacement durations from each pool's last rollout, keyed by `Kind name`."""
    last_copies: frozenset[str] = frozenset()
    """`RunState.last_copies` of the last run. It is also stored outside `progress`, which an operator may discard."""


def with_history(run_state: RunState, lease_state: LeaseState) -> RunState:
    """Return the run state, extended with data that earlier runs stored in the Lease.

    A new run inherits:

    - how long each pool's replacements took, or else the typical duration from watch mode;
    - the pools whose soak time or health checks an older release left unfinished;
    - the hooks that are suspected of making a check fail, because their effect outlasts the run;
    - what is known about the API server's clock, and how long machines were seen down;
    - the machines that may hold a last copy, and the hosts that are yet to be wiped.
    """
    typical_times = {}
    for pool, pace in lease_state.paces.items():
        if pace.turn:
            duration = pace.turn
            if pace.starting:
                duration = max(duration, pace.starting)
            typical_times[pool] = (duration,)  # a history with a single sample

    if lease_state.progress:
        run_state = _inherit_from_earlier_run(run_state, lease_state.progress)
    return replace(
        run_state,
        replacement_times={**typical_times, **run_state.replacement_times},
        last_copies=run_state.last_copies.union(lease_state.last_copies),
    )


def _inherit_from_earlier_run(run_state: RunState, earlier: RunState) -> RunState:
    """Return the run state with the fields that a new run takes over from the `earlier` one."""
    has_polled = run_state.looked_at is not None
    if not has_polled:
        run_state = replace(run_state, clock=earlier.clock, downtimes=earlier.downtimes)
    if not run_state.freed_hosts:
        run_state = replace(run_state, freed_hosts=earlier.freed_hosts, host_awaited_at=earlier.host_awaited_at)
    return replace(
        run_state,
        replacement_times={**earlier.replacement_times, **run_state.replacement_times},
        # Pools with an unfinished soak time or health checks. This is unrelated to unconfirmed actions.
        unconfirmed=run_state.unconfirmed.union(earlier.unconfirmed),
        # Hooks that are suspected of making a check fail.
        blamed={**earlier.blamed, **run_state.blamed},
        last_copies=run_state.last_copies.union(earlier.last_copies),
    )


def find_uncovered_failure(last: LastRun | None, run: str, pools: Collection[str]) -> LastRun | None:
    """Return the latest failed run that involved a pool outside `pools` (the UIDs of this run's pools), or None.

    This run cannot fix that failure, so the Lease must keep it. `last` is the result stored in the Lease, which may be
    this run's own.
    """
    if last is None:
        return None
    if last.run == run:
        return last.earlier

    for outcome in (last, last.earlier):
        if outcome is None:
            continue
        has_failed = outcome.exit not in (None, Exit.DONE)
        if has_failed and any(uid not in pools for uid in outcome.generations):
            return replace(outcome, earlier=None)
    return None


def has_run_ended(lease_state: LeaseState, run: str) -> bool:
    """Return whether this run has recorded its result in the Lease."""
    outcome = lease_state.outcome
    if outcome is None or outcome.run != run:
        return False
    return outcome.exit is not None


def is_run_under_way(lease_state: LeaseState, run: str) -> bool:
    """Return whether a step of this run has already supervised the rollout, and the run has not ended."""
    return bool(run) and lease_state.progress_run == run and not has_run_ended(lease_state, run)


def collect_run_metrics(lease_state: LeaseState, run: str) -> dict[str, int]:
    """Return the run's metrics: machines replaced, most machines down at once, and remediation actions."""
    action_count = sum(record.run == run and not record.is_refused_reboot for record in lease_state.acts)
    progress = lease_state.progress
    if progress is None or lease_state.progress_run != run:
        return {"replaced": 0, "down": 0, "acts": action_count}
    return {"replaced": progress.replaced, "down": progress.most_down, "acts": action_count}


def with_action(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state with a reboot or delete added to it.

    Assert that this machine has not had the same action before.
    """
    before = find_action(lease_state, record.uid, record.action)
    assert before is None, f"once-only: second {record}, after {before}"
    return replace(lease_state, acts=(*lease_state.acts, record))


def with_action_state(lease_state: LeaseState, record: RemediationRecord, state: ActionState) -> LeaseState:
    """Return the Lease state with this action's state changed."""
    records = []
    for stored in lease_state.acts:
        if _is_same_action(stored, record):
            records.append(replace(stored, state=state))
        else:
            records.append(stored)
    return replace(lease_state, acts=tuple(records))


def _is_same_action(one: RemediationRecord, other: RemediationRecord) -> bool:
    return (one.uid, one.action, one.at) == (other.uid, other.action, other.at)


def find_action(lease_state: LeaseState, uid: str, action: Action) -> RemediationRecord | None:
    """Return the record of the machine's reboot or delete (`action`), or None.

    Each action is taken at most once per machine, not counting reboots that Talos refused.
    """
    for record in lease_state.acts:
        if record.uid == uid and record.action is action and not record.is_refused_reboot:
            return record
    return None


def find_refused_reboots(lease_state: LeaseState, uid: str) -> tuple[RemediationRecord, ...]:
    """Return the reboots of this machine that Talos refused, oldest first."""
    return tuple(record for record in lease_state.acts if record.uid == uid and record.is_refused_reboot)


def find_unconfirmed_action(lease_state: LeaseState) -> RemediationRecord | None:
    """Return the reboot or delete whose effect is not confirmed yet, or None."""
    return next((record for record in lease_state.acts if record.is_unconfirmed), None)


def find_budgeted_actions(lease_state: LeaseState, snapshot: Snapshot) -> tuple[RemediationRecord, ...]:
    """Return the remediation actions that count against the remediation budget.

    An action counts if it is less than 24 h old, or if its pool's `metadata.generation` has not changed since.
    """
    current_generations = pool_generations(snapshot)
    period_start = snapshot.taken_at - BUDGET_PERIOD

    budgeted = []
    for record in lease_state.acts:
        if record.is_refused_reboot:
            continue
        is_pool_unchanged = current_generations.get(record.pool) == record.generation
        if record.at > period_start or is_pool_unchanged:
            budgeted.append(record)
    return tuple(budgeted)


def prune_actions(lease_state: LeaseState, snapshot: Snapshot, gone: Collection[str]) -> LeaseState:
    """Return the Lease state without the records of reboots and deletes that are no longer needed.

    A record is dropped once its machine is gone and it no longer counts against the remediation budget. `gone` holds
    the UIDs of machines that were absent in several polls in a row. One absence is not enough, because it may only mean
    that a label was edited.
    """
    period_start = snapshot.taken_at - BUDGET_PERIOD
    budgeted = find_budgeted_actions(lease_state, snapshot)

    kept = []
    for record in lease_state.acts:
        may_count = record.at > period_start or record in budgeted
        if may_count or record.is_unconfirmed or record.uid not in gone:
            kept.append(record)
    return replace(lease_state, acts=tuple(kept))


def without_action(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state without the record of a reboot or delete that was definitely never sent."""
    assert record.state is ActionState.INTENDED
    kept = tuple(stored for stored in lease_state.acts if not _is_same_action(stored, record))
    return replace(lease_state, acts=kept)


def pool_generations(snapshot: Snapshot) -> dict[str, int]:
    """Return each pool's `metadata.generation`, by pool UID."""
    return {pool.uid: pool.generation for pool in snapshot.pools}
