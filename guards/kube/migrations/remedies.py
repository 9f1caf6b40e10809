"""Convert stored remedies, so that they print a command that today's CLI accepts.

The earliest have a `command` line, and their warning of a stop inside the `text`. Later ones have a run, which may list
the `machines` of the former flag `--machine`.

Leases have them in a run's result and in its waits, and Workflows in the events of a step and in the refusal of a hook.
"""

from typing import Any

from guards.kube.ports import Object

_PROGRAM = "capi-rollout"
_ENDS_THE_STOP = ", which ends the stop and rolls out "
_CONTINUES = "continue the rollout"
_FIELDS_BY_FLAG = {
    "--cluster": "cluster",
    "--cluster-namespace": "namespace",
    "-n": "workflow_namespace",
    "--scope": "scope",
    "--replace": "replaced_machine",
}
_LISTS_BY_FLAG = {"--pool": "pools", "--machine": "machines"}


def migrate_remedies(stored: Any) -> Any:
    """Return the JSON data with every list named `remedies` converted, at any depth."""
    if isinstance(stored, list):
        return [migrate_remedies(each) for each in stored]
    if not isinstance(stored, dict):
        return stored
    migrated = {key: migrate_remedies(value) for key, value in stored.items()}
    if isinstance(remedies := stored.get("remedies"), list):
        migrated["remedies"] = [_migrate_remedy(remedy) for remedy in remedies]
    return migrated


def _migrate_remedy(stored: object) -> object:
    if not isinstance(stored, dict):
        return stored
    remedy = dict(stored)
    if isinstance(first := remedy.get("first"), list):
        remedy["first"] = [_migrate_step(step) for step in first]
    if isinstance(remedy.get("command"), str) and isinstance(remedy.get("text"), str):
        remedy = _with_action(remedy)
    if isinstance(run := remedy.get("action"), dict) and run.get("machines"):
        remedy |= {"action": _as_replacement(run), "loss": "data"}
    return remedy


def _as_replacement(run: Object) -> Object:
    """Return a run that names machines as `--replace` of the first. `explain` advises the next one after that."""
    machines = run["machines"]
    if not isinstance(machines, list):
        return run
    target = {key: run[key] for key in ("cluster", "namespace", "workflow_namespace", "watch") if key in run}
    name = run.get("replaced_machine") or machines[0]
    return target | {"kind": "replace", "replaced_machine": name, "data_exists_elsewhere": True}


def _with_action(remedy: Object) -> Object:
    command = remedy.pop("command")
    remedy["action"] = _parse_submit(command) or command
    remedy["text"], _, remedy["released_pools_text"] = remedy["text"].partition(_ENDS_THE_STOP)
    if remedy.get("purpose") == "run" and remedy["text"].endswith(_CONTINUES):
        remedy["purpose"] = "continue"
    return remedy


def _migrate_step(stored: object) -> object:
    if not isinstance(stored, dict) or not isinstance(stored.get("command"), str):
        return stored
    step = dict(stored)
    command = step.pop("command")
    is_stop = command.startswith(f"{_PROGRAM} stop ") and "--after-machine" not in command
    return step | {"action": command, "stops_the_run": is_stop}


def _parse_submit(command: str) -> Object | None:
    """Return the run that a command submits. None for any other command, and for flags that no remedy ever had."""
    if command.split()[:2] != [_PROGRAM, "submit"]:
        return None
    run: Object = {}
    words = iter(command.split()[2:])
    for flag in words:
        if flag == "--acknowledge":
            run["acknowledge"] = True
        elif flag == "--repair":
            run["kind"] = "repair"
        elif flag in _FIELDS_BY_FLAG:
            run[_FIELDS_BY_FLAG[flag]] = next(words, "")
        elif flag in _LISTS_BY_FLAG:
            run.setdefault(_LISTS_BY_FLAG[flag], []).append(next(words, ""))
        elif flag == "--budget-scope" and next(words, "") == "scope":
            run["has_budget_per_scope"] = True
        else:
            return None

    if "replaced_machine" in run:
        return run | {"kind": "replace"}
    return {"kind": "ordinary"} | run
