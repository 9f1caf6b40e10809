"""Names that the pods' code and the WorkflowTemplate share for rounds."""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The name of the Argo Steps template that loops over the rounds.

It runs in parallel with the step `control-plane` or `workers`.
"""
ROUND = "round"
"""The name of the Argo Steps template for one round.

Two other things have the same name: the subcommand that the template's pods run, and the global Workflow output that
makes the Workflow loop over one more machine.
"""
MACHINE = "machine"
"""The name of the Argo Steps template for the stages of a round.

It has one step for each stage, such as the hooks or the soak time. The Argo UI shows it under the Machine's name.
"""
NEXT, STAGE = "next", "stage"
"""The names of two Argo Script templates whose pods wait, so that the Argo UI shows a machine's progress as running
steps.

A `next` pod waits until the next machine's replacement begins. A `stage` pod waits until one part of a replacement,
such as the soak time, is over.
"""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""The names of three Argo parameters that describe one machine's replacement.

They hold its sequence number, its pool, and the stages to display in the Argo UI, such as `replace` and `soak`. The
Argo template `next` outputs them, and the template `machine` takes them as inputs.
"""
CONCLUDE = "conclude"
"""The name of the Workflow step that revokes all permits and computes the input of the `afterRollout` hooks."""
NOT_TERMINATED, ENDING = "not-terminated", "ending"
"""The name of the entrypoint's last step, and of its template if there are `afterRollout` hooks."""
REFERENCED = "referenced"
"""The name of the Argo step that runs a hook defined by `templateRef`."""


class Stage(StrEnum):
    """The stages of one machine's replacement, in order. Each value is the name of the stage's Argo node."""

    CHECK_BEFORE = "check-before"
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
        return list(Stage).index(self)

    @property
    def runs_hooks(self) -> bool:
        return self in (Stage.PREPARE, Stage.FINISH)


def display_name(text: str) -> str:
    """Return a valid Argo node name. A long name is cut at the front, because its end distinguishes Machines."""
    return re.sub(r"[^A-Za-z0-9.-]+", "-", text)[-63:].strip(".-").rjust(2, "0")
