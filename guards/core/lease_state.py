"""The state stored in the Cluster's Lease: all remediation actions, the last run's result and this run's progress.

A pod can die at any time, and the next pod or run must know what it did. `LeaseState` holds that knowledge, and
`guards.kube.lease.lock` stores it in the Lease's annotations.

A reboot or delete is stored before it is sent, so that a crash cannot make a run repeat it:

1. `with_remediation` adds it as `INTENDED`. If it is not sent after all, `without_remediation` takes it back.
2. `with_remediation_state` records the response, such as `SENT`, and later the observed effect, such as `PROVEN`.
3. `prune_remediations` drops it once its machine is gone and it no longer counts against `maxRemediations`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Annotated

from guards.core.model import Pool, Snapshot
from guards.core.run_state import RunState
from guards.core.verdict import Finding, Result, shrink_findings
from guards.exits import Exit
from guards.shared.messages.text import all_commands_or_none
from guards.shared.stored import stored_as

MAX_REFUSED_REBOOTS = 3  # after that many, a run gives up on a machine
REBOOT_RETRY_DELAY = timedelta(minutes=10)  # after Talos has refused a reboot; no other action is retried

_BUDGET_PERIOD = timedelta(hours=24)  # a reboot or delete counts against `maxRemediations` for at least this long

# The bytes that the Lease has for a run's status message, the commands that pause the rollout, and its findings.
MAX_SENTENCE_BYTES = 4_000
MAX_COMMANDS_BYTES = 8_000
MAX_CAUSES_BYTES = 7_000
_MAX_OLD_BYTES = 600  # for the message, and for the causes, of each failure before the latest two runs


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


_UNCONFIRMED_STATES = (ActionState.INTENDED, ActionState.SENT, ActionState.UNKNOWN)


@dataclass(frozen=True, slots=True)
class RemediationRecord:
    """One reboot or delete. It counts against the remediation budget from the moment its intent is recorded."""

    action: Action
    machine_name: Annotated[str, stored_as("machine")]
    machine_uid: Annotated[str, stored_as("uid")]
    recorded_at: Annotated[datetime, stored_as("at")]
    run_uid: Annotated[str, stored_as("run")]  # of the Workflow that took the action
    pool_uid: Annotated[str, stored_as("pool")]
    pool_generation: Annotated[int, stored_as("generation")]  # just before the reboot or delete
    state: ActionState
    boot_time: int = 0  # before the reboot, in Unix seconds; 0 for a delete
    evidence: Annotated[str, stored_as("why")] = ""  # a one-line summary

    @property
    def is_unconfirmed(self) -> bool:
        return self.state in _UNCONFIRMED_STATES

    @property
    def is_refused_reboot(self) -> bool:
        """Return whether this action is a reboot request that Talos refused.

        A refused reboot counts against neither the remediation budget nor the limit of one reboot per machine.
        """
        return self.action is Action.REBOOT and self.state is ActionState.REFUSED

    def __str__(self) -> str:
        return f"{self.action} of {self.machine_name} at {self.recorded_at:%Y-%m-%d %H:%M:%S} UTC ({self.state})"


@dataclass(frozen=True, slots=True)
class ReplacementDurations:
    """The typical replacement durations of one pool, in whole seconds. A duration is None if there is no data."""

    replacement_duration: Annotated[timedelta | None, stored_as("turn")]
    """The time from the creation of one new machine to the creation of the next."""
    startup_duration: Annotated[timedelta | None, stored_as("starting")]  # from creation until Ready
    sample_size: Annotated[int, stored_as("machines")]  # how many machines were measured


@dataclass(frozen=True, slots=True)
class LastRun:
    """The recorded result of a run. `exit` is None if the run started but has recorded no result.

    A newer result normally replaces the older one. But if a control-plane run fails and a workers-only run follows, the
    control plane may still be broken, so that failure is kept beside the newer result.
    """

    run_uid: Annotated[str, stored_as("run")]  # the Workflow's UID
    workflow_name: Annotated[str, stored_as("workflow")]  # for messages
    pool_generations: Annotated[Mapping[str, int], stored_as("generations")]
    """Each pool's `metadata.generation` when the run last observed it, by pool UID.

    Pools that the run did not monitor are left out.
    """
    exit: int | None
    message: Annotated[str, stored_as("sentence")]
    recorded_at: Annotated[datetime, stored_as("at")]
    earlier_failed_run: Annotated[LastRun | None, stored_as("earlier")] = None
    """The result of an older, failed run, which may have one of its own.

    It is kept until a later run has supervised all the pools of that failed run.
    """
    pause_commands: Annotated[tuple[str, ...], stored_as("commands")] = ()
    """The shell commands for pausing the rollout that the run suggested. They are not part of its status message."""
    causes: tuple[Finding, ...] = field(default=(), compare=False)
    """The findings for which the run failed, with their remedies."""
    failure_label: Annotated[str, stored_as("label")] = field(default="", compare=False)
    """The kind of failure with which the status message begins, such as `refused`. Often empty."""

    def with_earlier_runs(self) -> Iterator[LastRun]:
        """Yield this run, and then the failed ones that are kept beside it, the latest first."""
        yield self
        if self.earlier_failed_run:
            yield from self.earlier_failed_run.with_earlier_runs()

    @property
    def result(self) -> Result:
        """The stored parts of the run's result. A run that has stored no exit code gets `Exit.BUG`."""
        code = Exit.BUG if self.exit is None else Exit(self.exit)
        return Result(code, self.message, commands=self.pause_commands, causes=self.causes, label=self.failure_label)


@dataclass(frozen=True, slots=True)
class LeaseState:
    """The complete state stored in the Lease.

    Immutable: each change creates a new value, which is written as a whole.
    """

    remediations: tuple[RemediationRecord, ...] = ()  # of all runs, oldest first
    last_run: LastRun | None = None
    saved_by_run_uid: str = ""  # the Workflow that saved `run_state`
    saved_by_step: str = ""
    """The name of the Workflow step, such as `workers`, that saved `run_state`.

    If a different step loads that state, its progress timeout starts anew.
    """
    run_state: RunState | None = None
    durations_by_pool: Mapping[str, ReplacementDurations] = field(default_factory=dict)
    """The replacement durations from each pool's last rollout, keyed by `Kind name`."""
    last_copy_names: frozenset[str] = frozenset()
    """A copy of `DamageState.last_copy_names`, which must survive if an operator discards `run_state`."""
    lacks_last_copies: bool = field(default=False, compare=False)
    """Whether nothing has recorded them yet, because the Lease is missing or new. An empty list then proves nothing."""


def has_run_ended(lease_state: LeaseState, run: str) -> bool:
    """Return whether this run has recorded its result in the Lease."""
    last_run = lease_state.last_run
    if last_run is None or last_run.run_uid != run:
        return False
    return last_run.exit is not None


def is_run_under_way(lease_state: LeaseState, run: str) -> bool:
    """Return whether a step of this run has already supervised the rollout, and the run has not ended."""
    return bool(run) and lease_state.saved_by_run_uid == run and not has_run_ended(lease_state, run)


def collect_run_metrics(lease_state: LeaseState, run: str) -> dict[str, int]:
    """Return the run's metrics: machines replaced, most machines down at once, and remediation actions."""
    action_count = sum(record.run_uid == run and not record.is_refused_reboot for record in lease_state.remediations)
    run_state = lease_state.run_state
    if run_state is None or lease_state.saved_by_run_uid != run:
        return {"replaced": 0, "down": 0, "acts": action_count}
    return {
        "replaced": run_state.tally.replaced_count,
        "down": run_state.tally.peak_not_ready_count,
        "acts": action_count,
    }


def with_remediation(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state with a reboot or delete added to it.

    Assert that this machine has not had the same action before.
    """
    before = find_remediation(lease_state, record.machine_uid, record.action)
    assert before is None, f"once-only: second {record}, after {before}"
    return replace(lease_state, remediations=(*lease_state.remediations, record))


def with_remediation_state(lease_state: LeaseState, record: RemediationRecord, state: ActionState) -> LeaseState:
    records = []
    for stored in lease_state.remediations:
        if _is_same_action(stored, record):
            records.append(replace(stored, state=state))
        else:
            records.append(stored)
    return replace(lease_state, remediations=tuple(records))


def without_remediation(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state without the record of a reboot or delete that was definitely never sent."""
    assert record.state is ActionState.INTENDED
    kept = tuple(stored for stored in lease_state.remediations if not _is_same_action(stored, record))
    return replace(lease_state, remediations=kept)


def prune_remediations(lease_state: LeaseState, snapshot: Snapshot, gone: Collection[str]) -> LeaseState:
    """Return the Lease state without the records of reboots and deletes that are no longer needed.

    A record is dropped once its machine is gone and it no longer counts against the remediation budget. `gone` holds
    the UIDs of machines that were absent in several polls in a row. One absence is not enough, because it may only mean
    that a label was edited.
    """
    period_start = snapshot.taken_at - _BUDGET_PERIOD
    budgeted = find_budgeted_remediations(lease_state, snapshot)

    kept = []
    for record in lease_state.remediations:
        may_count = record.recorded_at > period_start or record in budgeted
        if may_count or record.is_unconfirmed or record.machine_uid not in gone:
            kept.append(record)
    return replace(lease_state, remediations=tuple(kept))


def find_remediation(lease_state: LeaseState, uid: str, action: Action) -> RemediationRecord | None:
    """Return the record of the machine's reboot or delete (`action`), or None.

    Each action is taken at most once per machine, not counting reboots that Talos refused.
    """
    for record in lease_state.remediations:
        if record.machine_uid == uid and record.action is action and not record.is_refused_reboot:
            return record
    return None


def find_refused_reboots(lease_state: LeaseState, uid: str) -> tuple[RemediationRecord, ...]:
    """Return the reboots of this machine that Talos refused, oldest first."""
    refused = []
    for record in lease_state.remediations:
        if record.machine_uid == uid and record.is_refused_reboot:
            refused.append(record)
    return tuple(refused)


def find_unconfirmed_remediation(lease_state: LeaseState) -> RemediationRecord | None:
    """Return the reboot or delete whose effect is not confirmed yet, or None."""
    return next((record for record in lease_state.remediations if record.is_unconfirmed), None)


def find_budgeted_remediations(lease_state: LeaseState, snapshot: Snapshot) -> tuple[RemediationRecord, ...]:
    """Return the remediation actions that count against the remediation budget.

    An action counts if it is less than 24 h old, or if its pool's `metadata.generation` has not changed since.
    """
    current_generations = pool_generations(snapshot.pools)
    period_start = snapshot.taken_at - _BUDGET_PERIOD

    budgeted = []
    for record in lease_state.remediations:
        if record.is_refused_reboot:
            continue
        is_pool_unchanged = current_generations.get(record.pool_uid) == record.pool_generation
        if record.recorded_at > period_start or is_pool_unchanged:
            budgeted.append(record)
    return tuple(budgeted)


def pool_generations(pools: Iterable[Pool]) -> dict[str, int]:
    """Return each pool's `metadata.generation`, by pool UID."""
    return {pool.uid: pool.generation for pool in pools}


def _is_same_action(left: RemediationRecord, right: RemediationRecord) -> bool:
    return (left.machine_uid, left.action, left.recorded_at) == (right.machine_uid, right.action, right.recorded_at)


def with_run_result(last: LastRun, result: Result) -> LastRun:
    """Return the record of a run with as much of its result as the Lease has room for."""
    return replace(
        last,
        exit=int(result.exit),
        message=result.reason_within(MAX_SENTENCE_BYTES),
        pause_commands=all_commands_or_none(result.commands, MAX_COMMANDS_BYTES),
        causes=shrink_findings(result.findings, MAX_CAUSES_BYTES),
        failure_label=result.label,
    )


def find_uncovered_failure(last: LastRun | None, run_uid: str, pool_uids: Collection[str]) -> LastRun | None:
    """Return the latest failed run that involved a pool outside this run's `pool_uids`, linked to the earlier ones.

    This run cannot fix those failures, so the Lease must keep them: at most one for each pool, and all but the latest
    in short. `last` is the result stored in the Lease, which may be this run's own.
    """
    if last is None:
        return None
    if last.run_uid == run_uid:
        return last.earlier_failed_run

    covered = set(pool_uids)
    failures = []
    for stored_run in last.with_earlier_runs():
        if stored_run.exit not in (None, Exit.DONE) and not covered.issuperset(stored_run.pool_generations):
            failures.append(stored_run)
            covered.update(stored_run.pool_generations)

    kept = None
    for failure in reversed(failures):
        kept = replace(failure, earlier_failed_run=_shortened(kept) if kept else None)
    return kept


def _shortened(run: LastRun) -> LastRun:
    message, causes = run.result.reason_within(_MAX_OLD_BYTES), shrink_findings(run.causes, _MAX_OLD_BYTES)
    return replace(run, message=message, causes=causes, pause_commands=())
