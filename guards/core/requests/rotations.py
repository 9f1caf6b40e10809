"""Decide whether the backstop starts the rotation of a control plane's certificates, which nobody has asked for.

Holding a rotation ends in an outage, so the default backstop starts it. Its run has only the control plane in its
scope, and its name says that it is a rotation. Preflight computes that name again, so the run cannot begin as any other
kind. `guards.core.rotation` keeps it from shipping a commit.
"""

from guards.core.gate.plan import plan
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.request_record import Ending, Origin, RequestRecord, RolloutRequest, control_plane_of
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rotation import rotation_due_since
from guards.parameters import Scope

ROTATION_SUFFIX = "-cert"
"""The end of the name of a rotation's run. Names are stored in the request."""


def is_rotation(request: RolloutRequest | None) -> bool:
    if request is None:
        return False
    return request.submission.origin is Origin.BACKSTOP and request.submission.name.endswith(ROTATION_SUFFIX)


def would_be_rotation(snapshot: Snapshot, record: RequestRecord, scope: Scope) -> bool:
    """Return whether the backstop's next run of this scope is a rotation, or continues one."""
    pool = control_plane_of(snapshot)
    if pool is None or scope is not Scope.CONTROL_PLANE:
        return False
    is_unfinished = is_rotation(record.request) and record.run_ending is not Ending.SUCCEEDED
    return is_unfinished or rotation_due_since(snapshot, pool) is not None


def is_rotation_wanted(poll: Poll, record: RequestRecord, lease_state: LeaseState) -> bool:
    """Return whether the gate holds a rotation that no stop, failure or upgrade leaves to a person."""
    pool = control_plane_of(poll.snapshot)
    if pool is None or pool.unknown_state_reasons or all(each.pool.uid != pool.uid for each in plan(poll)):
        return False
    due_since = rotation_due_since(poll.snapshot, pool)
    if due_since is None or record.rotation_baseline_at is None:
        return False
    if due_since < max(filter(None, (record.rotation_baseline_at, record.baseline_at))):
        return False
    if record.stop.holds(pool) or record.run_ending is Ending.FAILED or any(check_last_run(poll, lease_state)):
        return False
    # A repair takes the place of the request of a failed run, but does not end that failure.
    return not (record.request and record.request.is_repair and due_since < record.request.started_at)
