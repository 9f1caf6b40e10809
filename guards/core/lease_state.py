"""The state stored in the Cluster's Lease: all remediation actions, the last run's result and this run's progress.

A pod can die at any time, and the next pod or run must know what it did. `LeaseState` holds that knowledge, and
`guards.kube.lease.lock` stores it in the Lease's annotations.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Annotated

from guards.core.last_run import LastRun
from guards.core.run_state import RunState
from guards.shared.stored import stored_as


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
    machine_name: Annotated[str, stored_as("machine")]
    machine_uid: Annotated[str, stored_as("uid")]
    recorded_at: Annotated[datetime, stored_as("at")]
    run_uid: Annotated[str, stored_as("run")]
    """The UID of the Workflow that took the action."""
    pool_uid: Annotated[str, stored_as("pool")]
    """The UID of the machine's pool."""
    pool_generation: Annotated[int, stored_as("generation")]
    """The `metadata.generation` that the machine's pool had just before the machine was rebooted or deleted."""
    state: ActionState
    boot_time: int = 0
    """The machine's boot time before the reboot, in Unix seconds. 0 for a delete."""
    evidence: Annotated[str, stored_as("why")] = ""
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
        return f"{self.action} of {self.machine_name} at {self.recorded_at:%Y-%m-%d %H:%M:%S} UTC ({self.state})"


@dataclass(frozen=True, slots=True)
class ReplacementDurations:
    """The typical replacement durations of one pool, in whole seconds. A duration is None if there is no data."""

    replacement_duration: Annotated[timedelta | None, stored_as("turn")]
    """The time from the creation of one new machine to the creation of the next."""
    startup_duration: Annotated[timedelta | None, stored_as("starting")]
    """The time from the creation of a machine until it is Ready."""
    sample_size: Annotated[int, stored_as("machines")]
    """How many of the pool's machines were measured to get these typical durations."""


@dataclass(frozen=True, slots=True)
class LeaseState:
    """The complete state stored in the Lease.

    Immutable: each change creates a new value, which is written as a whole.
    """

    remediations: tuple[RemediationRecord, ...] = ()
    """The remediation actions of all runs, oldest first."""
    last_run: LastRun | None = None
    """The result of the last run."""
    saved_by_run_uid: str = ""
    """The UID of the Workflow that saved `run_state`."""
    saved_by_step: str = ""
    """The name of the Workflow step, such as `workers`, that saved `run_state`.

    If a different step loads that state, its progress timeout starts anew.
    """
    run_state: RunState | None = None
    durations_by_pool: Mapping[str, ReplacementDurations] = field(default_factory=dict)
    """The replacement durations from each pool's last rollout, keyed by `Kind name`."""
    last_copy_names: frozenset[str] = frozenset()
    """A copy of `RunState.last_copy_names`, which must survive if an operator discards `run_state`."""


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
    return {"replaced": run_state.replaced_count, "down": run_state.peak_not_ready_count, "acts": action_count}
