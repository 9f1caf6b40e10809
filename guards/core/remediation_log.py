"""Update and query the reboots and deletes of stuck machines that are recorded in the Cluster's Lease.

An action is stored before it is sent, so that a crash cannot make a run repeat it:

1. `with_remediation` adds it as `INTENDED`. If it is not sent after all, `without_remediation` takes it back.
2. `with_remediation_state` records the response, such as `SENT`, and later the observed effect, such as `PROVEN`.
3. `prune_remediations` drops it once its machine is gone and it no longer counts against `maxRemediations`.
"""

from collections.abc import Collection
from dataclasses import replace
from datetime import timedelta

from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.model import Snapshot

BUDGET_PERIOD = timedelta(hours=24)
"""The minimum time for which a reboot or delete counts against `maxRemediations`."""


def with_remediation(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state with a reboot or delete added to it.

    Assert that this machine has not had the same action before.
    """
    before = find_remediation(lease_state, record.machine_uid, record.action)
    assert before is None, f"once-only: second {record}, after {before}"
    return replace(lease_state, remediations=(*lease_state.remediations, record))


def with_remediation_state(lease_state: LeaseState, record: RemediationRecord, state: ActionState) -> LeaseState:
    """Return the Lease state with this action's state changed."""
    records = []
    for stored in lease_state.remediations:
        if _is_same_action(stored, record):
            records.append(replace(stored, state=state))
        else:
            records.append(stored)
    return replace(lease_state, remediations=tuple(records))


def without_remediation(lease_state: LeaseState, record: RemediationRecord) -> LeaseState:
    """Return the Lease state without the record of a reboot or delete that was definitely never sent."""
    assert record.state is ActionState.INTENDED
    kept = tuple(stored for stored in lease_state.remediations if not _is_same_action(stored, record))
    return replace(lease_state, remediations=kept)


def prune_remediations(lease_state: LeaseState, snapshot: Snapshot, gone: Collection[str]) -> LeaseState:
    """Return the Lease state without the records of reboots and deletes that are no longer needed.

    A record is dropped once its machine is gone and it no longer counts against the remediation budget. `gone` holds
    the UIDs of machines that were absent in several polls in a row. One absence is not enough, because it may only mean
    that a label was edited.
    """
    period_start = snapshot.taken_at - BUDGET_PERIOD
    budgeted = find_budgeted_remediations(lease_state, snapshot)

    kept = []
    for record in lease_state.remediations:
        may_count = record.recorded_at > period_start or record in budgeted
        if may_count or record.is_unconfirmed or record.machine_uid not in gone:
            kept.append(record)
    return replace(lease_state, remediations=tuple(kept))


def find_remediation(lease_state: LeaseState, uid: str, action: Action) -> RemediationRecord | None:
    """Return the record of the machine's reboot or delete (`action`), or None.

    Each action is taken at most once per machine, not counting reboots that Talos refused.
    """
    for record in lease_state.remediations:
        if record.machine_uid == uid and record.action is action and not record.is_refused_reboot:
            return record
    return None


def find_refused_reboots(lease_state: LeaseState, uid: str) -> tuple[RemediationRecord, ...]:
    """Return the reboots of this machine that Talos refused, oldest first."""
    records = lease_state.remediations
    return tuple(record for record in records if record.machine_uid == uid and record.is_refused_reboot)


def find_unconfirmed_remediation(lease_state: LeaseState) -> RemediationRecord | None:
    """Return the reboot or delete whose effect is not confirmed yet, or None."""
    return next((record for record in lease_state.remediations if record.is_unconfirmed), None)


def find_budgeted_remediations(lease_state: LeaseState, snapshot: Snapshot) -> tuple[RemediationRecord, ...]:
    """Return the remediation actions that count against the remediation budget.

    An action counts if it is less than 24 h old, or if its pool's `metadata.generation` has not changed since.
    """
    current_generations = pool_generations(snapshot)
    period_start = snapshot.taken_at - BUDGET_PERIOD

    budgeted = []
    for record in lease_state.remediations:
        if record.is_refused_reboot:
            continue
        is_pool_unchanged = current_generations.get(record.pool_uid) == record.pool_generation
        if record.recorded_at > period_start or is_pool_unchanged:
            budgeted.append(record)
    return tuple(budgeted)


def pool_generations(snapshot: Snapshot) -> dict[str, int]:
    """Return each pool's `metadata.generation`, by pool UID."""
    return {pool.uid: pool.generation for pool in snapshot.pools}


def _is_same_action(one: RemediationRecord, other: RemediationRecord) -> bool:
    return (one.machine_uid, one.action, one.recorded_at) == (other.machine_uid, other.action, other.recorded_at)
