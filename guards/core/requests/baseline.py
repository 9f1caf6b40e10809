"""Keep an installation or an upgrade of this tool from starting a rollout.

The *baseline* is the time since which a Cluster has had its present backstop and gate: the later of the creation times
of the CronWorkflow and the RolloutPermit. Nothing starts by itself for a change or an interrupted run that is older,
because somebody may be holding it back. A person's run starts it, and so does a new commit to the control plane.

`admission` applies that to triggered runs, `lost_events` to the runs that the backstop starts in their place, and
`continuation` to its other runs. The backstop stores the baseline in the `RequestRecord`, so that advice knows it too.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.model import Snapshot
from guards.core.request_record import RequestRecord


def find_baseline(record: RequestRecord, snapshot: Snapshot, backstop_created_at: datetime | None) -> datetime | None:
    gate_created_at = snapshot.gate.created_at if snapshot.gate else None
    return max(filter(None, (record.baseline_at, gate_created_at, backstop_created_at)), default=None)


def with_baseline(record: RequestRecord, snapshot: Snapshot, backstop_created_at: datetime | None) -> RequestRecord:
    return replace(record, baseline_at=find_baseline(record, snapshot, backstop_created_at))


def is_before(time: datetime | None, baseline: datetime | None) -> bool:
    """Return whether both times are known, and the first is earlier."""
    return time is not None and baseline is not None and time < baseline


def predates_baseline(record: RequestRecord) -> bool:
    """Return whether the last run began, or work was already waiting, before the baseline."""
    started_at = record.request.started_at if record.request else None
    return is_before(started_at, record.baseline_at) or is_before(record.waiting_since, record.baseline_at)
