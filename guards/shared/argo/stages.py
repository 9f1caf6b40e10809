"""Names that the pods' code and the WorkflowTemplate share for rounds.

A *round* is the group of Argo steps that stands for the replacement of one machine, and runs its hooks. The supervising
step writes the current round and its `Stage` to the Lease. The round's pods read the Lease, and pass on what they find
as output parameters, from which Argo starts the next steps.
"""

import re
from enum import StrEnum

from guards.shared.argo.hooks import Phase

ROUNDS_TEMPLATE = "rounds"  # a batch of rounds, which runs in parallel with the step `control-plane` or `workers`
ROUND = "round"  # the template of one round, the subcommand of its pods, and the parameter for the following round
MACHINE_TEMPLATE = "machine"  # a round's hooks and pods; the Argo UI shows it under the Machine's name
NEXT_ROUND_TEMPLATE = "next"  # its pod waits for a round to begin in the Lease
STAGE_TEMPLATE = "stage"
"""Its pod waits until the `afterMachine` hooks are due, or else until the following round begins."""

# Three inputs of the template `machine`: the round's number, its pool, and its optional stages.
NUMBER_INPUT = "number"
POOL_INPUT = "pool"
STAGES_INPUT = "stages"

# The value of the parameter `round` consists of these fields, joined with `ROUND_SEPARATOR`. After the last round, its
# value is `NO_ROUND`.
ROUND_FIELDS = (
    NUMBER_INPUT,
    MACHINE_TEMPLATE,  # this field holds the Machine's display name
    POOL_INPUT,
    STAGES_INPUT,
    Phase.BEFORE_ROLLOUT.template,
    Phase.BEFORE_MACHINE.template,
)
ROUND_SEPARATOR = ";"
NO_ROUND = "none"

MACHINE_WEIGHT = 1000
"""The units that one machine adds to Argo's progress column. It dwarfs the one unit that each finished pod adds."""
TEMPLATE_REF_STEP = "referenced"  # runs a hook that is defined by `templateRef`


# The length limits of a node's display name in Argo.
_MIN_NAME_CHARS = 2
_MAX_NAME_CHARS = 63


class Stage(StrEnum):
    """The stages of one machine's replacement, in order."""

    CHECK_BEFORE = "check-before"
    """No run enters this stage, but stored Leases and Workflows can have it."""
    PREPARE = "prepare"
    """The stage in which the `beforeRollout` and `beforeMachine` hooks run, before the machine is removed."""
    REPLACE = "replace"
    FINISH = "finish"
    """The stage in which the `afterMachine` hooks run."""
    AVAILABLE = "become-available"
    SOAK = "soak"
    CHECK = "check"
    DONE = "done"

    @property
    def rank(self) -> int:
        """The position of this stage in a replacement, starting at 0."""
        return list(Stage).index(self)

    @property
    def runs_hooks(self) -> bool:
        return self in (Stage.PREPARE, Stage.FINISH)


def display_name(text: str) -> str:
    """Return a valid Argo node name. A long name is cut at the front, because its end distinguishes Machines."""
    sanitized = re.sub(r"[^A-Za-z0-9.-]+", "-", text)
    shortened = sanitized[-_MAX_NAME_CHARS:].strip(".-")
    return shortened.rjust(_MIN_NAME_CHARS, "0")
