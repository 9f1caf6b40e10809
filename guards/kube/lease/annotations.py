"""The annotations in which a Cluster's Lease stores the state of its runs, and the validation of their JSON.

budget         the finished reboots and deletes, which count against `maxRemediations`
intent         those that are recorded, but not finished yet
outcome        the result of the last run
progress       the RunState, from which a restarted pod continues
pace           how long replacements have taken, for estimates
last-copies    the machines that may have the last copy of some data
request        what the last run was asked to do
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from datetime import datetime
from functools import cache
from typing import Any

from pydantic import TypeAdapter, ValidationError

from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_annotation
from guards.kube.ports import Object
from guards.shared.stored import stored_key

PREFIX = "capi-rollout/"
BUDGET_KEY = f"{PREFIX}budget"
INTENT_KEY = f"{PREFIX}intent"
OUTCOME_KEY = f"{PREFIX}outcome"
PROGRESS_KEY = f"{PREFIX}progress"
PACE_KEY = f"{PREFIX}pace"
LAST_COPIES_KEY = f"{PREFIX}last-copies"
REQUEST_KEY = f"{PREFIX}request"

_PLAUSIBLE_YEARS = range(2000, 3000)
"""A stored timestamp outside these years counts as corrupt."""


@cache
def type_adapter(schema: Any) -> TypeAdapter[Any]:
    return TypeAdapter(schema)


def load_annotation(lease: Object, key: str, schema: Any) -> Any:
    """Parse an annotation as the type `schema`, or return None if the Lease does not have it."""
    text = get_annotation(lease, key)
    return None if text is None else validate_json(lease, key, schema, text)


def validate_json(lease: Object, key: str, schema: Any, text: str) -> Any:
    """Strictly validate JSON text from the annotation `key`. Raise Malformed with the first error."""
    try:
        value = type_adapter(schema).validate_json(text, strict=True)
    except ValidationError as error:
        problem = error.errors()[0]
        location = ".".join(str(part) for part in problem["loc"]) or "all of it"
        raise annotation_error(lease, key, f"{location}: {problem['msg']}") from error

    timestamp_error = next(_timestamp_errors(value, json.loads(text)), None)
    if timestamp_error:
        raise annotation_error(lease, key, timestamp_error)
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
            if stored_key(field) in raw:
                yield from _timestamp_errors(getattr(value, field.name), raw[stored_key(field)])


def annotation_error(lease: Object, key: str, problem: str) -> Malformed:
    """Return the error for an unreadable annotation, with advice on whether it may be removed or must be restored."""
    name = lease["metadata"]["name"]
    kubectl = f"kubectl -n {lease['metadata']['namespace']}"
    remove = f"{kubectl} annotate lease {name} {key}-"
    restore = f"restore it ({kubectl} get lease {name} -o yaml --show-managed-fields shows the writers)"

    if key == PROGRESS_KEY:
        advice = f"it holds a run's progress and can be removed: {remove}"
    elif key == REQUEST_KEY:
        advice = f"it holds the last request and can be removed, which forgets a stop: {remove}"
    elif key == OUTCOME_KEY:
        advice = f"it holds the last run's outcome: {restore}"
    elif key == LAST_COPIES_KEY:
        advice = f"it holds the names of the machines that may have a last copy and must be kept: {restore}"
    else:
        advice = f"it holds the remediation history and must be kept: {restore}"
    return Malformed(f"{describe_object(lease)}: annotation {key} cannot be read ({problem}); {advice}")
