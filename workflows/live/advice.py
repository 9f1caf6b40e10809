"""Which rules need an operator, and the headline of each."""

from guards.core.gate.conditions.preconditions import NEEDS_COMMIT
from guards.core.gate.plan import FINAL

NEEDS_OPERATOR = FINAL | {"scope", "delete-machine", "manual-delete", "override", "unused-permit"}
HEADLINES = {
    "cycle": "The control plane and the workers wait for each other",
    "hold": "An operator has put the rollout on hold",
    "no-window": "No maintenance window is long enough for a replacement",
    "retry": "The named successor cannot be replaced next",
    "scale-down": "A scale-down would remove too many machines at once",
    "unused-permit": "A controller does not use its permit",
    **dict.fromkeys(("new-run", "scope"), "The rollout needs another run"),
    **dict.fromkeys(NEEDS_COMMIT, "The new Kubernetes version cannot be rolled out"),
    "talos-config": "The Talos configuration is invalid",
    "removed-flag": "A Kubernetes component would not start with its configuration",
    "hook": "A hook holds the rollout",
    "check": "A health check holds the rollout",
    "heartbeat": "A missing heartbeat holds the rollout",
    "recovery": "A machine that may have a last copy holds the rollout",
}
"""Rule -> the problem in one short sentence."""
