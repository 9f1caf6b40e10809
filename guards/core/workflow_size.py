"""How a run's Workflow grows, in stored bytes after Argo's compression. `scripts/bench --size` checks the figures.

Each round adds nodes to the Workflow's status, and Argo limits the size of that object. A large cluster with many hooks
can therefore need more than one run.
"""

from guards.parameters import Parameters
from guards.shared.hooks import Phase, select_hook_names
from guards.shared.storage import parse_storage

MAX_WORKFLOW_BYTES = 900_000
"""The size of a compressed Workflow at which no further round starts.

Argo fails a Workflow at 1 MiB, so the rest is reserved for the run's final steps.
"""
WORKFLOW_FULL_KEY = "no-room"
"""The key of the finding with which a run ends when its Workflow is full."""
MAX_ROUNDS_BYTES = MAX_WORKFLOW_BYTES - 160_000
"""The bytes that are left for the rounds, after the templates and the other steps."""
_BYTES_PER_ROUND = 850
_BYTES_PER_PHASE = {Phase.BEFORE_MACHINE: 350, Phase.AFTER_MACHINE: 600}
_BYTES_PER_HOOK = 700
"""The size of a hook with a short result. Each byte of a `beforeMachine` result is stored several times."""
_BYTES_PER_STORAGE_STEP = 2_200
"""The size of a built-in storage step with a typical result, such as that of Rook with four OSDs."""


def bytes_per_machine(parameters: Parameters, pool_key: str) -> int:
    """Estimate what the round of one machine of this pool adds to the Workflow."""
    storage_steps = {entry.name for entry in parse_storage(parameters.storage)}
    size = _BYTES_PER_ROUND
    for phase, overhead in _BYTES_PER_PHASE.items():
        names = select_hook_names(parameters.hooks, phase, [pool_key])
        if names:
            size += overhead
        for name in names:
            size += _BYTES_PER_STORAGE_STEP if name in storage_steps else _BYTES_PER_HOOK
    return size
