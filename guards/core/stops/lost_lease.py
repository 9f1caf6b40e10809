"""Decide what a lost Lease means. It may have held a stop, so it counts as one until a person's run ends it.

The RolloutPermit shows that a Lease has existed (`guards.kube.lease.mark`). A missing record then reads as
`LOST_RECORD`, so whoever writes the next one stores the stop with it. Until a person's run has ended some of that stop,
`Stop.is_lease_lost` holds, and not even a run that a person's stop allows may start by itself.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.request_record import RequestRecord, Stop, Submission
from guards.parameters import SCOPES

LOST_RECORD = RequestRecord(stop=Stop(SCOPES, is_for_lost_lease=True))
"""It has no `stopped_at`, until a run or the backstop dates it."""
LOSS_TEXT = "the cluster's Lease was lost, with any stop that it held"


def with_dated_loss(record: RequestRecord, now: datetime) -> RequestRecord:
    """Date a loss from its discovery: no stop in the lost Lease can be later."""
    if record.stop.is_lease_lost and record.stopped_at is None:
        return replace(record, stopped_at=now.replace(microsecond=0))
    return record


def with_loss_found_by(record: RequestRecord, run: Submission, now: datetime, *, has_waited: bool) -> RequestRecord:
    """Date a loss that this run's preflight finds, so that a person who has just submitted it need not do so again.

    If it `has_waited`, as in a queue or for its turn in `submit --all`, a lost stop may have come after the request.
    """
    is_fresh_request = not (run.origin.is_automatic or has_waited)
    return with_dated_loss(record, run.created_at - timedelta(seconds=1) if is_fresh_request else now)
