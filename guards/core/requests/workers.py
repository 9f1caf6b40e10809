"""Decide whether a triggered run may take workers.

The trigger fires for every edit of the control plane, also for one of `replicas`. A commit to the workers alone waits
for a person, and such an edit must not release it. So a triggered run takes workers in only two cases:

- Its change replaces or updates control-plane machines, or outdates only the successors of open replacements.
- It continues a rollout that was asked for, and the workers still have the specs of that request.

Otherwise its request has only the control plane in its scope. The run gives no worker a permit, and ends with
`new-run` if one waits. With `backstop: all`, a commit to the workers needs no person, so nothing is left out.

A commit to the control plane that is reverted before it has changed a machine gives no reason any more.
"""

from dataclasses import replace
from datetime import datetime, timedelta
from enum import Enum, auto

from guards.core.gate.machines.health import spec_applied_at
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import (
    HARMLESS_ENDINGS,
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    control_plane_of,
    fingerprint_specs,
    machine_spec_of,
    request_of_run,
)
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_truncated
from guards.parameters import AutomaticRuns, Parameters, Scope

_PROVIDER_TIMEOUT = timedelta(minutes=5)
"""How long a triggered run waits for the provider to compare its machines with a new spec."""


class WorkerClaim(Enum):
    """Why a triggered run may take workers."""

    NONE = auto()
    OWN_CHANGE = auto()
    CONTINUATION = auto()


def needs_claim(parameters: Parameters) -> bool:
    """Return whether a triggered run with these parameters must have a reason to take workers."""
    return parameters.enforce and parameters.scope is Scope.ALL and parameters.automatic_runs is not AutomaticRuns.ALL


def find_worker_claim(poll: Poll, record: RequestRecord, created_at: datetime) -> WorkerClaim:
    """Return why the triggered run that was created at this time may take workers. `record` does not have it yet."""
    control_plane = control_plane_of(poll.snapshot)
    if control_plane and _changes_machines(poll, control_plane, record, created_at):
        return WorkerClaim.OWN_CHANGE
    return WorkerClaim.CONTINUATION if _continues_a_request(poll, record) else WorkerClaim.NONE


def _changes_machines(poll: Poll, control_plane: Pool, record: RequestRecord, created_at: datetime) -> bool:
    """Return whether the edits that have had no run replace or update machines, or outdate only unproven workers.

    Outdated machines alone do not show that: an earlier commit or an expiring certificate can be the cause.
    """
    if control_plane.generation == 1:
        return False
    is_renewed = _renews_every_machine(poll, control_plane, created_at)
    if not record.handled_machine_spec:  # the earlier spec is unknown, so only the machines can tell
        request = _unfinished_request(record)
        if request is None:
            return is_renewed
        was_triggered = request.submission.origin is Origin.TRIGGER
        is_own_work = request.scope is Scope.WORKERS or _has_same_workers(poll, request)
        return (is_renewed and is_own_work) or (was_triggered and _has_only_unproven_workers_left(poll))

    if not _has_new_machine_spec(control_plane, record):
        return False
    is_pending = bool(control_plane.unknown_state_reasons) or has_machines_to_change(poll)
    return is_pending or is_renewed or _has_only_unproven_workers_left(poll)


def _has_new_machine_spec(control_plane: Pool, record: RequestRecord) -> bool:
    """Compare the parts that both specs have. An upgrade of the provider's API version renames one."""
    spec = machine_spec_of(control_plane)
    return any(spec.get(part, value) != value for part, value in record.handled_machine_spec.items())


def has_machines_to_change(poll: Poll) -> bool:
    """Return whether a control-plane machine is known to be outdated, or is being updated in place."""
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    return any(machine.outdated_reasons or machine.in_place_update_message for machine in machines)


def _renews_every_machine(poll: Poll, control_plane: Pool, created_at: datetime) -> bool:
    """Return whether no machine from before the edit stays as it is. Scaling keeps at least one.

    This also holds once the machines are done: they can be exempt, or an earlier run has followed the edit.
    """
    edited_at = min(created_at, control_plane.spec_changed_at or created_at)
    machines = poll.snapshot.machines_in_pool(control_plane)
    return bool(machines) and all(
        machine.outdated_reasons or machine.in_place_update_message or spec_applied_at(machine) >= edited_at
        for machine in machines
    )


def _has_only_unproven_workers_left(poll: Poll) -> bool:
    """Return whether workers are outdated, and each is the successor in an open replacement."""
    successor_names = {record.successor_name for record in tracked_records(poll).replacements}
    names = {machine.name for machine in poll.snapshot.machines_in_scope(Scope.WORKERS) if machine.outdated_reasons}
    return bool(names) and names <= successor_names


def _continues_a_request(poll: Poll, record: RequestRecord) -> bool:
    """Return whether the workers' present specs were asked for, by a rollout that this run may continue.

    That is a rollout of control-plane machines, one that has made way for this run, or one that the backstop would
    have continued without this edit.
    """
    request = _unfinished_request(record)
    if request is None or request.scope is Scope.CONTROL_PLANE or not _has_same_workers(poll, request):
        return False
    if request.changes_control_plane or record.run_ending is Ending.CHANGED:
        return True
    return record.run_ending in HARMLESS_ENDINGS and poll.parameters.automatic_runs is AutomaticRuns.CONTINUE


def _unfinished_request(record: RequestRecord) -> RolloutRequest | None:
    if record.request is None or record.request.is_repair or record.run_ending is Ending.SUCCEEDED:
        return None
    return record.request


def _has_same_workers(poll: Poll, request: RolloutRequest) -> bool:
    return fingerprint_specs(poll.snapshot).workers == request.spec_fingerprints.workers


def record_withdrawn_change(poll: Poll, record: RequestRecord) -> RequestRecord:
    """Take the workers out of an automatic request whose commit was reverted before it had changed a machine."""
    request, control_plane = _unfinished_request(record), control_plane_of(poll.snapshot)
    if request is None or control_plane is None or not request.submission.origin.is_automatic:
        return record
    if not (request.changes_control_plane and _has_new_machine_spec(control_plane, record)):
        return record
    machines = poll.snapshot.machines_in_pool(control_plane)
    has_begun = any(spec_applied_at(machine) >= request.submission.created_at for machine in machines)
    if has_begun or has_machines_to_change(poll) or _has_only_unproven_workers_left(poll):
        return record
    return replace(record, request=replace(request, scope=Scope.CONTROL_PLANE, changes_control_plane=False))


def wait_for_provider(poll: Poll) -> Finding | None:
    """Return what a run waits for before it records its request, if it cannot tell yet what its change replaces."""
    control_plane = control_plane_of(poll.snapshot)
    if not (poll.parameters.tcp_generation and needs_claim(poll.parameters)) or control_plane is None:
        return None
    if not control_plane.unknown_state_reasons or has_machines_to_change(poll):
        return None
    if not poll.snapshot.cluster.control_plane_initialized or poll.blocking_pauses:
        return None  # the provider will not answer
    if poll.now - poll.run_state.started_at >= _PROVIDER_TIMEOUT:
        return None
    reasons = join_truncated(control_plane.unknown_state_reasons)
    return Finding(rule="", text=f"waiting to see whether {control_plane} has machines to replace: {reasons}")


def leaves_workers(record: RequestRecord, parameters: Parameters) -> bool:
    """Return whether this is an automatic run of the whole cluster whose request leaves out the workers."""
    request = request_of_run(record, parameters.workflow_uid)
    if request is None:
        return False
    is_narrowed = parameters.scope is Scope.ALL and request.scope is Scope.CONTROL_PLANE
    return request.submission.origin.is_automatic and is_narrowed
