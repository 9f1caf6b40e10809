"""Decide which run the backstop may start for a Cluster that has work left, and no active run.

The backstop is a periodic Workflow that looks for rollouts which lack a run. It may start a run in three cases:

- The last run ended for a harmless reason, such as a lost pod. The backstop continues it with the same arguments, but
  only for the specs that it was started for.
- With `backstop: all`, there is a new change that triggers no run, such as a commit to the workers alone.
- Only expiring certificates have outdated the control plane (`rotations`).

The backstop never continues a stopped pool, `left_pools`, a failure, a repair run or a run from before the `baseline`.
Each of its executions is called a "pass".

The `RequestRecord` keeps the last run's request (who started it, with which arguments, for which specs) and its ending.
`request.scope` is what that run covered. `request.requested_scope` is what a person or the trigger first asked for.

A pass calls `record_backstop_pass` first. If work is waiting, it creates the run that `choose_run` returns.
`next_start` makes the same two calls, so advice promises no other run.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from guards.core.gate.plan import plan
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll, is_available
from guards.core.request_record import (
    HARMLESS_ENDINGS,
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    control_plane_of,
    fingerprint,
    fingerprint_specs,
    known_generation,
    with_generation,
    with_request,
)
from guards.core.requests.baseline import predates_baseline
from guards.core.requests.left_pools import has_only_left_work, with_left_pools
from guards.core.requests.rotations import ROTATION_SUFFIX, is_rotation, is_rotation_wanted, would_be_rotation
from guards.core.rollout.advance import build_first_poll
from guards.core.rollout.preflight import preflight
from guards.core.rollout.rules.outlook import has_work_left, scope_for_next_run, scopes_with_work
from guards.core.rollout.tracking.completion import describe_unfinished
from guards.core.stops.pools import is_all_work_stopped
from guards.core.verdict import Decision
from guards.parameters import KNOBS, Parameters, Scope, scope_of_pool_name
from guards.shared.naming import run_name_prefix
from guards.subcommand_parameters import BackstopStarts

SPEC_QUIET_PERIOD = timedelta(minutes=10)
"""How long the specs must be unchanged before a commit counts as fully applied.

Argo CD may apply the workers first, and change the control plane in a later sync wave.
"""
_MAX_RUNS_WITHOUT_PROGRESS = 2
"""The backstop gives up after this many of its runs in a row have replaced nothing."""


@dataclass(frozen=True, slots=True)
class ChosenRun:
    """The run that the backstop wants to start."""

    name: str
    arguments: Mapping[str, str]
    is_refused: bool  # its preflight would not let it roll, so the backstop does not create it yet


def record_backstop_pass(poll: Poll, record: RequestRecord) -> RequestRecord:
    """Return the record updated with the time since which work has been waiting for a run.

    Once the rollout is complete, the request is dropped, so that it cannot justify a run for a later change.
    """
    snapshot = poll.snapshot
    record = with_left_pools(poll, record)
    if has_work_left(poll):
        waiting_since = record.waiting_since or snapshot.server_time
        return replace(record, waiting_since=waiting_since)
    if not have_specs_settled(snapshot) or describe_unfinished(snapshot, poll.scopes_with_pools):
        return replace(record, waiting_since=None)  # not complete yet, so keep the request and its ending

    without_request = with_request(record, snapshot, None)
    return with_generation(without_request, snapshot)


def choose_run(poll: Poll, record: RequestRecord, lease_state: LeaseState, starts: BackstopStarts) -> ChosenRun | None:
    """Return the run that the backstop wants to start, if any. `poll` has the Cluster's default parameters."""
    arguments = arguments_of_next_run(poll, record, lease_state, starts) if record.waiting_since else None
    if arguments is None:
        return None
    try:
        parameters = _with_arguments(poll.parameters, arguments)
    except ValueError:
        return None  # another release has stored them, so a person must submit
    run_poll = build_first_poll(poll.snapshot, lease_state, parameters)
    result = preflight(run_poll, lease_state, newer_run=None, holder=None)
    name = next_run_name(poll.snapshot, record, run_poll.parameters)
    return ChosenRun(name, arguments, is_refused=result.decision is not Decision.ROLL)


def _with_arguments(parameters: Parameters, arguments: Mapping[str, str]) -> Parameters:
    parsed = Parameters.model_validate({"clusterName": parameters.cluster_name, **arguments})
    fields = [knob.field_name for knob in KNOBS if knob.name in arguments]
    return parameters.model_copy(update={field: getattr(parsed, field) for field in fields})


def arguments_of_next_run(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, starts: BackstopStarts
) -> dict[str, str] | None:
    """Return the arguments of the run that the backstop may start, or None. Preflight may still refuse it."""
    snapshot = poll.snapshot
    if starts not in (BackstopStarts.CONTINUE, BackstopStarts.ALL):
        return None  # the other settings at most make up for missed triggers, see `lost_events`
    if record.cluster_uid not in ("", snapshot.cluster.uid) or snapshot.backup_restore_evidence:
        return None  # the record is not this Cluster's, or comes from a backup and may lack a later stop
    if record.stop.is_lease_lost:
        return None
    if record.pending_run_name:
        return None  # the backstop's last run ended before its preflight, so a person may have terminated it
    return _arguments_for_a_request(poll, record, lease_state, starts) or _rotation_arguments(poll, record, lease_state)


def _rotation_arguments(poll: Poll, record: RequestRecord, lease_state: LeaseState) -> dict[str, str] | None:
    request = record.request
    is_unfinished = request is not None and record.run_ending is not Ending.SUCCEEDED
    if request and is_unfinished and not _allows_another_run(request, record, poll.snapshot, lease_state):
        return None
    is_due = is_rotation_wanted(poll, record, lease_state) and _can_start_unattended(poll)
    return {"scope": Scope.CONTROL_PLANE.value} if is_due else None


def _arguments_for_a_request(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, starts: BackstopStarts
) -> dict[str, str] | None:
    """Return the arguments of a run that continues the last one, or that `backstop: all` asks for."""
    snapshot = poll.snapshot
    request = record.request
    if not record.cluster_uid:
        return None  # no run is recorded, and no pass has seen the Cluster at rest
    if is_all_work_stopped(poll, record) or predates_baseline(record):
        return None
    if request and not _allows_another_run(request, record, snapshot, lease_state):
        return None

    if has_only_left_work(poll, record):
        return None

    is_interrupted = record.run_ending in HARMLESS_ENDINGS
    may_widen = starts is BackstopStarts.ALL and not (request and request.pool_names and is_interrupted)
    if may_widen and _is_a_new_change(poll, record) and _can_start_unattended(poll):
        return _arguments_for_a_change(poll, record)
    if request and is_interrupted and (scope := _scope_to_continue(poll, request)):
        names = [name for name in request.pool_names if scope in (Scope.ALL, scope_of_pool_name(name))]
        return {**request.submission.arguments, "scope": scope.value} | ({"pools": ",".join(names)} if names else {})
    return None


def _allows_another_run(
    request: RolloutRequest, record: RequestRecord, snapshot: Snapshot, lease_state: LeaseState
) -> bool:
    """Return whether the backstop may start any run after the run of this request."""
    if request.is_repair or request.submission.origin is Origin.OWN_WORKFLOW:
        return False
    run_state = lease_state.run_state
    if (
        run_state
        and lease_state.saved_by_run_uid == request.submission.uid
        and run_state.cluster.backup_restore_evidence
    ):
        # That run has seen the Cluster being restored, so the record may lack a stop made after the backup.
        return False
    # The backstop only estimates how many control-plane machines are outdated, whereas the last run has counted them.
    return (
        max(count_runs_without_progress(snapshot, record), request.no_progress_run_count) < _MAX_RUNS_WITHOUT_PROGRESS
    )


def _scope_to_continue(poll: Poll, request: RolloutRequest) -> Scope | None:
    """Return the part of the request's scope whose specs are unchanged, or None if that part has no work left.

    For example, if the workers have changed since a run of the whole cluster, only the control plane continues.
    """
    fingerprints = fingerprint_specs(poll.snapshot)
    is_unchanged = {
        Scope.CONTROL_PLANE: fingerprints.control_plane == request.spec_fingerprints.control_plane,
        Scope.WORKERS: fingerprints.workers == request.spec_fingerprints.workers,
    }
    if request.scope is Scope.ALL and all(is_unchanged.values()):
        return Scope.ALL

    # The control plane rolls out first, so a run of the whole cluster never continues with the workers alone.
    first_scope = Scope.CONTROL_PLANE if request.scope is Scope.ALL else request.scope
    if is_unchanged[first_scope] and first_scope in scopes_with_work(poll):
        return first_scope
    return None


def _is_a_new_change(poll: Poll, record: RequestRecord) -> bool:
    """Return whether the work left comes from a commit to the workers, or from a certificate rotation.

    False for the work that a failed run has left, and for machines outside the scope that a person chose.
    """
    if record.run_ending is Ending.FAILED:
        return False

    control_plane = control_plane_of(poll.snapshot)
    if control_plane and control_plane.generation > known_generation(record, poll.snapshot):
        return False  # a change of the control plane gets its run from the trigger

    request = record.request
    has_same_workers = request and request.spec_fingerprints.workers == fingerprint_specs(poll.snapshot).workers
    if is_rotation(request) and has_same_workers:
        return False  # what the rotation has left was waiting for a person before it
    if request is None or request.requested_scope is Scope.ALL:
        return True
    # A person has limited the rollout to one scope, so all of the work must be within it.
    return scopes_with_work(poll) == {request.requested_scope}


def _arguments_for_a_change(poll: Poll, record: RequestRecord) -> dict[str, str]:
    """Return the arguments of a run for a new change, within any scope that a person has asked for."""
    request = record.request
    if request is None:
        return {"scope": scope_for_next_run(poll).value}

    scope = request.requested_scope
    if scope is Scope.ALL:
        scope = scope_for_next_run(poll)
    if record.run_ending is Ending.SUCCEEDED:
        return {"scope": scope.value}
    # The last run has not finished its work, so the limits in its arguments still apply.
    return {**request.submission.arguments, "scope": scope.value}


def _can_start_unattended(poll: Poll) -> bool:
    """Return whether a new rollout may start unattended: the specs have settled, and all machines are available."""
    snapshot = poll.snapshot
    if poll.parameters.enforce and not plan(poll):
        return False  # there is nothing to remove, only a replacement to finish, such as a MachineHealthCheck's
    return have_specs_settled(snapshot) and all(is_available(machine) for machine in snapshot.machines)


def have_specs_settled(snapshot: Snapshot) -> bool:
    """Return whether no pool's spec is known to have changed within `SPEC_QUIET_PERIOD`."""
    change_times = [pool.spec_changed_at for pool in snapshot.pools if pool.spec_changed_at]
    return all(snapshot.server_time - changed_at >= SPEC_QUIET_PERIOD for changed_at in change_times)


def count_outdated(snapshot: Snapshot, scope: Scope) -> int:
    return sum(bool(machine.outdated_reasons) for machine in snapshot.machines if scope in (Scope.ALL, machine.scope))


def count_runs_without_progress(snapshot: Snapshot, record: RequestRecord) -> int:
    """Count the backstop's latest runs that have replaced nothing."""
    request = record.request
    if request is None or request.submission.origin is not Origin.BACKSTOP:
        return 0
    if record.run_ending is Ending.HOLD:
        return 0  # the operator's hold annotation has ended the run
    if is_rotation(request) and record.run_ending is Ending.SUCCEEDED:
        return 0  # further machines have become due since
    if count_outdated(snapshot, request.scope) < request.outdated_count:
        return 0

    have_workers_changed = fingerprint_specs(snapshot).workers != request.spec_fingerprints.workers
    if have_workers_changed and request.scope is not Scope.CONTROL_PLANE:
        return 0  # a new commit has changed which machines are outdated, so the counts are not comparable
    return request.no_progress_run_count + 1


def next_run_name(snapshot: Snapshot, record: RequestRecord, parameters: Parameters) -> str:
    """Return the name for the backstop's next run, which contains a hash of the facts that justify the run.

    Preflight computes the name again. If it differs, a commit, a stop or another run came in between, and the run ends.
    `parameters` are those of that run, which in watch mode reads only the pools in its scope.
    """
    earlier_run = record.request.submission.uid if record.request else ""
    pools = tuple(pool for pool in snapshot.pools if parameters.reads(pool.scope))
    fingerprints = fingerprint_specs(replace(snapshot, pools=pools))
    facts = [snapshot.cluster.uid, earlier_run, str(record.run_ending), str(record.waiting_since)]
    name = run_name_prefix(snapshot.cluster.name) + fingerprint(
        *facts, fingerprints.control_plane, fingerprints.workers
    )
    return name + ROTATION_SUFFIX if would_be_rotation(snapshot, record, parameters.scope) else name
