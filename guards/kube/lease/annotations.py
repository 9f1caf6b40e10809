"""Serialize the LeaseState to Lease annotations and back.

Unreadable data raises Malformed, and never counts as empty.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime
from functools import cache
from typing import Any

from pydantic import TypeAdapter, ValidationError

from guards.core.lease_state import LastRun, LeaseState, Pace, RemediationRecord
from guards.core.request_record import RequestRecord
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.errors import Malformed
from guards.kube.fields import annotation, describe, mapping
from guards.kube.ports import Object

PREFIX = "capi-rollout/"
BUDGET, INTENT, OUTCOME, PROGRESS, PACE, LAST_COPIES = (
    PREFIX + name for name in ("budget", "intent", "outcome", "progress", "pace", "last-copies")
)
REQUEST = f"{PREFIX}request"

LIMIT = 64 * 1024
"""The size limit in bytes of all state annotations together.

The API server rejects more than 256 KiB of annotations.
"""
WHY_KEPT = 10
"""The number of most recent remediation actions that are stored with their evidence.

Older ones are stored without it.
"""
TOLD_KEPT = 100
"""How many IDs of sent notifications are kept when the run state must be shrunk to fit into the Lease.

A notification whose ID was dropped may be sent again.
"""


@cache
def _adapter(what: Any) -> TypeAdapter[Any]:
    return TypeAdapter(what)


def annotations(ledger: LeaseState) -> dict[str, str | None]:
    """Return the Lease annotations that store this state. Their total size stays within LIMIT, however large the
    cluster is.

    A value of None means that the annotation must be removed.
    """
    found = _annotations(ledger)
    if _size(found) > LIMIT and ledger.progress is not None:
        found = _annotations(replace(ledger, progress=without_details(ledger.progress)))
    paces = {PACE: _dump(dict[str, Pace], ledger.paces) if ledger.paces else None}
    return found | (
        paces if _size(found | paces) <= LIMIT else {PACE: None}
    )  # the estimates are dropped first, so they never displace other state


def fits(ledger: LeaseState) -> bool:
    """Return whether the whole state fits within the size limit for the Lease's annotations.

    If it does not, the run's progress is stored without the details of each machine.
    """
    return _size(_annotations(ledger)) <= LIMIT


def without_details(memory: RunState) -> RunState:
    """Return the run state without its per-machine details, so that it fits into the Lease.

    A pod that resumes from this reduced state cannot reboot or delete stuck machines. It also does not know which
    machines were healthy before an outage, so unreachable machines count against the unavailability budget.
    """
    return replace(
        memory,
        forgetful=True,
        unavailable=frozenset(),
        good_at=None,
        milestones={},
        down_since={},
        downtimes={},
        down_before=frozenset(),
        freed_hosts={server: replace(host, serving=None) for server, host in memory.freed_hosts.items()},
        silent_since={},
        pinned={},
        attempts={},
        sizes={},
        arriving=frozenset(),
        waits=memory.waits[:1],
        told=dict(list(memory.told.items())[-TOLD_KEPT:]),
    )


def _annotations(ledger: LeaseState) -> dict[str, str | None]:
    done = tuple(act for act in ledger.acts if not act.open)
    intent = tuple(act for act in ledger.acts if act.open)
    done = (*(replace(act, why="") for act in done[:-WHY_KEPT]), *done[-WHY_KEPT:])
    progress = None
    if ledger.progress is not None:
        memory = json.loads(_adapter(RunState).dump_json(ledger.progress, exclude_defaults=True))
        progress = json.dumps({"run": ledger.progress_run, "step": ledger.progress_step, "memory": memory})
    return {
        BUDGET: _dump(tuple[RemediationRecord, ...], done) if done else None,
        INTENT: _dump(tuple[RemediationRecord, ...], intent) if intent else None,
        OUTCOME: _dump(LastRun, ledger.outcome) if ledger.outcome else None,
        PROGRESS: progress,
        LAST_COPIES: _dump(list[str], sorted(ledger.last_copies)) if ledger.last_copies else None,
    }


def _size(found: Mapping[str, str | None]) -> int:
    return sum(len(key) + len(value.encode()) for key, value in found.items() if value is not None)


def _dump(what: Any, value: Any) -> str:
    return str(_adapter(what).dump_json(value).decode())


def lease_state_of(lease: Object) -> LeaseState:
    """Parse the state from a Lease's annotations. Raise Malformed with the invalid annotation and how to fix it."""
    intents: tuple[RemediationRecord, ...] = _acts(lease, INTENT)
    acts = (*_acts(lease, BUDGET), *intents)
    _once_each(lease, INTENT, intents)
    _once_each(lease, BUDGET, acts)
    progress: dict[str, Any] = _load(lease, PROGRESS, dict[str, Any]) or {}
    return LeaseState(
        acts=tuple(sorted(acts, key=lambda act: act.at)),
        outcome=_outcome(lease),
        progress_run=_text(lease, progress, "run"),
        progress_step=_text(lease, progress, "step"),
        progress=_memory(lease, progress.get("memory")) if progress else None,
        paces=_paces(lease),
        last_copies=frozenset(_load(lease, LAST_COPIES, list[str]) or ()),
    )


def request_record_of(lease: Object) -> RequestRecord:
    """Parse the record of what was asked for, which is no part of the holder's state. Raises Malformed."""
    return _load(lease, REQUEST, RequestRecord) or RequestRecord()


def differs_only_in_request(before: Object, after: Object) -> bool:
    """Compare the spec and the annotations of two versions of a Lease."""
    old, new = mapping(before, "metadata", "annotations"), mapping(after, "metadata", "annotations")
    changed = {key for key in old | new if old.get(key) != new.get(key)}
    return changed == {REQUEST} and mapping(before, "spec") == mapping(after, "spec")


def request_annotation(record: RequestRecord) -> dict[str, str]:
    return {REQUEST: _adapter(RequestRecord).dump_json(record, exclude_defaults=True).decode()}


def _paces(lease: Object) -> dict[str, Pace]:
    """Return the stored replacement durations. Empty if they are unreadable: a lost estimate must not fail a run."""
    try:
        return _load(lease, PACE, dict[str, Pace]) or {}
    except Malformed:
        return {}


def _acts(lease: Object, key: str) -> tuple[RemediationRecord, ...]:
    return _load(lease, key, tuple[RemediationRecord, ...]) or ()


def _outcome(lease: Object) -> LastRun | None:
    found: LastRun | None = _load(lease, OUTCOME, LastRun)
    if found is not None and found.exit is not None and found.exit not in set(Exit):
        raise _malformed(lease, OUTCOME, f"exit: {found.exit} is not an exit code of a run")
    return found and legacy.last_run(found, json.loads(annotation(lease, OUTCOME) or ""))


def _once_each(lease: Object, key: str, acts: tuple[RemediationRecord, ...]) -> None:
    """Raise Malformed if the Lease records two reboots, or two deletes, of the same Machine.

    Remediation never repeats an action on a Machine (invariant `once-only`), so such data is invalid.
    """
    counted = [(act.uid, act.action) for act in acts if not act.given_back]
    for act in acts:
        if counted.count((act.uid, act.action)) > 1:
            raise _malformed(lease, key, f"two {act.action} actions on Machine {act.machine}")


def _memory(lease: Object, kept: Any) -> RunState:
    memory: RunState = _read(lease, PROGRESS, RunState, json.dumps(legacy.memory(kept)))
    return memory


def _text(lease: Object, progress: Mapping[str, Any], key: str) -> str:
    found = progress.get(key, "")
    if not isinstance(found, str):
        raise _malformed(lease, PROGRESS, f"{key}: is {found!r:.40}, expected text")
    return found


def _load(lease: Object, key: str, what: Any) -> Any:
    text = annotation(lease, key)
    return None if text is None else _read(lease, key, what, text)


def _read(lease: Object, key: str, what: Any, text: str) -> Any:
    try:
        found = _adapter(what).validate_json(text, strict=True)
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(str(part) for part in problem["loc"]) or "all of it"
        raise _malformed(lease, key, f"{where}: {problem['msg']}") from error
    for odd in _odd_instants(found, json.loads(text)):
        raise _malformed(lease, key, odd)
    return found


def _odd_instants(value: Any, raw: Any) -> Iterator[str]:
    """Yield an error for each timestamp read from the Lease that has an unexpected format or an implausible year.

    `value` is the parsed state, and `raw` is the JSON that it came from.
    """
    if isinstance(value, datetime):
        if value.tzinfo is None or "T" not in str(raw) or not 2000 <= value.year < 3000:
            yield f"{raw!r:.60} is not a timestamp like 2026-01-31T12:00:00Z"
    elif isinstance(value, Mapping):
        yield from (odd for key, one in value.items() for odd in _odd_instants(one, raw[key]))
    elif isinstance(value, tuple):
        yield from (odd for one, its in zip(value, raw, strict=True) for odd in _odd_instants(one, its))
    elif is_dataclass(value):
        there = [one.name for one in fields(value) if one.name in raw]
        yield from (odd for name in there for odd in _odd_instants(getattr(value, name), raw[name]))


def _malformed(lease: Object, key: str, problem: str) -> Malformed:
    name, namespace = lease["metadata"]["name"], lease["metadata"]["namespace"]
    lease_of = f"kubectl -n {namespace} get lease {name} -o yaml --show-managed-fields"
    if key == PROGRESS:
        mend = f"it holds a run's progress and can be removed: kubectl -n {namespace} annotate lease {name} {key}-"
    elif key == REQUEST:
        remove = f"kubectl -n {namespace} annotate lease {name} {key}-"
        mend = f"it holds the last request and can be removed, which forgets a stop: {remove}"
    elif key == OUTCOME:
        mend = f"it holds the last run's outcome: restore it ({lease_of} shows the writers)"
    else:
        what = (
            "the names of the machines that may have a last copy" if key == LAST_COPIES else "the remediation history"
        )
        mend = f"it holds {what} and must be kept: restore it ({lease_of} shows the writers)"
    return Malformed(f"{describe(lease)}: annotation {key} cannot be read ({problem}); {mend}")
