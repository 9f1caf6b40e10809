"""Names that the steps and the WorkflowTemplate share for rounds. A round shows one replacement and runs its hooks."""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The Steps template that repeats ROUND beside the step `control-plane` or `workers`."""
ROUND = "round"
"""Name of one round's Steps template, of its pods' subcommand, and of the global output that extends ROUNDS."""
MACHINE = "machine"
"""The Steps template that is named after the round's Machine."""
NEXT, STAGE = "next", "stage"
"""The Script templates that wait for the next round, and for the end of a stage."""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""Outputs of NEXT besides MACHINE, and inputs of MACHINE."""
CONCLUDE = "conclude"
"""The step that closes the gate and computes the input of the `afterRollout` hooks."""
REFERENCED = "referenced"
"""The step that calls the `templateRef` of a hook."""


class Stage(StrEnum):
    """The stages of a round, in order. Each value is the name of the stage's Argo node."""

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
    """Return a valid Argo node name. A long name is cut at the front, because its end distinguishes Machines."""
    return re.sub(r"[^A-Za-z0-9.-]+", "-", text)[-63:].strip(".-").rjust(2, "0")
