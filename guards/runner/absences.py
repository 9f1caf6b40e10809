"""Decide when a Machine that was rebooted or deleted is gone for good, so that the Lease can forget it."""

from collections.abc import Mapping
from datetime import datetime, timedelta

from guards.core.lease_state import (
    LeaseState,
)
from guards.core.model import Snapshot
from guards.core.observations import PollStreak, extend_streak
from guards.core.poll import Poll

GONE_POLLS = 3
GONE_PERIOD = timedelta(seconds=30)
"""How long a Machine must be missing before it counts as gone, over at least `GONE_POLLS` consecutive polls.

A brief absence proves nothing: a Machine also disappears from the list while someone edits its label and then restores
it.
"""


class MachineAbsences:
    """Tracks for how long each Machine that was rebooted or deleted has been missing."""

    def __init__(self) -> None:
        self._by_uid: Mapping[str, PollStreak] = {}
        self._counted_at: datetime | None = None

    def count(self, snapshot: Snapshot, lease_state: LeaseState) -> None:
        """Note which Machines are missing from the snapshot. The same snapshot counts only once."""
        if snapshot.taken_at == self._counted_at:
            return
        self._counted_at = snapshot.taken_at
        present = {machine.uid for machine in snapshot.machines}
        absent = {record.machine_uid for record in lease_state.remediations} - present
        self._by_uid = {uid: extend_streak(self._by_uid.get(uid), snapshot.taken_at) for uid in absent}

    def gone_uids(self, poll: Poll) -> list[str]:
        return [uid for uid, absence in self._by_uid.items() if absence.has_lasted(poll.now, GONE_POLLS, GONE_PERIOD)]
