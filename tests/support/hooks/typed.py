"""Apply a printed `gate skip` command to the simulated RolloutPermit."""

import re

from guards.kube.permits import parse_gate
from guards.simulator.state import ClusterState
from tests.support.simulator import permit_edits
from workflows.gate.skipping import SkipNotApplicable, SkipRequest, apply_skip

COMMAND = r"capi-rollout gate skip [^;]*?--replacement (\S+)(?: --hooks-of (\S+))? --since (\S+Z)"


def type_skip(world: ClusterState, message: str) -> bool:
    """Run the command in `message`. Return False, and change nothing, if it is refused."""
    (flags,) = re.findall(COMMAND, message)
    try:
        body = apply_skip(parse_gate({"status": permit_edits.status(world)}), SkipRequest(*flags))
    except SkipNotApplicable:
        return False
    permit_edits.patch(world, **body["status"])
    return True
