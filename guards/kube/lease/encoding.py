"""Serialize a LeaseState into the annotations of a Lease, within their size limit.

The state grows with the cluster. If it does not fit, the run state loses its per-machine details. The replacement
durations are added last, and only if there is still room.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from guards.core.lease_state import LastRun, LeaseState, RemediationRecord, ReplacementDurations
from guards.core.request_record import RequestRecord
from guards.core.run_state import RunState
from guards.kube.lease.annotations import (
    BUDGET_KEY,
    INTENT_KEY,
    LAST_COPIES_KEY,
    OUTCOME_KEY,
    PACE_KEY,
    PROGRESS_KEY,
    REQUEST_KEY,
    type_adapter,
)

MAX_STATE_BYTES = 64 * 1024
"""The size limit in bytes of all state annotations together.

The API server rejects more than 256 KiB of annotations.
"""
MAX_ACTIONS_WITH_EVIDENCE = 10
"""The number of most recent remediation actions that are stored with their evidence.

Older ones are stored without it.
"""
MAX_NOTIFICATION_IDS = 100
"""How many IDs of sent notifications are kept when the run state must be shrunk to fit into the Lease.

A notification whose ID was dropped may be sent again.
"""


def encode_lease_state(lease_state: LeaseState) -> dict[str, str | None]:
    """Return the Lease annotations that store this state, within `MAX_STATE_BYTES` however large the cluster is.

    A value of None means that the annotation must be removed.
    """
    annotations = _essential_annotations(lease_state)
    if _size(annotations) > MAX_STATE_BYTES and lease_state.run_state is not None:
        reduced_state = drop_machine_details(lease_state.run_state)
        annotations = _essential_annotations(replace(lease_state, run_state=reduced_state))

    annotations[PACE_KEY] = _dump_unless_empty(dict[str, ReplacementDurations], lease_state.durations_by_pool)
    if _size(annotations) > MAX_STATE_BYTES:
        annotations[PACE_KEY] = None  # the estimates never displace other state
    return annotations


def request_annotation(record: RequestRecord) -> dict[str, str]:
    return {REQUEST_KEY: type_adapter(RequestRecord).dump_json(record, by_alias=True, exclude_defaults=True).decode()}


def fits_in_lease(lease_state: LeaseState) -> bool:
    """Return whether the whole state fits within the size limit for the Lease's annotations.

    If it does not, the run's progress is stored without the details of each machine.
    """
    return _size(_essential_annotations(lease_state)) <= MAX_STATE_BYTES


def drop_machine_details(run_state: RunState) -> RunState:
    """Return the run state without its per-machine details, so that it fits into the Lease.

    A pod that resumes from this reduced state cannot reboot or delete stuck machines. It also does not know which
    machines were healthy before an outage, so unreachable machines count against the unavailability budget.
    """
    freed_hosts = {server: replace(host, ready_peer_names=None) for server, host in run_state.freed_hosts.items()}
    latest_notifications = list(run_state.notification_delivery.items())[-MAX_NOTIFICATION_IDS:]
    return replace(
        run_state,
        has_lost_state=True,  # tells the next pod that details are missing
        # Drop the history of each machine, and the time of the last poll that found no outage.
        unavailable_uids=frozenset(),
        last_reachable_at=None,
        milestones={},
        down_since={},
        downtimes={},
        initially_down_uids=frozenset(),
        talos_unreachable_since={},
        initially_starting_uids=frozenset(),
        # Drop the history of each pool.
        pinned_pools={},
        attempts_by_pool={},
        initial_replicas_by_pool={},
        # Shorten the rest.
        freed_hosts=freed_hosts,
        waits=run_state.waits[:1],  # one is enough to show that the run is waiting
        broken_workloads=dict(list(run_state.broken_workloads.items())[:1]),
        notification_delivery=dict(latest_notifications),
    )


def _essential_annotations(lease_state: LeaseState) -> dict[str, str | None]:
    """Serialize all state except the replacement durations, which are stored only if there is room."""
    finished = tuple(record for record in lease_state.remediations if not record.is_unconfirmed)
    unfinished = tuple(record for record in lease_state.remediations if record.is_unconfirmed)

    # To save space, only the latest records keep their evidence.
    without_evidence = tuple(replace(record, evidence="") for record in finished[:-MAX_ACTIONS_WITH_EVIDENCE])
    finished = without_evidence + finished[-MAX_ACTIONS_WITH_EVIDENCE:]

    return {
        BUDGET_KEY: _dump_unless_empty(tuple[RemediationRecord, ...], finished),
        INTENT_KEY: _dump_unless_empty(tuple[RemediationRecord, ...], unfinished),
        OUTCOME_KEY: _dump_unless_empty(LastRun, lease_state.last_run),
        PROGRESS_KEY: _dump_progress(lease_state),
        LAST_COPIES_KEY: _dump_unless_empty(list[str], sorted(lease_state.last_copy_names)),
    }


def _dump_progress(lease_state: LeaseState) -> str | None:
    if lease_state.run_state is None:
        return None
    run_state_json = type_adapter(RunState).dump_json(lease_state.run_state, by_alias=True, exclude_defaults=True)
    progress = {
        "run": lease_state.saved_by_run_uid,
        "step": lease_state.saved_by_step,
        "memory": json.loads(run_state_json),
    }
    return json.dumps(progress)


def _dump_unless_empty(schema: Any, value: Any) -> str | None:
    if not value:
        return None
    return str(type_adapter(schema).dump_json(value, by_alias=True).decode())


def _size(annotations: Mapping[str, str | None]) -> int:
    return sum(len(key) + len(value.encode()) for key, value in annotations.items() if value is not None)
