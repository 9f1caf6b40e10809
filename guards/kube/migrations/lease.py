"""Convert the JSON in a Lease's annotations to today's format. `stops` does so for the stop of a request.

Data of an unexpected shape is returned unchanged, so that validation refuses it.
"""

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.migrations.messages import recover_findings, split_pause_commands
from guards.kube.migrations.stops import migrate_stop
from guards.kube.ports import Object
from guards.shared.messages.remedies import Risk
from guards.shared.stored import type_adapter

_RETIRED_RUN_STATE_KEYS = {
    "asked_at", "available_at_last_good", "calm", "conditions_met_at", "known", "looked_at", "missing", "never_ready",
    "observes", "pins", "rolled", "seen", "server_ahead", "sight", "stable_at", "steady", "sustained",
    "unreachable_since",
}  # fmt: skip
_RETIRED_WORKFLOW_KEYS = {"approved", "display", "has_slot", "suspended"}
_RETIRED_STOP_KEYS = {"earlier_specs", "interrupted", "specs"}  # in a run's copies; the request record has the stop
_RETIRED_PIN_KEYS = {"deleting", "paused", "uid", "unfinished"}
_RETIRED_REQUEST_KEYS = {"outdated_pools", "pools"}


def migrate_request_record(record: Object) -> Object:
    """Return the record without the specs that only a stop of certain specs needed."""
    if isinstance(request := record.get("request"), dict):
        record = record | {"request": _without(request, _RETIRED_REQUEST_KEYS)}
    return migrate_stop(record)


def migrate_outcome(outcome: Object) -> Object:
    """Return a run's result with its `commands` and `causes`, which were once only parts of its `sentence`."""
    if isinstance(earlier := outcome.get("earlier"), dict):
        outcome = outcome | {"earlier": migrate_outcome(earlier)}
    sentence, code = outcome.get("sentence"), outcome.get("exit")
    if not isinstance(sentence, str):
        return outcome

    if "commands" not in outcome:
        sentence, commands = split_pause_commands(sentence)
        outcome = outcome | {"sentence": sentence, "commands": commands}
    if "causes" in outcome or code == Exit.DONE or code not in list(Exit):
        return outcome
    result = recover_findings(Result(Exit(code), sentence))
    causes = type_adapter(tuple[Finding, ...]).dump_python(result.causes, mode="json", by_alias=True)
    return outcome | {"causes": causes, "label": result.label}


def migrate_run_state(stored: object) -> object:
    """Return a run state with `pinned` in place of `pins`, and with `remedies` in place of each wait's `command`."""
    if not isinstance(stored, dict):
        return stored
    if "pins" in stored:
        stored = {"pinned": stored["pins"], **stored}
    if isinstance(stored.get("waits"), list):
        stored = stored | {"waits": [_migrate_wait(wait) for wait in stored["waits"]]}
    if isinstance(pins := stored.get("pinned"), dict):
        stored = stored | {"pinned": {uid: _drop_keys(pin, _RETIRED_PIN_KEYS) for uid, pin in pins.items()}}
    if isinstance(workflow := stored.get("workflow"), dict):
        stop_keys = workflow.keys() & {"earlier_stop", "recorded_stop"}
        stops = {key: _drop_keys(workflow[key], _RETIRED_STOP_KEYS) for key in stop_keys}
        stored = stored | {"workflow": _without(workflow, _RETIRED_WORKFLOW_KEYS) | stops}
    return _without(stored, _RETIRED_RUN_STATE_KEYS)


def _migrate_wait(stored: object) -> object:
    if not isinstance(stored, dict) or not stored.get("command"):
        return stored
    command, stored = stored["command"], _without(stored, {"command"})
    if stored.get("rule") == "deadlock":
        # Drop the stored advice, because the CLI lists the current remedies for a deadlock.
        reason, _, _ = str(stored.get("reason")).partition("; next: ")
        return {**stored, "reason": reason}

    if stored.get("rule") in ("approval", "suspended"):
        remedy = {"text": "let the run continue", "loss": Risk.NOTHING}
    else:
        remedy = {"text": "override the gate, which may destroy data", "loss": Risk.DATA}
    remedy["command"] = command
    return {**stored, "remedies": [remedy]}


def _drop_keys(stored: object, keys: set[str]) -> object:
    return _without(stored, keys) if isinstance(stored, dict) else stored


def _without(stored: Object, keys: set[str]) -> Object:
    return {key: value for key, value in stored.items() if key not in keys}
