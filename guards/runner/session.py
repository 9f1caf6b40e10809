"""Persist a step's state in the Cluster's Lease, so that a restarted pod continues where the previous one stopped.

The Lease is also the lock that lets only one run act on a Cluster, and `LeaseSession.lock` is that lock. A step calls
`inherit_lease_state`, then `reacquire` if the run is already under way, and `begin`. It calls `renew_and_store` at
every poll, and ends with `finish` or `suspend`.

A session never gives up the Lease, because the run's next step needs it. The Workflow's exit handler does that, with
`release_lease`. Both record how the run has ended, because the next run depends on it.

The `RunState` is what one run remembers between polls. The `LeaseState` contains it, along with the history that later
runs inherit. That history names the machines that may hold the *last copy* of replicated data, because they were down
while another machine was down or wiped. It also lists reboots and deletes, until their Machine is gone for good.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.checkpoint import (
    extract_persisted_state,
    is_same_state,
    restore_run_state,
    state_for_suspension,
    with_history,
)
from guards.core.lease_state import (
    LastRun,
    LeaseState,
    find_uncovered_failure,
    is_run_under_way,
    prune_remediations,
    with_run_result,
)
from guards.core.model import Snapshot
from guards.core.observations import PollStreak, WorkflowState, extend_streak
from guards.core.poll import Poll
from guards.core.rollout.rules.last_run import supervised_generations
from guards.core.rollout.tracking.replacements import updated_paces
from guards.core.run_state import RunState, record_action_as_progress
from guards.core.verdict import Result, Wait
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.nodes import count_attempts
from guards.kube.argo.run_status import read_active_deadline
from guards.kube.errors import Conflict, Forbidden, KubeError, Unreachable
from guards.kube.lease.annotations import fits_in_lease
from guards.kube.lease.lock import OUTCOME_RETRY_SECONDS, OUTCOME_TIMEOUT, RENEW_INTERVAL, LeaseLock, LeaseLost
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import SCOPES, Parameters, Scope
from guards.runner import requests
from guards.shared.durations import format_duration

_GONE_POLLS = 3
_GONE_PERIOD = timedelta(seconds=30)
"""How long a Machine must be missing before it counts as gone, over at least `_GONE_POLLS` consecutive polls.

A brief absence proves nothing: a Machine also disappears from the list while someone edits its label and then restores
it.
"""


class LeaseSession:
    """Holds the Cluster's Lease for one step and persists the run state in it, on a best-effort basis.

    Without the Lease, a step that only monitors keeps running, but loses more state if its pod restarts.
    """

    renew_every = RENEW_INTERVAL
    argo_deadline = timedelta(0)  # after which Argo fails the Workflow; only the pod that begins a run reads it

    def __init__(
        self, cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: Parameters, step: Scope
    ) -> None:
        self.lock = LeaseLock(cluster, clock, parameters)
        self._cluster = cluster
        self._clock = clock
        self._journal = journal
        self.parameters = parameters
        self.scope = step
        self.workflow_state = WorkflowState()
        self._renewal_tried_at: datetime | None = None
        self._stored_run_state: RunState | None = None
        self._absences = _MachineAbsences()
        self._last_problem = ""
        self._inherited_last_copies: frozenset[str] = frozenset()  # listed in the Lease, and not yet in the run state

    @property
    def not_held_reason(self) -> str | None:
        """Return why this run may not act now, or None if it holds the Lease."""
        if self.lock.is_held:
            return None
        return self.lock.lost_reason or self._last_problem or "the Lease is not held"

    def remediation_summary(self) -> str:
        """Return a note for the status message that lists this run's reboots and deletes. Empty if there were none."""
        actions = []
        for remediation in self.lock.lease_state.remediations:
            if remediation.run_uid == self.parameters.workflow_uid:
                actions.append(str(remediation))
        return f"this run did: {', '.join(actions)}" if actions else ""

    def inherit_lease_state(self, stored: LeaseState) -> None:
        """Remember what the step has already read from the Lease. This must be called before `begin`.

        If `begin` cannot read the Lease, the run would otherwise start without the history of earlier runs, and
        overwrite that history once it acquires the Lease.
        """
        self.lock.previous_state = stored

    def reacquire(self) -> None:
        """Reacquire the Lease for a run that is already in progress. This must be called before `begin`.

        API errors propagate, because a step that continued without the Lease would overwrite the state stored in it.
        """
        self._record_acquire_result(self.lock.acquire(first_pod=False))

    def begin(self, first_snapshot: Snapshot) -> RunState:
        """Return the RunState to start from: the one that an earlier pod of this run stored, or a new one."""
        return replace(self._initial_state(first_snapshot), workflow=self.workflow_state)

    def with_inherited_copies(self, run_state: RunState) -> RunState:
        """Return the run state for the next poll. Another run may have recorded last copies after this one began."""
        inherited_names = self._inherited_last_copies
        self._inherited_last_copies = frozenset()
        if not inherited_names:
            return run_state
        names = run_state.damage.last_copy_names | inherited_names
        return replace(run_state, damage=replace(run_state.damage, last_copy_names=names))

    def _initial_state(self, first_snapshot: Snapshot) -> RunState:
        """Acquire the Lease, and resume the run state in it if it is this run's. Otherwise start a new one."""
        self._try_acquire()
        lease_state = self.lock.lease_state
        new_state = RunState(started_at=first_snapshot.taken_at)
        if not self.lock.is_held:
            return with_history(new_state, self.lock.previous_state)

        # After `argo retry` the run is no longer under way, so its timeout starts anew.
        is_under_way = is_run_under_way(lease_state, self.parameters.workflow_uid)
        if lease_state.run_state is None or not is_under_way:
            return with_history(new_state, lease_state)
        if self.lock.renewed_at is None:  # it is unknown when an earlier pod last renewed the Lease
            return RunState(started_at=first_snapshot.taken_at, has_lost_state=True)

        run_state = restore_run_state(lease_state.run_state, self.lock.renewed_at, first_snapshot.taken_at)
        if run_state.has_lost_state:  # G4 is an exception to the budget, see docs/rules.md
            self._note_problem(
                "an earlier pod's state was too large for the Lease: G4 cannot use it, and remediation is disabled"
            )

        if lease_state.saved_by_step == str(self.scope) or not run_state.progress.last_progress_by_scope:
            return run_state
        # The state comes from the run's previous step. The start of this step counts as progress.
        return record_action_as_progress(
            run_state, self.scope, first_snapshot.taken_at, f"waiting for {self.scope} began"
        )

    def renew_and_store(self, poll: Poll) -> None:
        """Renew the Lease if RENEW_INTERVAL has passed, and store the run state in it if that has changed.

        Most calls write nothing, so this is cheap to call often.
        """
        self._absences.count(poll.snapshot, self.lock.lease_state)
        now = self._clock.now()
        is_renewal_due = self._renewal_tried_at is None or now - self._renewal_tried_at >= RENEW_INTERVAL
        if is_renewal_due:
            self._renewal_tried_at = now
            self._try_acquire()
        if self.lock.is_held and (is_renewal_due or self._has_unsaved_changes(poll)):
            self.store(self.build_lease_state(poll))

    def _has_unsaved_changes(self, poll: Poll) -> bool:
        if self._stored_run_state is None:
            return True
        return not is_same_state(extract_persisted_state(poll.run_state), self._stored_run_state)

    def with_start_advice(self, poll: Poll, result: Result) -> Result:
        return requests.with_start_advice(self._cluster, poll, result, self.lock.lease_state)

    def finish(self, poll: Poll, result: Result) -> str:
        """Store the step's result, with retries. Return a note for the status message if that failed, else ""."""
        self._try_acquire()
        final_state = replace(self.build_lease_state(poll), last_run=self._last_run(poll, result))
        return self._store_with_retries(final_state)

    def suspend(self, poll: Poll, wait: Wait) -> None:
        """Store the state that the next pod needs. A suspended run keeps both the Lease and its Argo mutex."""
        run_state = state_for_suspension(poll.run_state, wait, poll.snapshot.server_time)
        self._store_with_retries(replace(self.build_lease_state(poll), run_state=run_state))

    def _store_with_retries(self, final_state: LeaseState) -> str:
        """Store the state while the Lease is held. Return a note for the status message if time runs out, else ""."""
        deadline = self._clock.now() + OUTCOME_TIMEOUT
        while self.lock.is_held:
            if self.store(replace(final_state, remediations=self.lock.lease_state.remediations)):
                return ""
            if self._clock.now() >= deadline:
                duration = format_duration(OUTCOME_TIMEOUT)
                return f"this outcome could not be stored in the Lease for {duration}: the next run will not see it"
            self._clock.wait(OUTCOME_RETRY_SECONDS)
        return ""

    def store(self, lease_state: LeaseState) -> bool:
        """Write the state to the Lease. Return False if the write failed or its outcome is unknown."""
        try:
            self.lock.write(lease_state)
        except (KubeError, LeaseLost) as error:
            self._note_problem(f"{error}; remediation is suspended until it is acquired")
            return False
        self._stored_run_state = lease_state.run_state
        if not fits_in_lease(lease_state):
            self._note_problem(
                "the state is too large to persist: after a pod restart, G4 cannot use it and remediation is disabled"
            )
        return True

    def build_lease_state(self, poll: Poll) -> LeaseState:
        """Return the state to store in the Lease, updated with the run state from this poll."""
        gone_uids = self._absences.gone_uids(poll)
        return replace(
            prune_remediations(self.lock.lease_state, poll.snapshot, gone_uids),
            saved_by_run_uid=self.parameters.workflow_uid,
            saved_by_step=str(self.scope),
            run_state=extract_persisted_state(poll.run_state),
            last_run=self._last_run(poll, result=None),
            durations_by_pool=updated_paces(self.lock.lease_state.durations_by_pool, poll),
            last_copy_names=poll.run_state.damage.last_copy_names | self._inherited_last_copies,
        )

    def _last_run(self, poll: Poll, result: Result | None) -> LastRun:
        """Return this run's summary for the next run to read. `result` is None while the step is still running."""
        last_run = _build_last_run(self.parameters, poll, result, self.lock.lease_state.last_run, self._clock.now())
        if result and _ends_run(result, poll, self.scope):
            return with_run_result(last_run, result)
        return last_run

    def _try_acquire(self) -> None:
        """Try to acquire the Lease, unless it is held or lost for good. A failure is only logged."""
        if self.lock.is_held or self.lock.lost_reason:
            return
        try:
            workflow = self._cluster.get(WORKFLOW, self.parameters.workflow_namespace, self.parameters.workflow_name)
            self.argo_deadline = read_active_deadline(workflow)
            # Only a run's first pod may start afresh. If a later pod finds the Lease deleted or taken over, it cannot
            # know what has happened meanwhile.
            pod_count = count_attempts(workflow, [str(scope) for scope in SCOPES])
            problem = self.lock.acquire(first_pod=pod_count <= 1)
        except KubeError as error:
            problem = str(error)
        self._record_acquire_result(problem)

    def _record_acquire_result(self, problem: str | None) -> None:
        """Log why the Lease was not acquired or, if it was, inherit the last copies that it lists."""
        if problem:
            self._note_problem(f"{problem}; remediation is suspended until it is acquired")
        else:
            self._inherited_last_copies = self.lock.lease_state.last_copy_names

    def _note_problem(self, problem: str) -> None:
        """Keep the problem for `not_held_reason`, and log it unless it repeats the last one."""
        if problem != self._last_problem:
            self._last_problem = problem
            self._journal.log_line(self._clock.now(), f"the Lease: {problem}")


class NoOpLeaseSession:
    """A no-op Lease session for use outside a Workflow: it stores and restores nothing."""

    renew_every = timedelta.max
    argo_deadline = timedelta(0)

    def __init__(self, step: Scope) -> None:
        self.scope = step

    def begin(self, first_snapshot: Snapshot) -> RunState:
        return RunState(started_at=first_snapshot.taken_at)

    def with_inherited_copies(self, run_state: RunState) -> RunState:
        return run_state

    def renew_and_store(self, poll: Poll) -> None:
        """Do nothing. A step that runs outside a Workflow has no Lease to renew or to store its state in."""

    def suspend(self, poll: Poll, wait: Wait) -> None:
        """Do nothing: this run is not part of an Argo Workflow, so it cannot be suspended."""

    def remediation_summary(self) -> str:
        return ""

    def with_start_advice(self, poll: Poll, result: Result) -> Result:
        return result

    def finish(self, poll: Poll, result: Result) -> str:
        return ""


Session = LeaseSession | NoOpLeaseSession


def _build_last_run(
    parameters: Parameters, poll: Poll, result: Result | None, previous: LastRun | None, now: datetime
) -> LastRun:
    """Return the record of this run, still without an exit code. `result` is None while the step runs."""
    # The pools that the run rolls out.
    pool_uids = [] if parameters.keeps_specs else [pool.uid for pool in poll.pools]
    return LastRun(
        run_uid=parameters.workflow_uid,
        workflow_name=parameters.workflow_name,
        pool_generations=supervised_generations(poll, ended_by_hook=_is_hook_failure(result)),
        exit=None,
        message="it did not say how it ended",
        recorded_at=now,
        earlier_failed_run=find_uncovered_failure(previous, parameters.workflow_uid, pool_uids),
    )


def _ends_run(result: Result, poll: Poll, scope: Scope) -> bool:
    """Return whether a step's result is also the run's: the step has failed, or it is the last one."""
    scopes = poll.scopes_with_pools
    is_last_step = bool(scopes) and scopes[-1] == scope
    return result.exit is not Exit.DONE or is_last_step


def _is_hook_failure(result: Result | None) -> bool:
    """Return whether the step has ended with a failed hook as its main cause."""
    if result is None or result.exit is not Exit.REFUSED:
        return False
    causes = result.findings
    return bool(causes) and causes[0].rule == "hook"


def release_lease(cluster: ManagementCluster, clock: Clock, parameters: Parameters, result: Result) -> str:
    """Release the Lease when the Workflow exits, and store the run's result in it if no step could.

    Transient errors are retried for OUTCOME_TIMEOUT. Return "" on success, or else an error text to append to the run's
    status message.
    """
    last_run = None
    if result.exit is not Exit.BUG:  # otherwise the run's outcome is unknown
        this_run = LastRun(
            run_uid=parameters.workflow_uid,
            workflow_name=parameters.workflow_name,
            pool_generations={},
            exit=None,
            message="",
            recorded_at=clock.now(),
        )
        last_run = with_run_result(this_run, result)

    deadline = clock.now() + OUTCOME_TIMEOUT
    while True:
        try:
            LeaseLock(cluster, clock, parameters).release(last_run)
        except Forbidden:  # no step held it, or one already failed with this error; the next run takes it over
            return ""
        except KubeError as error:
            is_transient = isinstance(error, Unreachable | Conflict)
            if clock.now() >= deadline or not is_transient:
                return f"the Lease could not be released: {error}"
        else:
            return ""
        clock.wait(OUTCOME_RETRY_SECONDS)


class _MachineAbsences:
    """Tracks for how long each Machine that was rebooted or deleted has been missing."""

    def __init__(self) -> None:
        self._by_uid: Mapping[str, PollStreak] = {}
        self._counted_at: datetime | None = None

    def count(self, snapshot: Snapshot, lease_state: LeaseState) -> None:
        """Note which Machines are missing from the snapshot. The same snapshot counts only once."""
        if snapshot.taken_at == self._counted_at:
            return
        self._counted_at = snapshot.taken_at
        absent = {record.machine_uid for record in lease_state.remediations}
        if absent:
            absent -= {machine.uid for machine in snapshot.machines}
        self._by_uid = {uid: extend_streak(self._by_uid.get(uid), snapshot.taken_at) for uid in absent}

    def gone_uids(self, poll: Poll) -> list[str]:
        return [uid for uid, absence in self._by_uid.items() if absence.has_lasted(poll.now, _GONE_POLLS, _GONE_PERIOD)]
