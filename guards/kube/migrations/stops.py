"""Keep a stop of any stored form a stop, which only a person's run ends.

| Stored in the Lease | What is stopped |
|---|---|
| A request record with the ending `stopped`, so no run has been admitted since | both scopes |
| A `stop` that names pools, with the specs at which they are or were stopped | the scopes of those pools, at any spec |
| No request record, and the outcome of a run that was stopped | both scopes |

A person's run has removed the pools of its scope from the `stop`, so what it has released stays released.
"""

from guards.core.lease_state import LastRun
from guards.exits import Exit
from guards.kube.fields import get_str
from guards.kube.ports import Object

_SCOPES = ("control-plane", "workers")
_POOL_MAPS = ("specs", "earlier_specs")  # their keys are "KIND NAME"


def migrate_stop(record: Object) -> Object:
    """Return the JSON of a request record with its stop as a list of scopes."""
    stop = record.get("stop")
    if stop is None:
        stop = {}
    if not _is_well_formed(stop):
        return record | {"stop": "unreadable"}  # validation refuses that, so that it cannot pass for no stop

    scopes = [*stop.get("scopes", ()), *(_scope_of(pool) for key in _POOL_MAPS for pool in stop.get(key, ()))]
    if record.get("ending") == "stopped":
        scopes += _SCOPES
    unknown = {key: value for key, value in stop.items() if key not in (*_POOL_MAPS, "interrupted")}
    return record | {"stop": unknown | {"scopes": sorted(set(scopes))}}  # a newer form of stop must stay visible


def _is_well_formed(stop: object) -> bool:
    if not isinstance(stop, dict) or not all(isinstance(stop.get(key, {}), dict) for key in _POOL_MAPS):
        return False
    scopes = stop.get("scopes", [])
    return isinstance(scopes, list) and all(isinstance(scope, str) for scope in scopes)


def _scope_of(pool: str) -> str:
    return "workers" if pool.startswith("MachineDeployment ") else "control-plane"


def was_stopped_without_record(last_run: LastRun, workflow: Object | None) -> bool:
    """Return whether a run that has left no request record was stopped. `workflow` is None if it is gone.

    A stop is stored as a signal. After Terminate or Delete, the outcome may have no exit code at all.
    """
    if last_run.exit == Exit.INTERRUPTED:
        return True
    if workflow is None:
        return last_run.exit is None
    return bool(get_str(workflow, "spec", "shutdown"))
