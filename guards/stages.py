"""What the steps and the WorkflowTemplate share about rounds. A round shows one replacement and runs its hooks."""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The Steps template that repeats ROUND beside the step `control-plane` or `workers`."""
ROUND = "round"
"""The Steps template of one round, the verb of its pods, and the global output that extends ROUNDS."""
MACHINE = "machine"
"""The Steps template that is named after the round's Machine."""
NEXT, STAGE = "next", "stage"
"""The Script templates that wait for the next round, and for the end of a stage."""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""Outputs of NEXT besides MACHINE, and inputs of MACHINE."""
CONCLUDE = "conclude"
"""The step that closes the gate and works out the call of the `afterRollout` hooks."""
REFERENCED = "referenced"
"""The step that calls the `templateRef` of a hook."""


class Stage(StrEnum):
    """What a round waits for, in order. The value is the name of its node."""

    CHECK_BEFORE = "check-before"
    PREPARE = "prepare"
    """The `beforeRollout` and `beforeMachine` hooks, which have nodes of their own."""
    REPLACE = "replace"
    FINISH = "finish"
    """The `afterMachine` hooks."""
    AVAILABLE = "become-available"
    SOAK = "soak"
    CHECK = "check"
    DONE = "done"

    @property
    def rank(self) -> int:
        return list(Stage).index(self)

    @property
    def runs_hooks(self) -> bool:
        return self in (Stage.PREPARE, Stage.FINISH)


def display_name(text: str) -> str:
    """Return a name that Argo accepts for a node. A long one keeps its end, which tells Machines apart."""
    return re.sub(r"[^A-Za-z0-9.-]+", "-", text)[-63:].strip(".-").rjust(2, "0")
