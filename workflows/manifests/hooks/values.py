"""The input values that a run gives to a hook in each phase, with a sample of each.

Not every value exists in every phase. For example, `successor` is known only after the machine has been replaced,
so a `beforeMachine` hook always gets it as an empty string.
"""

from guards.shared.argo.hooks import HOOK_INPUTS, Phase

_RUN_VALUES = {"cluster": "homelab", "namespace": "default", "run": "capi-rollout-homelab-x7k2p"}
_MACHINE_VALUES = _RUN_VALUES | {
    "pool": "homelab-workers",
    "machine": "homelab-workers-old",
    "node": "worker-1",
    "addresses": "192.0.2.21,2001:db8::21",
    "old_version": "v1.35.4",
    "new_version": "v1.36.1",
}
_AFTER_MACHINE_VALUES = {"successor": "homelab-workers-new", "successor_node": "worker-1", "prepared": ""}

SAMPLE_VALUES_BY_PHASE = {
    Phase.BEFORE_ROLLOUT: _MACHINE_VALUES,  # the first machine
    Phase.BEFORE_MACHINE: _MACHINE_VALUES,
    Phase.AFTER_MACHINE: _MACHINE_VALUES | _AFTER_MACHINE_VALUES,
    Phase.AFTER_ROLLOUT: _RUN_VALUES | {"outcome": "succeeded"},
}
"""The values that a run gives to the hooks of each phase. All others are empty there."""


def is_always_empty(name: str, phase: Phase) -> bool:
    """Return whether `name` is a hook value that a run never sets in this phase."""
    return name in HOOK_INPUTS and name not in SAMPLE_VALUES_BY_PHASE[phase]


def format_phases_with_value(name: str) -> str:
    """Return the phases in which a value is set, as text such as "beforeMachine or afterMachine"."""
    return " or ".join(phase for phase in Phase if name in SAMPLE_VALUES_BY_PHASE[phase])
