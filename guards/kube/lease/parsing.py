"""Parse the state that runs have stored in the annotations of a Lease.

Unreadable data raises Malformed, and does not count as empty: a run that had forgotten a reboot could repeat it.
"""

import json
from collections.abc import Mapping
from typing import Any

from guards.core.lease_state import LastRun, LeaseState, RemediationRecord, ReplacementDurations
from guards.core.request_record import RequestRecord
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.errors import Malformed
from guards.kube.fields import get_annotation
from guards.kube.lease.annotations import (
    BUDGET_KEY,
    INTENT_KEY,
    LAST_COPIES_KEY,
    OUTCOME_KEY,
    PACE_KEY,
    PROGRESS_KEY,
    REQUEST_KEY,
    annotation_error,
    load_annotation,
    validate_json,
)
from guards.kube.ports import Object


def parse_lease_state(lease: Object) -> LeaseState:
    """Parse the state from a Lease's annotations. Raise Malformed with the invalid annotation and how to fix it."""
    remediations = _load_remediations(lease)
    progress: dict[str, Any] = load_annotation(lease, PROGRESS_KEY, dict[str, Any]) or {}
    return LeaseState(
        remediations=remediations,
        last_run=_load_last_run(lease),
        saved_by_run_uid=_progress_field(lease, progress, "run"),
        saved_by_step=_progress_field(lease, progress, "step"),
        run_state=_parse_run_state(lease, progress),
        durations_by_pool=_load_durations(lease),
        last_copy_names=frozenset(load_annotation(lease, LAST_COPIES_KEY, list[str]) or ()),
    )


def parse_request_record(lease: Object) -> RequestRecord:
    """Parse the record of what the last run was asked to do. Raises Malformed."""
    return load_annotation(lease, REQUEST_KEY, RequestRecord) or RequestRecord()


def _load_remediations(lease: Object) -> tuple[RemediationRecord, ...]:
    """Return all recorded reboots and deletes, finished or not, oldest first."""
    unfinished = load_annotation(lease, INTENT_KEY, tuple[RemediationRecord, ...]) or ()
    finished = load_annotation(lease, BUDGET_KEY, tuple[RemediationRecord, ...]) or ()
    records = (*finished, *unfinished)
    _require_unique(lease, INTENT_KEY, unfinished)
    _require_unique(lease, BUDGET_KEY, records)
    return tuple(sorted(records, key=lambda record: record.recorded_at))


def _require_unique(lease: Object, key: str, records: tuple[RemediationRecord, ...]) -> None:
    """Raise Malformed if the Lease records two reboots, or two deletes, of the same Machine.

    Remediation never repeats an action on a Machine (invariant `once-only`), so such data is invalid.
    """
    actions = [(record.machine_uid, record.action) for record in records if not record.is_refused_reboot]
    for record in records:
        if actions.count((record.machine_uid, record.action)) > 1:
            raise annotation_error(lease, key, f"two {record.action} actions on Machine {record.machine_name}")


def _load_last_run(lease: Object) -> LastRun | None:
    """Parse the result of the last run, converting the formats of earlier releases. None if there is none."""
    last_run: LastRun | None = load_annotation(lease, OUTCOME_KEY, LastRun)
    if last_run is None:
        return None
    if last_run.exit is not None and last_run.exit not in set(Exit):
        raise annotation_error(lease, OUTCOME_KEY, f"exit: {last_run.exit} is not an exit code of a run")
    return legacy.convert_last_run(last_run, json.loads(get_annotation(lease, OUTCOME_KEY) or ""))


def _progress_field(lease: Object, progress: Mapping[str, Any], key: str) -> str:
    value = progress.get(key, "")
    if not isinstance(value, str):
        raise annotation_error(lease, PROGRESS_KEY, f"{key}: is {value!r:.40}, expected text")
    return value


def _parse_run_state(lease: Object, progress: Mapping[str, Any]) -> RunState | None:
    """Parse the RunState in the progress annotation, converting the formats of earlier releases."""
    if not progress:
        return None
    converted = legacy.convert_run_state(progress.get("memory"))
    run_state: RunState = validate_json(lease, PROGRESS_KEY, RunState, json.dumps(converted))
    return run_state


def _load_durations(lease: Object) -> dict[str, ReplacementDurations]:
    """Return the stored replacement durations. Empty if they are unreadable: a lost estimate must not fail a run."""
    try:
        return load_annotation(lease, PACE_KEY, dict[str, ReplacementDurations]) or {}
    except Malformed:
        return {}
