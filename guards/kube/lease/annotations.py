"""Parse and serialize the annotations in which a Cluster's Lease stores the state of its runs.

    budget         the finished reboots and deletes, which count against `maxRemediations`
    intent         those that are recorded, but not finished yet
    outcome        the result of the last run
    progress       the RunState, from which a restarted pod continues, with the fields of its records side by side
    pace           how long replacements have taken, for estimates
    last-copies    the machines that may have the last copy of some data
    request        what the last run was asked to do

Unreadable data raises Malformed, and does not count as empty: a run that had forgotten a reboot could repeat it.
Earlier formats are converted, and newer ones refused, by `guards.kube.migrations`.

The state grows with the cluster. If it does not fit, the run state loses its per-machine details. The replacement
durations are added last, and only if there is still room.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime
from typing import Any

from pydantic import ValidationError

from guards.core.checkpoint import RECORD_TYPES, VALUE_FIELDS, with_values
from guards.core.lease_state import LastRun, LeaseState, RemediationRecord, ReplacementDurations
from guards.core.request_record import RequestRecord
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_annotation, get_dict
from guards.kube.migrations.lease import migrate_outcome, migrate_request_record, migrate_run_state
from guards.kube.migrations.newer import NewerFormat, lost_keys, refuse_unknown_keys
from guards.kube.migrations.remedies import migrate_remedies
from guards.kube.ports import Object
from guards.shared.stored import stored_key, type_adapter

PREFIX = "capi-rollout/"
_BUDGET_KEY = f"{PREFIX}budget"
_INTENT_KEY = f"{PREFIX}intent"
OUTCOME_KEY = f"{PREFIX}outcome"
PROGRESS_KEY = f"{PREFIX}progress"
PACE_KEY = f"{PREFIX}pace"
LAST_COPIES_KEY = f"{PREFIX}last-copies"
REQUEST_KEY = f"{PREFIX}request"
_KEYS = {_BUDGET_KEY, _INTENT_KEY, OUTCOME_KEY, PROGRESS_KEY, PACE_KEY, LAST_COPIES_KEY, REQUEST_KEY}
_PROGRESS_KEYS = {"run", "step", "memory"}
_RUN_STATE_KEYS = {stored_key(field) for field in VALUE_FIELDS}

_PLAUSIBLE_YEARS = range(2000, 3000)  # a stored timestamp outside these years counts as corrupt
MAX_STATE_BYTES = 64 * 1024  # of all state annotations together; the API server rejects more than 256 KiB
_MAX_ACTIONS_WITH_EVIDENCE = 10  # older remediation actions are stored without their evidence
_MAX_NOTIFICATION_IDS = 100  # kept when the run state must shrink; a notification whose ID is dropped may be sent again


def parse_lease_state(lease: Object) -> LeaseState:
    """Parse the state from a Lease's annotations. Raise Malformed with the invalid annotation and how to fix it."""
    _refuse_unknown_annotations(lease)
    remediations = _load_remediations(lease)
    progress: Object = load_annotation(lease, PROGRESS_KEY, Object) or {}
    return LeaseState(
        remediations=remediations,
        last_run=_load_last_run(lease),
        saved_by_run_uid=_progress_field(lease, progress, "run"),
        saved_by_step=_progress_field(lease, progress, "step"),
        run_state=_parse_run_state(lease, progress),
        durations_by_pool=_load_durations(lease),
        last_copy_names=frozenset(load_annotation(lease, LAST_COPIES_KEY, list[str]) or ()),
        # A run stores its outcome together with the last copies, and omits those if there are none.
        lacks_last_copies=all(get_annotation(lease, key) is None for key in (LAST_COPIES_KEY, OUTCOME_KEY)),
    )


def parse_request_record(lease: Object) -> RequestRecord:
    """Parse the record of what the last run was asked to do. Raises Malformed."""
    _refuse_unknown_annotations(lease)
    stored = migrate_request_record(load_annotation(lease, REQUEST_KEY, Object) or {})
    record: RequestRecord = _validate_json(lease, REQUEST_KEY, RequestRecord, json.dumps(stored))
    return record


def _refuse_unknown_annotations(lease: Object) -> None:
    keys = {key for key in get_dict(lease, "metadata", "annotations") if key.startswith(PREFIX)}
    refuse_unknown_keys(describe_object(lease), keys - _KEYS)


def _load_remediations(lease: Object) -> tuple[RemediationRecord, ...]:
    """Return all recorded reboots and deletes, finished or not, oldest first."""
    unfinished = load_annotation(lease, _INTENT_KEY, tuple[RemediationRecord, ...]) or ()
    finished = load_annotation(lease, _BUDGET_KEY, tuple[RemediationRecord, ...]) or ()
    records = (*finished, *unfinished)
    _require_unique(lease, _INTENT_KEY, unfinished)
    _require_unique(lease, _BUDGET_KEY, records)
    return tuple(sorted(records, key=lambda record: record.recorded_at))


def _require_unique(lease: Object, key: str, records: tuple[RemediationRecord, ...]) -> None:
    """Raise Malformed if the Lease records two reboots, or two deletes, of the same Machine.

    Remediation never repeats an action on a Machine (invariant `once-only`), so such data is invalid.
    """
    actions = [(record.machine_uid, record.action) for record in records if not record.is_refused_reboot]
    for record in records:
        if actions.count((record.machine_uid, record.action)) > 1:
            raise _annotation_error(lease, key, f"two {record.action} actions on Machine {record.machine_name}")


def _load_last_run(lease: Object) -> LastRun | None:
    """Parse the result of the last run. None if there is none."""
    stored = load_annotation(lease, OUTCOME_KEY, Object)
    if stored is None:
        return None
    migrated = migrate_remedies(migrate_outcome(stored))
    last_run: LastRun = _validate_json(lease, OUTCOME_KEY, LastRun, json.dumps(migrated))
    if last_run.exit is not None and last_run.exit not in set(Exit):
        raise _annotation_error(lease, OUTCOME_KEY, f"exit: {last_run.exit} is not an exit code of a run")
    return last_run


def _progress_field(lease: Object, progress: Object, key: str) -> str:
    value = progress.get(key, "")
    if not isinstance(value, str):
        raise _annotation_error(lease, PROGRESS_KEY, f"{key}: is {value!r:.40}, expected text")
    return value


def _parse_run_state(lease: Object, progress: Object) -> RunState | None:
    """Parse the RunState in the progress annotation."""
    if not progress:
        return None
    stored = migrate_remedies(migrate_run_state(progress.get("memory")))
    if not isinstance(stored, dict):
        raise _annotation_error(lease, PROGRESS_KEY, "all of it: Input should be an object")
    unknown = (progress.keys() - _PROGRESS_KEYS) | (stored.keys() - _RUN_STATE_KEYS)
    refuse_unknown_keys(describe_object(lease), (f"{PROGRESS_KEY}.{key}" for key in unknown))
    run_state: RunState = _parse_record(lease, stored, RunState)
    return replace(run_state, **{name: _parse_record(lease, stored, schema) for name, schema in RECORD_TYPES.items()})


def _parse_record(lease: Object, stored: Object, schema: Any) -> Any:
    """Parse those values of the stored run state that belong to the record `schema`."""
    keys = {stored_key(field) for field in fields(schema) if field.metadata}
    own_values = {key: value for key, value in stored.items() if key in keys}
    return _validate_json(lease, PROGRESS_KEY, schema, json.dumps(own_values))


def _load_durations(lease: Object) -> dict[str, ReplacementDurations]:
    """Return the stored replacement durations. Empty if they are unreadable: a lost estimate must not fail a run."""
    try:
        return load_annotation(lease, PACE_KEY, dict[str, ReplacementDurations]) or {}
    except NewerFormat:
        raise
    except Malformed:
        return {}


def load_annotation(lease: Object, key: str, schema: Any) -> Any:
    """Parse an annotation as the type `schema`, or return None if the Lease does not have it."""
    text = get_annotation(lease, key)
    return None if text is None else _validate_json(lease, key, schema, text)


def _validate_json(lease: Object, key: str, schema: Any, text: str) -> Any:
    """Strictly validate JSON text from the annotation `key`. Raise Malformed with the first error."""
    try:
        value = type_adapter(schema).validate_json(text, strict=True)
    except ValidationError as error:
        problem = error.errors()[0]
        location = ".".join(str(part) for part in problem["loc"]) or "all of it"
        raise _annotation_error(lease, key, f"{location}: {problem['msg']}") from error

    if schema is Object:  # it has no unknown keys and no parsed timestamps
        return value
    raw = json.loads(text)
    rewritten = type_adapter(schema).dump_python(value, mode="json", by_alias=True)
    refuse_unknown_keys(describe_object(lease), lost_keys(raw, rewritten, key))
    timestamp_error = next(_timestamp_errors(value, raw), None)
    if timestamp_error:
        raise _annotation_error(lease, key, timestamp_error)
    return value


def _timestamp_errors(value: Any, raw: Any) -> Iterator[str]:
    """Yield an error for each timestamp read from the Lease that has an unexpected format or an implausible year.

    `value` is the parsed state, and `raw` is the JSON that it came from.
    """
    if isinstance(value, datetime):
        is_well_formed = value.tzinfo is not None and "T" in str(raw)
        is_plausible = value.year in _PLAUSIBLE_YEARS
        if not (is_well_formed and is_plausible):
            yield f"{raw!r:.60} is not a timestamp like 2026-01-31T12:00:00Z"
    elif isinstance(value, Mapping):
        for key, entry in value.items():
            yield from _timestamp_errors(entry, raw[key])
    elif isinstance(value, tuple):
        for entry, raw_entry in zip(value, raw, strict=True):
            yield from _timestamp_errors(entry, raw_entry)
    elif is_dataclass(value):
        for field in fields(value):
            if stored_key(field) in raw:  # a field that has its default may be omitted
                yield from _timestamp_errors(getattr(value, field.name), raw[stored_key(field)])


def _annotation_error(lease: Object, key: str, problem: str) -> Malformed:
    """Return the error for an unreadable annotation, with advice on whether it may be removed or must be restored."""
    name = lease["metadata"]["name"]
    kubectl = f"kubectl -n {lease['metadata']['namespace']}"
    remove = f"{kubectl} annotate lease {name} {key}-"
    restore = f"restore it ({kubectl} get lease {name} -o yaml --show-managed-fields shows the writers)"

    if key == PROGRESS_KEY:
        advice = f"it holds a run's progress and can be removed: {remove}"
    elif key == REQUEST_KEY:
        advice = f"it holds the last request and can be removed, which counts as a stop: {remove}"
    elif key == OUTCOME_KEY:
        advice = f"it holds the last run's outcome: {restore}"
    elif key == LAST_COPIES_KEY:
        advice = f"it holds the names of the machines that may have a last copy and must be kept: {restore}"
    else:
        advice = f"it holds the remediation history and must be kept: {restore}"
    return Malformed(f"{describe_object(lease)}: annotation {key} cannot be read ({problem}); {advice}")


def encode_lease_state(lease_state: LeaseState) -> dict[str, str | None]:
    """Return the Lease annotations that store this state, within `MAX_STATE_BYTES` however large the cluster is.

    A value of None means that the annotation must be removed.
    """
    annotations = _essential_annotations(lease_state)
    if _size(annotations) > MAX_STATE_BYTES and lease_state.run_state is not None:
        reduced_state = _drop_machine_details(lease_state.run_state)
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


def _drop_machine_details(run_state: RunState) -> RunState:
    """Return the run state without its per-machine details, so that it fits into the Lease.

    A pod that resumes from this reduced state cannot reboot or delete stuck machines. It also does not know which
    machines were healthy before an outage, so unreachable machines count against the unavailability budget.
    """
    freed_hosts = {server: replace(host, ready_peer_names=None) for server, host in run_state.hosts.freed_hosts.items()}
    latest_notifications = list(run_state.notification_delivery.items())[-_MAX_NOTIFICATION_IDS:]
    return with_values(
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
        waits=run_state.waiting.waits[:1],  # one is enough to show that the run is waiting
        broken_workloads=dict(list(run_state.waiting.broken_workloads.items())[:1]),
        notification_delivery=dict(latest_notifications),
    )


def _essential_annotations(lease_state: LeaseState) -> dict[str, str | None]:
    """Serialize all state except the replacement durations, which are stored only if there is room."""
    finished = tuple(record for record in lease_state.remediations if not record.is_unconfirmed)
    unfinished = tuple(record for record in lease_state.remediations if record.is_unconfirmed)

    # To save space, only the latest records keep their evidence.
    without_evidence = tuple(replace(record, evidence="") for record in finished[:-_MAX_ACTIONS_WITH_EVIDENCE])
    finished = without_evidence + finished[-_MAX_ACTIONS_WITH_EVIDENCE:]

    return {
        _BUDGET_KEY: _dump_unless_empty(tuple[RemediationRecord, ...], finished),
        _INTENT_KEY: _dump_unless_empty(tuple[RemediationRecord, ...], unfinished),
        OUTCOME_KEY: _dump_unless_empty(LastRun, lease_state.last_run),
        PROGRESS_KEY: _dump_progress(lease_state),
        LAST_COPIES_KEY: _dump_unless_empty(list[str], sorted(lease_state.last_copy_names)),
    }


def _dump_progress(lease_state: LeaseState) -> str | None:
    if lease_state.run_state is None:
        return None
    run, step = json.dumps(lease_state.saved_by_run_uid), json.dumps(lease_state.saved_by_step)
    return f'{{"run": {run}, "step": {step}, "memory": {_dump_run_state(lease_state.run_state)}}}'


def _dump_run_state(run_state: RunState) -> str:
    nested = type_adapter(RunState).dump_python(run_state, mode="json", by_alias=True, exclude_defaults=True)
    stored: Object = {}
    for key, value in nested.items():
        stored |= value if key in RECORD_TYPES else {key: value}
    return json.dumps(stored)


def _dump_unless_empty(schema: Any, value: object) -> str | None:
    if not value:
        return None
    return str(type_adapter(schema).dump_json(value, by_alias=True).decode())


def _size(annotations: Mapping[str, str | None]) -> int:
    return sum(len(key) + len(value.encode()) for key, value in annotations.items() if value is not None)
