"""Find the permits under which a machine may still be removed.

The API server can store a write some time after it has admitted it. A permit that was just revoked therefore still
counts. So do the overrides with which an operator allows a removal by hand.
"""

from datetime import datetime, timedelta

from guards.core.invariants.removals import (
    is_permit_for,
)
from guards.core.model import Snapshot
from guards.core.permits import Gate, Permit

LATE_WRITE = timedelta(seconds=34)
"""How long the API server can take to store a write that it has admitted."""
LATE_REVOCATION = LATE_WRITE + timedelta(seconds=6)
"""How long a revocation can take to be stored, and to reach the policy's cache."""


def find_usable_permits(snapshot: Snapshot, gate: Gate) -> list[Permit]:
    """Return the permits and the overrides of single machines under which a write may still be stored."""
    admitted_since = snapshot.server_time - LATE_WRITE
    revoked_since = admitted_since - LATE_REVOCATION
    # A write that drops a stored permit does not end it at once, so that permit still counts.
    stored_gate = snapshot.gate or gate
    dropped = [permit for permit in stored_gate.permits if permit not in gate.permits]

    usable = []
    for permit in (*gate.permits, *dropped):
        if permit.revoked_at is None or permit.revoked_at > revoked_since:
            usable.append(permit)

    return usable + _usable_overrides(snapshot, gate, admitted_since)


def _usable_overrides(snapshot: Snapshot, gate: Gate, admitted_since: datetime) -> list[Permit]:
    # An override can outlive a revert. No controller lowers a current MachineSet, except in a scale-down.
    current_sets = []
    for pool in snapshot.pools:
        if pool.name not in gate.held_pools:
            current_sets += [machine_set for machine_set in pool.machine_sets if not machine_set.is_outdated]

    usable = []
    for override in gate.overrides:
        if override.has_expired(admitted_since) and not override.lasts_until_removed:
            continue
        if any(is_permit_for(override.as_permit, machine_set) for machine_set in current_sets):
            continue
        usable.append(override.as_permit)
    return usable
