"""Names that the steps and the WorkflowTemplate share for rounds. A round shows one replacement and runs its hooks."""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The name of the Argo Steps template that runs one round (a machine's replacement steps) after another.

It runs alongside the step `control-plane` or `workers`.
"""
ROUND = "round"
"""The name of the Argo Steps template for one round: the steps shown for one machine's replacement.

It also names the subcommand of those steps' pods, and the global output that makes ROUNDS add another round.
"""
MACHINE = "machine"
"""The name of the Argo Steps template for one machine's stages, which the UI shows under that Machine's name."""
NEXT, STAGE = "next", "stage"
"""The names of the Argo Script templates that wait for the next machine's replacement, and for a stage to end."""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""The names of the parameters that the `next` Argo template outputs and the `machine` template takes as inputs."""
CONCLUDE = "conclude"
"""The name of the Workflow step that revokes all permits and computes the input of the `afterRollout` hooks."""
REFERENCED = "referenced"
"""The step that calls the `templateRef` of a hook."""


class Stage(StrEnum):
    """The stages of one machine's replacement, in order. Each value is the name of the stage's Argo node."""

    CHECK_BEFORE = "check-before"
    PREPARE = "prepare"
    """The stage in which the `beforeRollout` and `beforeMachine` hooks run, each as its own Argo node."""
    REPLACE = "replace"
    FINISH = "finish"
    """The stage in which the `afterMachine` hooks run."""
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
