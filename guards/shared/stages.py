"""Names that the step code and the WorkflowTemplate share for rounds.

A round is a group of Workflow steps that shows one machine's replacement in the Argo UI and runs its hooks.
"""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The name of the Argo Steps template that runs the per-machine steps for one machine after another.

It runs in parallel with the step `control-plane` or `workers`.
"""
ROUND = "round"
"""The name of the Argo Steps template that shows one machine's replacement in the Argo UI.

The same name is used for the subcommand that the template's pods run. It is also the name of the global output that
makes the ROUNDS template continue with another machine.
"""
MACHINE = "machine"
"""The name of the Argo Steps template that holds the stages of one machine's replacement, such as hooks and soak.

The Argo UI shows it under that Machine's name.
"""
NEXT, STAGE = "next", "stage"
"""The names of two Argo Script templates.

`next` waits for the next machine's replacement to begin, and `stage` waits for one stage of it, such as the soak, to
end.
"""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""The names of three Argo parameters that describe a machine's replacement: its sequence number, its pool and its
stages.

The Argo template named `next` outputs them, and the one named `machine` takes them as inputs.
"""
CONCLUDE = "conclude"
"""The name of the Workflow step that revokes all permits and computes the input of the `afterRollout` hooks."""
REFERENCED = "referenced"
"""The name of the Argo step that runs a hook defined by `templateRef`."""


class Stage(StrEnum):
    """The stages of one machine's replacement, in order. Each value is the name of the stage's Argo node."""

    CHECK_BEFORE = "check-before"
    PREPARE = "prepare"
    """The stage before a machine's removal. It runs each `beforeRollout` and `beforeMachine` hook as an Argo node."""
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
