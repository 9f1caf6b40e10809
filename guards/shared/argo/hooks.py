"""Hook definitions shared by the steps and the WorkflowTemplate: the phases, the run parameter and the hook inputs.

A pod cannot start an Argo template. To run hooks, it therefore outputs a *call*, which Argo passes to the template of
the phase. A call names the hooks to run, each with its input values. It is base64 of JSON such as:

    {"smoke-test": {"cluster": "homelab", "machine": "cp-1", ...}}

A *storage step* is a built-in hook, which an entry of `storage` in `rollout.yaml` adds.
"""

import base64
import json
from collections.abc import Iterable, Mapping
from enum import StrEnum

from pydantic import TypeAdapter

from guards.shared.values import FrozenMap

HOOK_TEMPLATE_PREFIX = "hook-"


class Phase(StrEnum):
    """The point in a rollout at which a hook runs. The value is the key in the config file."""

    BEFORE_ROLLOUT = "beforeRollout"
    BEFORE_MACHINE = "beforeMachine"
    AFTER_MACHINE = "afterMachine"
    AFTER_ROLLOUT = "afterRollout"

    @property
    def template(self) -> str:
        """The name of the Argo `steps` template that calls this phase's hooks, such as `before-machine`."""
        return self.name.lower().replace("_", "-")

    def template_of(self, hook: str) -> str:
        """Return the name of the template of one hook."""
        return f"{HOOK_TEMPLATE_PREFIX}{self.template}-{hook}"


HOOK_INPUTS = {
    "cluster": "Name of the Cluster.",
    "namespace": "Namespace of the Cluster.",
    "run": "Name of the Workflow.",
    "pool": "`control-plane`, or the name of the MachineDeployment.",
    "machine": "The Machine that goes, or has gone.",
    "node": "Its Node.",
    "addresses": "Its addresses, separated by commas.",
    "old_version": "Its Kubernetes version.",
    "new_version": "The Kubernetes version of its pool.",
    "successor": "`afterMachine`: the new Machine. It equals `machine` after an in-place update, and is empty after a "
    "scale-down.",
    "successor_node": "`afterMachine`: the successor's Node.",
    "prepared": "`afterMachine`: the result of the matching `beforeMachine` hook.",
    "outcome": "`afterRollout`: `succeeded`, `failed`, `stopped` or `superseded`.",
}
"""The inputs that a hook may declare. Each is text, and empty where it does not apply or is unknown."""
DRY_RUN_INPUT = "dry_run"
"""An extra input of a hook with `drill: true`: `true` in a drill, and empty in a run.

It is not in `HOOK_INPUTS`, because other hooks may have a parameter or a `with` key of this name.
"""
STORAGE_ENTRY_INPUT = "storage_entry"  # of a storage step: its entry of `storage`
GONE_AT_INPUT = "gone_at"  # of a storage step: when the run saw that the Machine no longer exists
SKIP_COMMAND_INPUT = "skip_command"  # of a storage step: the command that skips it
DATA_ELSEWHERE_INPUT = "data_exists_elsewhere"  # of a storage step: `true` if the user has said so of this machine
DISCARDING_RUN_INPUT = "discarding_run"  # of a storage step: the `AdvisedRun`, as JSON, with which the user says so
OTHER_RECORDS_INPUT = "other_records"
"""An extra input of a storage step in a retry: a JSON list of its results for the replacement's other machines."""

CALL_PARAMETER = "call"  # the only input of a phase's template; `encode_hook_inputs` builds its value
MAX_HOOK_RESULT_BYTES = 4_096  # a longer result of a `beforeMachine` hook is not stored

_ALL_POOLS_KEY = ""
_CALL_ADAPTER = TypeAdapter(dict[str, dict[str, str]], config={"defer_build": True})
_HOOKS_ADAPTER = TypeAdapter(dict[str, dict[Phase, tuple[str, ...]]], config={"defer_build": True})

HooksByPool = Mapping[str, Mapping[Phase, tuple[str, ...]]]
"""The names of hooks, by pool key and then by phase. Those under the empty pool key apply to all pools."""


def parse_hooks(text: str) -> HooksByPool:
    """Parse the run parameter `hooks`. Raises ValueError."""
    by_pool = _HOOKS_ADAPTER.validate_json(text) if text else {}
    return FrozenMap({key: FrozenMap(by_phase) for key, by_phase in by_pool.items()})


def select_hook_names(by_pool: HooksByPool, phase: Phase, pools: Iterable[str]) -> tuple[str, ...]:
    """Return the names of this phase's hooks that apply to any of `pools`, in the order in which they run.

    Each pool is given as `control-plane` or `workers/NAME`.

    A pool's own hooks normally run after the hooks for all pools. A pool can change that by repeating a name: if the
    list for all pools is `[storage-rook]` and the pool's is `[backup, storage-rook]`, then `backup` runs first.
    """
    ordered: list[str] = []
    for key in (_ALL_POOLS_KEY, *pools):
        pool_hooks = by_pool.get(key, {}).get(phase, ())
        # Walk backwards, so that each new hook is inserted before the one that follows it in this pool's list.
        insert_at = len(ordered)
        for name in reversed(pool_hooks):
            if name in ordered:
                insert_at = ordered.index(name)
            else:
                ordered.insert(insert_at, name)
    return tuple(ordered)


def encode_hook_inputs(
    calls: Mapping[str, Mapping[str, str]], extra_inputs: Mapping[str, Mapping[str, str]] | None = None
) -> str:
    """Encode the hooks' input values as base64 JSON, so that Argo cannot mistake a value for a `{{…}}` template tag.

    `calls` has the inputs listed in `HOOK_INPUTS`, and `extra_inputs` any others. Both are keyed by hook name.
    """
    if not calls:
        return ""

    inputs_by_hook = {}
    for name, values in calls.items():
        inputs_by_hook[name] = {key: values.get(key, "") for key in HOOK_INPUTS}
        if extra_inputs and name in extra_inputs:
            inputs_by_hook[name].update(extra_inputs[name])

    text = json.dumps(inputs_by_hook, separators=(",", ":"))
    return base64.b64encode(text.encode()).decode()


def decode_hook_inputs(call: str) -> dict[str, dict[str, str]]:
    """Return each hook's input values from a result of `encode_hook_inputs`. Empty for any other text."""
    try:
        return _CALL_ADAPTER.validate_json(base64.b64decode(call))
    except ValueError:
        return {}


def hook_names_in_call(call: str) -> tuple[str, ...]:
    """Return the hook names in a result of `encode_hook_inputs`. Empty for any other input."""
    return tuple(decode_hook_inputs(call))


def shared_inputs_in_call(call: str) -> dict[str, str]:
    """Return the input values of a call's first hook. Use it only for values that all hooks share, such as `run`."""
    return next(iter(decode_hook_inputs(call).values()), {})


def pool_name(key: str) -> str:
    """Return the hook input `pool` for a pool key: the MachineDeployment's name, or `control-plane`."""
    return key.rpartition("/")[2]
