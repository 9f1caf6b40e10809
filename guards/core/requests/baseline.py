"""Keep an installation or an upgrade of this tool from starting a rollout.

The *baseline* is the time since which a Cluster has had its present backstop and gate: the later of the creation times
of the CronWorkflow and the RolloutPermit. Nothing starts by itself for a change or an interrupted run that is older,
because somebody may be holding it back. A person's run starts it, and so does a new commit to the control plane.

`admission` applies that to triggered runs, `lost_events` to the runs that the backstop starts in their place, and
`continuation` to its other runs. The backstop stores the baseline in the `RequestRecord`, so that advice knows it too.

An upgrade need not move the baseline. So `rotations` also have their own, the first pass that could have started one.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.model import Snapshot
from guards.core.request_record import RequestRecord, control_plane_of, known_generation, with_generation


def find_baseline(record: RequestRecord, snapshot: Snapshot, backstop_created_at: datetime | None) -> datetime | None:
    gate_created_at = snapshot.gate.created_at if snapshot.gate else None
    return max(filter(None, (record.baseline_at, gate_created_at, backstop_created_at)), default=None)


def waiting_before_backstop(
    record: RequestRecord, snapshot: Snapshot, backstop_created_at: datetime | None
) -> datetime | None:
    """Return since when the control plane has been outdated, if its generation may be older than a new backstop.

    A new label moves `spec_changed_at`. So until the record has the baseline, nothing tells an old generation from a
    commit on top of it.
    """
    control_plane = control_plane_of(snapshot)
    if control_plane is None or control_plane.generation <= known_generation(record, snapshot):
        return None
    is_backstop_new = record.baseline_at is None or is_before(record.baseline_at, backstop_created_at)
    since = control_plane.rolling_out_since
    return since if is_backstop_new and is_before(since, backstop_created_at) else None


def with_baseline(record: RequestRecord, snapshot: Snapshot, backstop_created_at: datetime | None) -> RequestRecord:
    """Return the record with the baseline. A generation that may be older is marked as handled in the same write."""
    if since := waiting_before_backstop(record, snapshot, backstop_created_at):
        record = replace(with_generation(record, snapshot), waiting_since=since)
    if record.rotation_baseline_at is None and any(pool.cert_rotation_lead_time for pool in snapshot.pools):
        record = replace(record, rotation_baseline_at=snapshot.server_time)
    return replace(record, baseline_at=find_baseline(record, snapshot, backstop_created_at))


def is_before(time: datetime | None, baseline: datetime | None) -> bool:
    """Return whether both times are known, and the first is earlier."""
    return time is not None and baseline is not None and time < baseline


def predates_baseline(record: RequestRecord) -> bool:
    """Return whether the last run began, or work was already waiting, before the baseline."""
    started_at = record.request.started_at if record.request else None
    return is_before(started_at, record.baseline_at) or is_before(record.waiting_since, record.baseline_at)
